// Makes the compiled program executable, and records the date and host of the build.
// SOURCE_DATE_EPOCH and BUILD_HOST make the record reproducible.
import { chmodSync, writeFileSync } from 'node:fs';
import { hostname } from 'node:os';

const { SOURCE_DATE_EPOCH: epoch, BUILD_HOST: build_host = hostname() } = process.env;
const build_date = new Date(epoch ? Number(epoch) * 1000 : Date.now()).toISOString();
writeFileSync('dist/build.json', `${JSON.stringify({ build_date, build_host })}\n`);
chmodSync('dist/main.js', 0o755);

// A program in which global-agent has replaced `http.request` and the global agents. The argument has the
// options of a client, in JSON. Prints the value that the client has stored and read.
import http from 'node:http';
import { bootstrap } from 'global-agent';
import type { KaskClientOptions } from '../../../clients/typescript/src/kask-client.js';

bootstrap();
// Imported afterwards, so that the client cannot keep the original functions.
const { KaskClient } = await import('../../../clients/typescript/src/kask-client.js');

const options = JSON.parse(process.argv[2]!) as KaskClientOptions;
const client = new KaskClient(options);
await client.set('key', 'value');
console.log((await client.get('key'))?.value.toString());
// Shows that other requests do go to the proxy.
http.get(`http://${new URL(options.url).host}/control`, (response) => response.resume());

import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { installNodeClient, nodeClientBlock } from '../../harness/clients/client-package.js';
import { installOnce } from '../../harness/system/install-once.js';
import { REPOSITORY } from '../../harness/repository.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(300_000);

const execute = promisify(execFile);
const RELEASE = '11.2.14';
const NEST = ['@nestjs/common', '@nestjs/core', '@nestjs/platform-express'];
const OTHERS = ['express-session', '@types/express-session', '@types/node'];

/** Returns the directories of Nest's packages, by name. Downloads them the first time. */
async function nestPackages(): Promise<Record<string, string>> {
  const prefix = path.join(REPOSITORY, `.cache/nest-${RELEASE}`);
  const options = ['--no-save', '--no-audit', '--no-fund', '--ignore-scripts'];
  const wanted = NEST.map((name) => `${name}@${RELEASE}`);
  await installOnce(prefix, (target) =>
    execute('npm', ['install', '--prefix', target, ...options, ...wanted]),
  );
  return directoriesOf(NEST, prefix);
}

function directoriesOf(names: string[], prefix: string): Record<string, string> {
  return Object.fromEntries(names.map((name) => [name, path.join(prefix, 'node_modules', name)]));
}

describe('kask-client in a CommonJS application of Nest 11', () => {
  const directory = temporaryDirectory();
  const cwd = path.join(directory, 'shop');

  it('answers 503 in an outage with the filter of the README, and keeps the cookie', async () => {
    installNodeClient(directory, { ...(await nestPackages()), ...directoriesOf(OTHERS, REPOSITORY) });
    const [declarations, registration] = nodeClientBlock('Nest').split(/^(?=app\.)/m);
    writeFileSync(
      path.join(cwd, 'main.ts'),
      `${declarations}
       import { createHmac } from 'node:crypto';
       import { Module } from '@nestjs/common';
       import { NestFactory } from '@nestjs/core';
       import session from 'express-session';
       import { KaskClient } from 'kask-client';
       import { KaskStore } from 'kask-client/express-session';
       @Module({}) class AppModule {}
       void NestFactory.create(AppModule, { logger: false }).then(async (app) => {
         const secret = 'secret';
         const store = new KaskStore({ client: new KaskClient({ url: 'http://127.0.0.1:1/' }), secret });
         app.use(session({ store, secret, resave: false, saveUninitialized: false }));
         ${registration}
         await app.listen(0, '127.0.0.1');
         const signature = createHmac('sha256', secret).update('id').digest('base64').replace('=', '');
         const cookie = 'connect.sid=' + encodeURIComponent('s:id.' + signature);
         const { status, headers } = await fetch(await app.getUrl(), { headers: { cookie } });
         console.log(JSON.stringify({ status, cookies: headers.getSetCookie() }));
         await app.close();
       });`,
    );
    const tsc = path.join(REPOSITORY, 'node_modules/typescript/bin/tsc');
    const options = '--strict --skipLibCheck --experimentalDecorators --module nodenext --types node';
    await execute(process.execPath, [tsc, ...options.split(' '), 'main.ts'], { cwd });
    const { stdout } = await execute(process.execPath, ['main.js'], { cwd });
    expect(JSON.parse(stdout)).toEqual({ status: 503, cookies: [] });
  });
});

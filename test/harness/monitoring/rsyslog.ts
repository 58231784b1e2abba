import { spawn } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { eventually } from '../poll.js';
import { ProcessReaper } from '../system/process-reaper.js';
import { temporaryDirectory } from '../system/temporary-directory.js';

/** An rsyslog that listens for UDP. */
export class Rsyslog {
  private readonly directory = temporaryDirectory();
  private readonly reaper = new ProcessReaper(this.directory);

  constructor(private readonly port: number) {}

  async start(): Promise<void> {
    const configuration = `
      module(load="imudp")
      input(type="imudp" address="127.0.0.1" port="${this.port}")
      template(name="fields" type="string" string="%pri-text% %app-name% %procid% %msg%\\n")
      local0.* action(type="omfile" file="${this.file('ready')}")
      local3.* action(type="omfile" file="${this.file('log')}" template="fields")
    `;
    writeFileSync(this.file('conf'), configuration);
    const child = spawn('rsyslogd', ['-n', '-f', this.file('conf'), '-i', 'NONE'], { stdio: 'ignore' });
    this.reaper.watch([child.pid as number]);
    const socket = createSocket('udp4');
    await eventually(() => {
      socket.send('<134>a message of local0', this.port, '127.0.0.1');
      statSync(this.file('ready'));
    }, 20_000).finally(() => socket.close());
  }

  async remove(): Promise<void> {
    await this.reaper.finish();
  }

  /** Returns the messages of the facility local3, each after its priority, application and process id. */
  messages(): string[] {
    const file = this.file('log');
    return existsSync(file) ? readFileSync(file, 'utf8').split('\n').slice(0, -1) : [];
  }

  private file(name: string): string {
    return path.join(this.directory, `rsyslog.${name}`);
  }
}

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, openSync, readFileSync } from 'node:fs';
import { connect } from 'node:net';
import { commandExists } from '../system/prerequisites.js';
import { CQL_PORT, type NodePlan } from './addresses.js';
import { changeAddress, type NodeFiles } from './node-files.js';
import { Hopeless } from '../poll.js';

/** A Cassandra node. It can be ended and restarted with the same data. */
export class CassandraNode {
  readonly name: string;
  address: string;
  readonly datacenter: string;
  readonly jmxPort?: number;
  private child?: ChildProcess;
  private isFrozen = false;

  constructor(
    plan: NodePlan & { jmxPort?: number },
    private readonly files: NodeFiles,
    private readonly command: readonly string[],
    /** Group id of the process, by which iptables recognizes its packets. */
    readonly group?: number,
  ) {
    this.name = plan.name;
    this.address = plan.address;
    this.datacenter = plan.datacenter;
    this.jmxPort = plan.jmxPort;
  }

  /** Undefined while the node is not running. */
  get pid(): number | undefined {
    return this.isRunning ? this.child?.pid : undefined;
  }

  get isRunning(): boolean {
    return this.child?.pid !== undefined && this.child.exitCode === null && this.child.signalCode === null;
  }

  get isResponding(): boolean {
    return this.isRunning && !this.isFrozen;
  }

  /** Starts the process without waiting for its port. */
  spawn(onExit: () => void): void {
    if (this.isRunning) throw new Error(`${this.name} is already running`);
    const [program, ...rest] = [...privileges(this.group), ...this.command] as [string, ...string[]];
    const output = openSync(this.files.output, 'a');
    // A process group of its own: Ctrl-C ends the tests, and the reaper then ends the node.
    this.child = spawn(program, rest, {
      cwd: this.files.directory,
      detached: true,
      stdio: ['ignore', output, output],
    });
    this.isFrozen = false;
    this.child.once('exit', onExit).on('error', () => undefined);
    this.child.unref();
    closeSync(output);
  }

  signal(signal: NodeJS.Signals): void {
    if (!this.isRunning) throw new Error(`${this.name} is not running`);
    this.child?.kill(signal);
  }

  /** Changes the address for the next start. */
  moveTo(address: string): void {
    changeAddress(this.files, address);
    this.address = address;
  }

  freeze(): void {
    this.signal('SIGSTOP');
    this.isFrozen = true;
  }

  thaw(): void {
    this.signal('SIGCONT');
    this.isFrozen = false;
  }

  async exited(): Promise<void> {
    if (!this.isRunning || !this.child) return;
    this.child.ref();
    await once(this.child, 'exit');
  }

  /** Throws while the port for clients is closed. */
  async connect(): Promise<void> {
    if (!this.isRunning) throw new Hopeless(`${this.name} has ended:\n${this.lastLogLines()}`);
    const socket = connect({ host: this.address, port: CQL_PORT });
    try {
      await once(socket, 'connect');
    } finally {
      socket.destroy();
    }
  }

  private lastLogLines(): string {
    const logs = [this.files.log, this.files.output].filter((file) => existsSync(file));
    return logs.flatMap((file) => readFileSync(file, 'utf8').trimEnd().split('\n').slice(-15)).join('\n');
  }
}

/** Removes the capability to lock memory, which root has: a JVM with it pins its whole heap. */
function privileges(group: number | undefined): string[] {
  if (process.getuid?.() !== 0 || !commandExists('setpriv')) return [];
  const groupOptions = group === undefined ? [] : ['--regid', String(group), '--clear-groups'];
  return ['setpriv', '--bounding-set', '-ipc_lock', '--inh-caps', '-ipc_lock', ...groupOptions];
}

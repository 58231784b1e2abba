import type { Cluster } from './model/cluster.js';
import type { Endpoint } from './model/network.js';
import type { Surroundings } from './model/node.js';

/** A process that stores sessions. A rejection is an error response. */
export interface Service {
  readonly isReady: boolean;
  /** Whether a final logout also wins against later writes. */
  readonly closesKeys: boolean;
  get(key: string): Promise<Buffer | undefined>;
  renew(key: string): Promise<Buffer | undefined>;
  set(key: string, value: Buffer): Promise<void>;
  /** Resolves with whether all datacenters have acknowledged the delete. */
  delete(key: string, isFinal: boolean): Promise<boolean>;
  shutDown(): Promise<void>;
  /**
   * Describes what has not returned to normal, such as "has pending deletes"; `undefined` if everything has.
   */
  abnormality(): string | undefined;
}

export interface ServiceOptions extends Surroundings {
  readonly endpoint: Endpoint;
  readonly cluster: Cluster;
  /** Adds a line to the time line. */
  readonly log: (line: string) => void;
}

export type ServiceClass = new (options: ServiceOptions) => Service;

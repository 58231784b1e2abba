import { existsSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { requireJava } from '../system/prerequisites.js';
import { CASSANDRA_VERSION, cassandraClassPath } from './jars.js';
import type { NodeFiles } from './node-files.js';
import { REPOSITORY } from '../repository.js';

/** Short start time and little memory. The fast compiler alone saves a third of the CPU time of a start. */
const SMALL_AND_FAST = ['-Xms256m', '-Xmx256m', '-Xss256k', '-XX:+UseSerialGC', '-XX:TieredStopAtLevel=1'];

/**
 * The directory of a class data archive, which saves another third. The JVM ignores an archive of another
 * JDK.
 */
export const CLASS_ARCHIVE = path.join(REPOSITORY, `.cache/classes-${CASSANDRA_VERSION}`);

// Packages of the JDK that Cassandra needs to start.
const EXPORTS = [
  'java.base/java.lang.ref',
  'java.base/java.lang.reflect',
  'java.base/jdk.internal.misc',
  'java.management.rmi/com.sun.jmx.remote.internal.rmi',
  'java.rmi/sun.rmi.registry',
  'java.rmi/sun.rmi.server',
  'java.rmi/sun.rmi.transport.tcp',
  'java.sql/java.sql',
  'jdk.unsupported/sun.misc',
];
const OPENS = [
  'java.base/java.io',
  'java.base/java.lang',
  'java.base/java.lang.module',
  'java.base/java.lang.reflect',
  'java.base/java.net',
  'java.base/java.nio',
  'java.base/java.util',
  'java.base/java.util.concurrent',
  'java.base/java.util.concurrent.atomic',
  'java.base/jdk.internal.loader',
  'java.base/jdk.internal.math',
  'java.base/jdk.internal.module',
  'java.base/jdk.internal.ref',
  'java.base/jdk.internal.reflect',
  'java.base/jdk.internal.util.jar',
  'java.base/sun.nio.ch',
  'jdk.management/com.sun.management.internal',
];

/** JVM arguments for Cassandra and its tools. */
const MODULES = [
  ...EXPORTS.map((each) => `--add-exports=${each}=ALL-UNNAMED`),
  ...OPENS.map((each) => `--add-opens=${each}=ALL-UNNAMED`),
  '-Djdk.attach.allowAttachSelf=true',
];

/** `cassandra.unsafesystem` would start nodes faster, but they lose their schema after SIGKILL. */
const PROPERTIES = {
  'java.net.preferIPv4Stack': 'true',
  'cassandra-foreground': 'yes',
  // Start without waiting for other nodes.
  'cassandra.skip_wait_for_gossip_to_settle': '0',
  'cassandra.skip_paxos_state_rebuild': 'true',
  'cassandra.shutdown_announce_in_ms': '0',
  // Gossip removes a joining node after half of the quarantine. The quarantine depends on the ring delay, so
  // it is set too.
  'cassandra.ring_delay_ms': '1000',
  'cassandra.gossip_quarantine_delay_ms': '120000',
  // Without this setting Cassandra measures it at each start, which takes 3 s of CPU time.
  'cassandra.memtable.row_overhead_size': '180',
  // With the default of 2 ms, the updates of this clock take half of the CPU time of an idle node.
  'cassandra.approximate_time_precision_ms': '10',
  // Creates the superuser half a second after the start, not ten seconds, with a cheap hash.
  'cassandra.superuser_setup_delay_ms': '500',
  'cassandra.auth_bcrypt_gensalt_log2_rounds': '4',
};

/** Returns the arguments of `java`. Roles are replicated to `clusterSize` nodes. */
export function javaArguments(
  files: NodeFiles,
  classPath: string,
  clusterSize: number,
  more: string[] = [],
): string[] {
  const properties = {
    ...PROPERTIES,
    'cassandra.config': `file://${files.yaml}`,
    'cassandra-rackdc.properties': `file://${files.rackdc}`,
    'logback.configurationFile': `file://${files.logback}`,
    'cassandra.storagedir': files.directory,
    'cassandra.system_auth.default_rf': String(clusterSize),
  };
  const jars = classPath.split(path.delimiter);
  return [
    // Cassandra 4.1 needs it on Java 17 to measure the memory of its objects.
    `-javaagent:${jars.find((jar) => path.basename(jar).startsWith('jamm-'))}`,
    ...MODULES,
    ...SMALL_AND_FAST,
    '-XX:+UnlockDiagnosticVMOptions',
    '-XX:+AllowArchivingWithJavaAgent',
    ...(existsSync(CLASS_ARCHIVE) ? [`-XX:SharedArchiveFile=${CLASS_ARCHIVE}/node.jsa`] : []),
    ...Object.entries(properties).map(([name, value]) => `-D${name}=${value}`),
    ...more,
    '-cp',
    classPath,
    'org.apache.cassandra.service.CassandraDaemon',
  ];
}

/**
 * Returns the program and the arguments that run `nodetool` for a node. It writes its history to the
 * directory `home`.
 */
export async function nodetoolCommand(home: string, jmxPort: number): Promise<[string, ...string[]]> {
  const quiet = path.join(home, 'logback.xml');
  writeFileSync(quiet, '<configuration/>');
  const jvm = ['-Xmx128m', '-XX:TieredStopAtLevel=1', `-Duser.home=${home}`, ...MODULES];
  const nodetool = ['org.apache.cassandra.tools.NodeTool', '-h', '127.0.0.1', '-p', String(jmxPort)];
  const logging = `-Dlogback.configurationFile=${quiet}`;
  return [requireJava(), ...jvm, logging, '-cp', await cassandraClassPath(), ...nodetool];
}

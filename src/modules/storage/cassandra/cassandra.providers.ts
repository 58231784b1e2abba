import type { Provider, Type } from '@nestjs/common';
import { reloadRefusedMetric, tlsValidityMetrics } from '../../../config/files/reload.metrics.js';
import type { SessionStore } from '../session.store.js';
import { cassandraMetrics } from './cassandra.metrics.js';
import { CassandraService } from './cassandra.service.js';
import { CassandraProbe } from './cassandra-probe.service.js';
import { CassandraSessionStore } from './cassandra-session.store.js';
import { ClusterClock } from './cluster-clock.service.js';
import { ClusterConnection } from './connection/cluster-connection.service.js';
import { CredentialFiles } from './connection/credential-files.service.js';
import { PendingDeletes } from './pending-deletes.service.js';
import { ReadConfirmationService } from './read-confirmation.service.js';
import { Timestamps } from './timestamps.service.js';

/** The store, followed by its dependencies. */
export const cassandraProviders: [Type<SessionStore>, ...Provider[]] = [
  CassandraSessionStore,
  ReadConfirmationService,
  PendingDeletes,
  CassandraProbe,
  ClusterClock,
  Timestamps,
  CassandraService,
  ClusterConnection,
  CredentialFiles,
  reloadRefusedMetric,
  ...tlsValidityMetrics,
  ...cassandraMetrics,
];

import { once } from 'node:events';
import { connect, type DetailedPeerCertificate } from 'node:tls';
import { Inject, Injectable, type OnApplicationBootstrap, type OnApplicationShutdown } from '@nestjs/common';
import { InjectMetric } from '@willsoto/nestjs-prometheus';
import type { Gauge } from 'prom-client';
import type { CassandraSettings } from '../../../../config/sections/cassandra-settings.js';
import { Settings } from '../../../../config/settings.js';
import { firstToExpire, type Validity } from '../../../../config/tls/certificates.js';
import { verifiesNodes } from './client-options.js';
import { ClusterConnectionService } from './cluster-connection.service.js';

/** The pause between two checks of all nodes. */
export const CHECK_INTERVAL_MS = 60_000;
const LABELS = { file: 'cassandra_node' };

type ClusterForCertificates = Pick<ClusterConnectionService, 'nodeAddresses' | 'tlsOptions'>;

/**
 * Reports in the TLS metrics when the first certificate of a Cassandra node expires, if nodes are verified.
 * It makes handshakes of its own, because a connection of the driver outlasts both the renewal and the expiry
 * of the certificate with which it began.
 */
@Injectable()
export class NodeCertificatesService implements OnApplicationBootstrap, OnApplicationShutdown {
  private readonly settings: CassandraSettings;
  private isStopped = false;

  constructor(
    { cassandra }: Settings,
    @Inject(ClusterConnectionService) private readonly cluster: ClusterForCertificates,
    @InjectMetric('kask_tls_expiry_timestamp_seconds') private readonly expiries: Gauge<'file'>,
    @InjectMetric('kask_tls_lifetime_seconds') private readonly lifetimes: Gauge<'file'>,
  ) {
    this.settings = cassandra;
  }

  onApplicationBootstrap(): void {
    if (verifiesNodes(this.settings)) void this.checkRepeatedly();
  }

  onApplicationShutdown(): void {
    this.isStopped = true;
  }

  private async checkRepeatedly(): Promise<void> {
    if (this.isStopped) return;
    await this.check();
    setTimeout(() => void this.checkRepeatedly(), CHECK_INTERVAL_MS).unref();
  }

  /**
   * Connects to one node at a time, because many handshakes at once would delay requests. Skips a node that
   * does not answer, which other metrics report. If no node answers, the metrics keep their values.
   */
  private async check(): Promise<void> {
    const validities: Validity[] = [];
    for (const address of await this.cluster.nodeAddresses())
      validities.push(...(await this.readValidities(address).catch(() => [])));
    if (validities.length === 0) return;
    const { from, to } = firstToExpire(validities);
    this.expiries.set(LABELS, to / 1_000);
    this.lifetimes.set(LABELS, (to - from) / 1_000);
  }

  /** Accepts any certificate, in order to read an expired one. Never send data on this connection. */
  private async readValidities(host: string): Promise<Validity[]> {
    const { port, connect_timeout_ms: timeoutMs } = this.settings;
    const socket = connect({ ...this.cluster.tlsOptions(), host, port, rejectUnauthorized: false }).unref();
    setTimeout(() => socket.destroy(new Error('no answer')), timeoutMs).unref();
    await once(socket, 'secureConnect');
    const certificate = socket.getPeerCertificate(true);
    // An orderly close, because the node would log a reset. Its failure does not matter.
    socket.on('error', () => undefined);
    socket.resume().end();
    return validitiesOfChain(certificate);
  }
}

/** Leaves out the root, which is its own issuer, because only the root in `cassandra.tls.ca` is verified. */
function validitiesOfChain(certificate: DetailedPeerCertificate): Validity[] {
  const own = { from: Date.parse(certificate.valid_from), to: Date.parse(certificate.valid_to) };
  const issuer = certificate.issuerCertificate as DetailedPeerCertificate | undefined;
  return issuer && issuer !== issuer.issuerCertificate ? [own, ...validitiesOfChain(issuer)] : [own];
}

import { constants } from 'node:crypto';
import type { Server } from 'node:http';
import type { SecureContextOptions, Server as TlsServer, TlsOptions } from 'node:tls';
import type { Logger } from 'pino';
import { FileWatch } from '../config/file-watch.js';
import type { TlsSettings } from '../config/settings.js';
import { Findings } from '../config/findings.js';
import { expiriesOf, readTlsFiles, revocationListBlocks, type TlsFiles } from '../config/tls-files.js';
import { type Metrics, samplesBy } from '../modules/metrics/metrics.js';
import type { HttpConnections } from './connections.js';

/**
 * Mozilla's "intermediate" configuration (https://wiki.mozilla.org/Security/Server_Side_TLS) without DHE. Every suite has
 * forward secrecy and authenticated encryption, so the client may choose the one that its hardware is good at.
 */
const CIPHERS = [
  'TLS_AES_128_GCM_SHA256',
  'TLS_AES_256_GCM_SHA384',
  'TLS_CHACHA20_POLY1305_SHA256',
  'ECDHE-ECDSA-AES128-GCM-SHA256',
  'ECDHE-RSA-AES128-GCM-SHA256',
  'ECDHE-ECDSA-AES256-GCM-SHA384',
  'ECDHE-RSA-AES256-GCM-SHA384',
  'ECDHE-ECDSA-CHACHA20-POLY1305',
  'ECDHE-RSA-CHACHA20-POLY1305',
].join(':');

/** The TLS options of the server, and the reload of its certificates, key and revocation lists. */
export class ServerTls {
  private readonly watch: FileWatch;
  private readonly reloads = { ok: 0, failed: 0 };
  private areFilesValid = true;
  private files: TlsFiles;

  constructor(
    private readonly settings: TlsSettings,
    metrics: Metrics,
  ) {
    const { cert, key, client_ca, client_crl } = settings;
    this.watch = new FileWatch([cert, key, client_ca, client_crl].filter((path) => path !== undefined));
    const { files, faults } = this.read();
    // The files were valid when the settings were loaded.
    if (!files) throw new Error(`the TLS files have changed and are invalid: ${faults.join('; ')}`);
    this.files = files;

    metrics.counts('kask_tls_reloads_total', 'Reloads of changed TLS files, by result', () =>
      samplesBy('result', this.reloads),
    );
    metrics.gauge('kask_tls_files_invalid', '1 while changed TLS files are invalid, and not used', () =>
      this.areFilesValid ? 0 : 1,
    );
    metrics.gauge(
      'kask_tls_expiry_timestamp_seconds',
      'Unix time when the first certificate or revocation list of a file expires',
      () => [...expiriesOf(this.files)].map(([file, ms]) => ({ labels: { file }, value: ms / 1_000 })),
    );
  }

  get options(): TlsOptions {
    const { client_auth = 'none' } = this.settings;
    return {
      ...this.contextOptions(),
      requestCert: client_auth !== 'none',
      rejectUnauthorized: client_auth === 'required',
      // Node would copy `ALPNProtocols` for each connection, and that copy keeps 8 KiB of the buffer pool in memory.
      ALPNCallback: ({ protocols }) => protocols.find((protocol) => protocol === 'http/1.1'),
    };
  }

  /**
   * Reloads the files when they change, for new connections. Each secure context has its own keys for session tickets, so a
   * ticket does not outlive the files that it was issued under.
   */
  reloadFor(server: Server, connections: HttpConnections, logger: Logger): void {
    this.watch.follow(() => {
      const { files, faults, warnings } = this.read();
      this.areFilesValid = files !== undefined;
      if (!files) {
        this.reloads.failed++;
        logger.error({ reasons: faults }, 'changed TLS files are invalid, and the previous ones stay in use');
        return;
      }
      const previous = this.files;
      if (Object.entries(previous).every(([name, pem]) => files[name as keyof TlsFiles] === pem)) return;
      this.files = files;
      (server as unknown as TlsServer).setSecureContext(this.contextOptions());
      this.reloads.ok++;
      for (const warning of warnings) logger.warn(warning);
      logger.info('TLS files reloaded');
      const isTrustChanged = files.clientCa !== previous.clientCa || files.clientCrl !== previous.clientCrl;
      if (isTrustChanged) connections.closeAuthenticated();
    });
  }

  private read() {
    const findings = new Findings();
    const files = readTlsFiles(this.settings, findings);
    return { files, faults: findings.faults, warnings: findings.warnings };
  }

  private contextOptions(): SecureContextOptions {
    const { cert, key, clientCa, clientCrl } = this.files;
    return {
      cert,
      key,
      ca: clientCa,
      crl: clientCrl && revocationListBlocks(clientCrl),
      minVersion: this.settings.min_version === '1.3' ? 'TLSv1.3' : 'TLSv1.2',
      ciphers: CIPHERS,
      ecdhCurve: 'X25519:prime256v1:secp384r1',
      honorCipherOrder: false,
      secureOptions: constants.SSL_OP_NO_RENEGOTIATION,
      // Without an id, OpenSSL refuses to resume sessions in which a client certificate was verified.
      sessionIdContext: 'kask',
    };
  }
}

import { Injectable } from '@nestjs/common';
import { Gauge, register } from 'prom-client';
import type { FileValidities } from '../tls/tls-files.js';

const createGauge = (name: string, help: string) =>
  new Gauge({ name, help, labelNames: ['file'], registers: [] });

/** The gauges for the expiry of the TLS files of the server and for Cassandra. */
@Injectable()
export class TlsValidityMetrics {
  private readonly expiries = createGauge(
    'kask_tls_expiry_timestamp_seconds',
    'Unix time when the first certificate of a file expires',
  );
  private readonly lifetimes = createGauge(
    'kask_tls_lifetime_seconds',
    'Whole period of validity of the certificate of a file that expires first',
  );

  /** Also exposes the gauges, which a service without TLS does not have. */
  report(validities: FileValidities): void {
    for (const gauge of [this.expiries, this.lifetimes]) register.registerMetric(gauge);
    for (const [file, { from, to }] of validities) {
      this.expiries.set({ file }, to / 1_000);
      this.lifetimes.set({ file }, (to - from) / 1_000);
    }
  }

  remove(file: string): void {
    for (const gauge of [this.expiries, this.lifetimes]) gauge.remove({ file });
  }
}

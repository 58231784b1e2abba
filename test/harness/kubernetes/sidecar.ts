import { readFileSync } from 'node:fs';
import path from 'node:path';
import type { Certificates } from '../http/certificates.js';
import { freePorts } from '../system/free-ports.js';
import { temporaryDirectory } from '../system/temporary-directory.js';
import { ChartRelease } from './chart-release.js';

interface SidecarOptions {
  /** The chart's `mesh.client_auth`. */
  client_auth: string;
  /** The port of the service on 127.0.0.1. */
  upstreamPort: number;
  certificates: Certificates;
  /** The folder of another chart than this repository's. */
  chart?: string;
  /** Further values in `mesh`. */
  mesh?: object;
  /** The chart's `config`. */
  config?: object;
}

interface Sidecar {
  /** The path of the configuration, for `EnvoyProcess.start`. */
  file: string;
  /** The path of the authorities that the sidecar trusts. */
  ca: string;
  /** The port for clients. */
  port: number;
  /** The port of the sidecar's metrics. */
  telemetryPort: number;
  /** The command that Kubernetes runs when the pod begins to stop. */
  preStop: string[];
}

/** Writes the files of the chart's sidecar, with free ports. Call `fetchHelm` first. */
export async function writeSidecar(options: SidecarOptions): Promise<Sidecar> {
  const { client_auth, upstreamPort, certificates, chart, mesh, config } = options;
  const [port = 0, telemetryPort = 0, adminPort = 0] = await freePorts(3);
  const release = new ChartRelease(
    {
      mesh: {
        enabled: true,
        client_auth,
        existingSecret: 'tls',
        public_port: port,
        upstream_local_port: upstreamPort,
        telemetry: { port: telemetryPort },
        admin: { port: adminPort },
        ...mesh,
      },
      management: { enabled: true },
      config,
    },
    { chart },
  );
  const directory = temporaryDirectory();
  const pem = (file: keyof Certificates) => readFileSync(certificates[file], 'utf8');
  const tls = { 'tls.crt': pem('serverCertificate'), 'tls.key': pem('serverKey'), 'ca.crt': pem('ca') };
  release.mount(directory, { tls }, release.sidecar);
  const envoy = path.join(directory, 'etc/envoy');
  const preStop = release.sidecar.lifecycle?.preStop.exec.command ?? [];
  return {
    file: path.join(envoy, 'envoy.yaml'),
    ca: path.join(envoy, 'ssl/ca.crt'),
    port,
    telemetryPort,
    preStop,
  };
}

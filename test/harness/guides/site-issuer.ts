import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import type { KeyPair } from '../http/certificates.js';
import { temporaryDirectory } from '../system/temporary-directory.js';

const FOUR_WEEKS = '672h';

/** The configuration of cfssl. It backdates each certificate by five minutes. */
const SIGNING = {
  default: { usages: ['signing'], expiry: FOUR_WEEKS },
  profiles: {
    intermediate: { usages: ['cert sign', 'crl sign'], expiry: '43800h', ca_constraint: { is_ca: true } },
    server: { usages: ['signing', 'server auth'], expiry: FOUR_WEEKS },
    client: { usages: ['signing', 'client auth'], expiry: FOUR_WEEKS },
  },
};

/** A certificate and its private key in PEM, as cfssl prints them. */
interface Issued {
  cert: string;
  key: string;
}

/**
 * Issues the certificates for the tests of the guides with cfssl, in the shape that Wikimedia's have: one
 * root and one intermediate, both with P-521 keys, sign servers and clients for four weeks. cfssl 1.2 cannot
 * issue URI names, or certificates that live for seconds. Use `CertificateAuthority` for those.
 */
export class SiteIssuer {
  private readonly directory = temporaryDirectory();
  /** The PEM file of the root. Only the user of the tests can read it. */
  readonly root = path.join(this.directory, 'root.crt');
  /** The PEM file of the intermediate. Only the user of the tests can read it. */
  readonly intermediate = path.join(this.directory, 'intermediate.crt');

  constructor(name = 'Site') {
    writeFileSync(path.join(this.directory, 'config.json'), JSON.stringify({ signing: SIGNING }));
    const key = { algo: 'ecdsa', size: 521 };
    this.keep('root', this.cfssl(['-initca'], { CN: `${name} root`, key }));
    this.keep(
      'intermediate',
      this.cfssl(signedBy('root', 'intermediate'), { CN: `${name} intermediate`, key }),
    );
  }

  /**
   * Writes `tls.crt` with the certificate and the intermediate, `tls.key` with mode 600, and `ca.crt` with
   * the root. Creates the directory if necessary.
   *
   * @param hosts DNS names and IP addresses
   */
  issue(directory: string, profile: 'server' | 'client', hosts: string[]): KeyPair & { ca: string } {
    const request = { CN: hosts[0], hosts, key: { algo: 'ecdsa', size: 256 } };
    const { cert, key } = this.cfssl(signedBy('intermediate', profile), request);
    const at = (name: string) => path.join(directory, name);
    mkdirSync(directory, { recursive: true });
    writeFileSync(at('tls.crt'), cert + readFileSync(this.intermediate, 'utf8'));
    writeFileSync(at('tls.key'), key, { mode: 0o600 });
    copyFileSync(this.root, at('ca.crt'));
    return { certificate: at('tls.crt'), key: at('tls.key'), ca: at('ca.crt') };
  }

  private cfssl(options: string[], request: object): Issued {
    const input = JSON.stringify(request);
    const output = execFileSync('cfssl', ['gencert', ...options, '-'], {
      cwd: this.directory,
      input,
      stdio: 'pipe',
    });
    return JSON.parse(String(output)) as Issued;
  }

  private keep(name: string, { cert, key }: Issued): void {
    writeFileSync(path.join(this.directory, `${name}.crt`), cert);
    writeFileSync(path.join(this.directory, `${name}.key`), key);
  }
}

function signedBy(authority: string, profile: keyof typeof SIGNING.profiles): string[] {
  return [`-ca=${authority}.crt`, `-ca-key=${authority}.key`, '-config=config.json', `-profile=${profile}`];
}

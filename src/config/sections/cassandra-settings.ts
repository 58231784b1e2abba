import { isCertificateName, parseHostAndPort } from '../addresses.js';
import { IsFlag, IsPath, IsSection, IsText, IsTextList, IsWholeNumber } from '../reader/schema.js';

const cqlName = {
  expected: '1 to 48 letters, digits and underscores; case matters',
  accepts: (name: string) => /^\w{1,48}$/.test(name),
};

export class AuthenticationSettings {
  /** Role to log in with. */
  @IsText({ expected: 'a string', required: true })
  username!: string;

  /** Password of the role. `KASK_CASSANDRA_AUTHENTICATION_PASSWORD_FILE` can name a file with it. */
  @IsText({ expected: 'a string', required: true, secret: true })
  password!: string;
}

export class CassandraTlsSettings {
  /**
   * Authorities that sign the certificates of the nodes. Enables TLS. The Kask image contains those of Debian
   * in `/etc/ssl/certs/ca-certificates.crt`.
   */
  @IsPath('a PEM file', { required: true, refusesEmpty: true })
  ca!: string;

  /** Certificate that Kask presents to the nodes. Requires `cassandra.tls.key`. */
  @IsPath('a PEM file', { emptyWarning: 'is empty: Kask presents no certificate to Cassandra' })
  cert?: string;

  /** Private key of `cassandra.tls.cert`, not encrypted. */
  @IsPath('a PEM file')
  key?: string;

  /**
   * Names to accept in the certificate of a node, besides its address and `cassandra.hosts`. `*.example.org`
   * accepts one label before `.example.org`.
   */
  @IsTextList({
    expected: 'a list of host names, whose leftmost label may be `*`',
    accepts: isCertificateName,
  })
  server_names?: string[];

  /**
   * Whether the certificates of nodes are verified. With `false`, an attacker in the network can read and
   * change every session. Default: true. The Go service has the default false.
   */
  @IsFlag()
  enable_host_verification?: boolean;
}

export class CassandraSettings {
  /** Nodes to connect to first; Kask finds the other nodes through them. */
  @IsTextList({
    expected: 'a list of host names or IP addresses, with or without a port',
    accepts: (host) => parseHostAndPort(host) !== undefined,
  })
  hosts = ['localhost'];

  /** CQL port of every node. If the entries of `cassandra.hosts` have a port, that port applies instead. */
  @IsWholeNumber({ min: 1, max: 65535 })
  port = 9042;

  /** Keyspace of the table. */
  @IsText(cqlName)
  keyspace = 'kask';

  /** Table with the sessions. */
  @IsText(cqlName)
  table = 'values';

  /**
   * The `cluster_name` in `cassandra.yaml` of the nodes. Nodes with another name are refused. Default: the
   * cluster to which the process connects first.
   */
  @IsText({ expected: 'the name of a cluster', refusesEmpty: true })
  cluster_name?: string;

  /** Datacenter whose nodes coordinate requests. Default: that of `cassandra.hosts`. */
  @IsText({ expected: 'the name of a datacenter' })
  local_dc?: string;

  /**
   * Whether another datacenter serves the sessions while `cassandra.local_dc` is down. With `false`, Kask
   * connects only to local nodes, and confirms no reads in other datacenters.
   */
  @IsFlag()
  remote_fallback = true;

  /** How long a request may wait for Cassandra. The shorter of this and `request_timeout_ms` applies. */
  @IsWholeNumber({ min: 1, max: 600000, unit: 'milliseconds' })
  query_timeout_ms = 12000;

  /** How long connecting to a node may take. */
  @IsWholeNumber({ min: 1, max: 600000, unit: 'milliseconds' })
  connect_timeout_ms = 5000;

  @IsSection(AuthenticationSettings, {
    emptyWarning: 'has no username and password: Kask does not log in to Cassandra',
  })
  authentication?: AuthenticationSettings;

  @IsSection(CassandraTlsSettings, {
    refusesEmpty: true,
    emptyWarning: 'has no ca: Kask connects to Cassandra without TLS',
  })
  tls?: CassandraTlsSettings;
}

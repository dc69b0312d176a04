/**
 * The interface for querying DNS servers.
 *
 * @module
 */

/** An SRV record. Source: RFC 2782. */
export interface SrvRecord {
  /** The target host name. */
  readonly name: string;
  /** The port on the target host. */
  readonly port: number;
  /** The priority. Hosts with the lowest value are used. */
  readonly priority: number;
  /** The host's relative share among the hosts with the same priority. */
  readonly weight: number;
}

/** Options of a {@link Dns} client. */
export interface DnsOptions {
  /**
   * Called when a list of records is used although the server may have truncated it, because the query over TCP has
   * failed. @default {nothing}
   */
  readonly onUnconfirmed?: (server: string, error: unknown) => void;
}

/**
 * A DNS client. Names must be fully qualified: neither search domains nor the hosts file apply. A name that does not
 * exist, or has no record of the requested type, gives an empty list. If no server can answer the query, methods reject
 * with the system's error.
 */
export interface Dns {
  /** Returns the SRV records of a name. */
  services(name: string): Promise<readonly SrvRecord[]>;
  /** Returns the A or the AAAA records of a name. */
  addresses(name: string, family: 4 | 6): Promise<readonly string[]>;
  /** Cancels the queries in progress. */
  cancel(): void;
}

/**
 * Questions to DNS servers.
 *
 * @module
 */

/** An SRV record. Source: RFC 2782. */
export interface SrvRecord {
  /** The host. */
  readonly name: string;
  /** Its port. */
  readonly port: number;
  /** Hosts with the lowest priority are used. */
  readonly priority: number;
  /** Its share among the hosts of its priority. */
  readonly weight: number;
}

/** Options of a {@link Dns} client. */
export interface DnsOptions {
  /** Called if a list of records is used that the server may have cut, because TCP has failed. @default {nothing} */
  readonly onUnconfirmed?: (server: string, error: unknown) => void;
}

/**
 * A DNS client. Names are complete: neither search domains nor the hosts file apply. A name that does not exist, or has
 * no such record, gives an empty list. If no server can tell, methods reject with the system's error.
 */
export interface Dns {
  /** Returns the SRV records of a name. */
  services(name: string): Promise<readonly SrvRecord[]>;
  /** Returns the A or the AAAA records of a name. */
  addresses(name: string, family: 4 | 6): Promise<readonly string[]>;
  /** Ends the questions in progress. */
  cancel(): void;
}

/**
 * Addresses of Redis: one server, the nodes of a cluster, or Sentinels.
 *
 * @module
 */

import type { RedisOptions } from "ioredis";
import type { DialTlsOptions } from "../system/platform.ts";
import {
  type Address,
  type AddressForm,
  BOOLEAN,
  COUNT,
  parseAddress,
  type Server,
  TEXT,
} from "./address.ts";

const FORM: AddressForm = {
  engine: "Redis",
  usage: "host:port, or redis://user:password@host:port/database, with rediss: for TLS",
  port: 6379,
  schemes: { redis: { secure: false }, rediss: { secure: true } },
  path: COUNT,
  options: {
    db: COUNT,
    family: /^[046]$/,
    username: TEXT,
    password: TEXT,
    tls: BOOLEAN,
    master_name: TEXT,
    sentinel_username: TEXT,
    sentinel_password: TEXT,
    wait: COUNT,
  },
};

/** Where a server listens. */
export type Node = Pick<Server, "host" | "port">;

/** What an address says. */
export class RedisAddress {
  /** The servers that it names. */
  readonly nodes: readonly Node[];
  /** The same, for messages. */
  readonly text: string;
  /** Number of the database. */
  readonly database: number;
  /** If the servers are Sentinels: the name of the primary. */
  readonly masterName: string | undefined;
  /** How many replicas must confirm each operation, if it says so. */
  readonly wait: number | undefined;
  readonly #address: Address;
  readonly #tls: DialTlsOptions;

  /** @throws {TypeError} If the address is invalid. The message has no password. */
  constructor(written: string, tls: DialTlsOptions = {}) {
    const { options, path, servers, text } = this.#address = parseAddress(written, FORM);
    this.#tls = tls;
    this.masterName = options.get("master_name");
    this.nodes = servers;
    this.text = text;
    this.database = Number(path || (options.get("db") ?? 0));
    this.wait = options.has("wait") ? Number(options.get("wait")) : undefined;
    if (Number(options.get("db") ?? this.database) !== this.database) {
      throw new TypeError("Address of Redis names two databases: leave out ?db=");
    }
    if (
      this.masterName === undefined && (options.has("sentinel_username") || options.has("sentinel_password"))
    ) {
      throw new TypeError("Address of Redis has a login for Sentinels, but no ?master_name=");
    }
  }

  /** Returns the settings of `ioredis` for a server. Sentinels have a login of their own. */
  settingsFor({ host, port }: Node, role: "data" | "sentinel"): RedisOptions {
    const { options, secure, ...login } = this.#address;
    const username = role === "data"
      ? login.user || options.get("username")
      : options.get("sentinel_username");
    const password = role === "data"
      ? login.password || options.get("password")
      : options.get("sentinel_password");
    const { ca, cert, key } = this.#tls;
    // Node sends no name by itself, and refuses an IP address as one.
    const name = /^[\d.]+$|:/.test(host) ? {} : { servername: host };
    return {
      host,
      port,
      ...(options.has("family") ? { family: Number(options.get("family")) } : {}),
      ...(username ? { username } : {}),
      ...(password ? { password } : {}),
      ...(secure || options.get("tls") === "true" ? { tls: { ...name, ca, cert, key } } : {}),
      connectionName: "muon",
      disableClientInfo: true,
      lazyConnect: true,
      // It prints a warning if the user may not run INFO. A command that meets LOADING is sent again.
      enableReadyCheck: false,
      // The callers open the next connection.
      retryStrategy: null,
    };
  }
}

/**
 * Addresses of Redis: one server, the nodes of a cluster, or Sentinels.
 *
 * @module
 */

import type { RedisOptions } from "ioredis";
import {
  type Address,
  type AddressForm,
  BOOLEAN,
  COUNT,
  parseAddress,
  type Server,
  TEXT,
} from "../../../runtime/engine_support/address.ts";
import { isIpHost, nodeTlsOptions } from "../../../runtime/engine_support/tls_options.ts";
import { withServerNames } from "../../../runtime/system/fetch.ts";
import type { DialTlsOptions } from "../../../runtime/system/platform.ts";

const FORM: AddressForm = {
  engine: "Redis",
  usage: "host:port, or redis://user:password@host:port/database, with rediss: for TLS, or unix:///path",
  sockets: true,
  port: 6379,
  schemes: { redis: { secure: false }, rediss: { secure: true } },
  path: COUNT,
  options: {
    db: COUNT,
    family: /^[046]$/,
    username: TEXT,
    password: TEXT,
    tls: BOOLEAN,
    servername: TEXT,
    master_name: TEXT,
    sentinel_username: TEXT,
    sentinel_password: TEXT,
    wait: COUNT,
  },
};

/** Where a server listens. */
export interface Node extends Pick<Server, "host" | "port" | "socket"> {
  /** The name that a node of a cluster announces besides its IP address. @default {none} */
  readonly hostname?: string | undefined;
}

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
  settingsFor(node: Node, role: "data" | "sentinel"): RedisOptions {
    const { host, port, socket } = node;
    const { options, secure, ...login } = this.#address;
    const username = role === "data"
      ? login.user || options.get("username")
      : options.get("sentinel_username");
    const password = role === "data"
      ? login.password || options.get("password")
      : options.get("sentinel_password");
    const isSecure = secure || options.get("tls") === "true" || options.has("servername");
    const tls = withServerNames(this.#tls, this.#serverNamesOf(node));
    return {
      ...(socket === undefined ? { host, port } : { path: socket }),
      ...(options.has("family") ? { family: Number(options.get("family")) } : {}),
      ...(username ? { username } : {}),
      ...(password ? { password } : {}),
      ...(isSecure ? { tls: nodeTlsOptions(host, tls) } : {}),
      connectionName: "muon",
      disableClientInfo: true,
      lazyConnect: true,
      // It prints a warning if the user may not run INFO. A command that meets LOADING is sent again.
      enableReadyCheck: false,
      // The callers open the next connection.
      retryStrategy: null,
    };
  }

  /** Sentinels and clusters give IP addresses, while certificates have names such as those in the address. */
  #serverNamesOf({ host, hostname }: Node): readonly string[] {
    const chosen = this.#address.options.get("servername");
    if (chosen !== undefined) return [chosen];
    if (!isIpHost(host)) return [];
    const written = this.nodes.map((node) => node.host).filter((name) => !isIpHost(name));
    return hostname ? [hostname, ...written] : written;
  }
}

/**
 * Parses the addresses of Redis, which name one server, the nodes of a cluster, or Sentinels.
 *
 * @module
 */

import type { RedisOptions } from "ioredis";
import {
  type Address,
  type AddressFormat,
  BOOLEAN_VALUE,
  parseAddress,
  type Server,
  TEXT_VALUE,
  WHOLE_NUMBER_VALUE,
} from "../../../runtime/base/system/server_address.ts";
import { isIpHost, nodeTlsOptions } from "../../../runtime/base/system/tls_options.ts";
import { withServerNames } from "../../../runtime/base/http/fetch.ts";
import type { DialTlsOptions } from "../../../runtime/base/system/platform.ts";

const ADDRESS_FORMAT: AddressFormat = {
  engine: "Redis",
  usage: "host:port, or redis://user:password@host:port/database, with rediss: for TLS, or unix:///path",
  sockets: true,
  port: 6379,
  schemes: { redis: { secure: false }, rediss: { secure: true } },
  path: WHOLE_NUMBER_VALUE,
  options: {
    db: WHOLE_NUMBER_VALUE,
    family: /^[046]$/,
    username: TEXT_VALUE,
    password: TEXT_VALUE,
    tls: BOOLEAN_VALUE,
    servername: TEXT_VALUE,
    master_name: TEXT_VALUE,
    sentinel_username: TEXT_VALUE,
    sentinel_password: TEXT_VALUE,
    wait: WHOLE_NUMBER_VALUE,
  },
};

/** The network location of a server. */
export interface RedisNode extends Pick<Server, "host" | "port" | "socket"> {
  /** The host name that a node of a cluster announces in addition to its IP address. @default {none} */
  readonly hostname?: string | undefined;
}

/** A parsed address of Redis. */
export class RedisAddress {
  /** The servers that the address names. */
  readonly nodes: readonly RedisNode[];
  /** The servers as text, for error and log messages. */
  readonly text: string;
  /** Number of the database. */
  readonly database: number;
  /** The name of the primary, if the servers are Sentinels. */
  readonly masterName: string | undefined;
  /** How many replicas must confirm each operation, if the address sets `?wait=`. */
  readonly wait: number | undefined;
  readonly #address: Address;
  readonly #tlsOptions: DialTlsOptions;

  /** @throws {TypeError} If the address is invalid. The message contains no password. */
  constructor(written: string, tls: DialTlsOptions = {}) {
    const { options, path, servers, text } = this.#address = parseAddress(written, ADDRESS_FORMAT);
    this.#tlsOptions = tls;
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
  settingsFor(node: RedisNode, role: "data" | "sentinel"): RedisOptions {
    const { host, port, socket } = node;
    const { options, secure, ...login } = this.#address;
    const username = role === "data"
      ? login.user || options.get("username")
      : options.get("sentinel_username");
    const password = role === "data"
      ? login.password || options.get("password")
      : options.get("sentinel_password");
    const isSecure = secure || options.get("tls") === "true" || options.has("servername");
    const tlsOptions = withServerNames(this.#tlsOptions, this.#serverNamesOf(node));
    return {
      ...(socket === undefined ? { host, port } : { path: socket }),
      ...(options.has("family") ? { family: Number(options.get("family")) } : {}),
      ...(username ? { username } : {}),
      ...(password ? { password } : {}),
      ...(isSecure ? { tls: nodeTlsOptions(host, tlsOptions) } : {}),
      connectionName: "muon",
      disableClientInfo: true,
      lazyConnect: true,
      // Turn off the ready check of `ioredis`, which prints a warning if the user may not run INFO. A command that gets
      // a LOADING error is retried instead.
      enableReadyCheck: false,
      // Do not let `ioredis` reconnect: the callers open the next connection themselves.
      retryStrategy: null,
    };
  }

  /**
   * Returns the names to accept in a server's certificate. Sentinels and clusters report IP addresses, while
   * certificates contain host names, such as those in the address.
   */
  #serverNamesOf({ host, hostname }: RedisNode): readonly string[] {
    const configuredName = this.#address.options.get("servername");
    if (configuredName !== undefined) return [configuredName];
    if (!isIpHost(host)) return [];
    const hostNames = this.nodes.map((node) => node.host).filter((name) => !isIpHost(name));
    return hostname ? [hostname, ...hostNames] : hostNames;
  }
}

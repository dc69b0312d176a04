/**
 * A small client for Consul's HTTP API: {@link https://developer.hashicorp.com/consul/api-docs/api-structure}.
 *
 * @module
 */

import {
  type Address,
  type AddressForm,
  parseAddress,
  type Server,
  TEXT,
} from "../../../runtime/engine_support/address.ts";
import type { EngineError, Failure } from "../../../runtime/engine_support/errors.ts";
import { type Environment, fileOfVariable } from "../../../runtime/engine_support/files.ts";
import {
  HttpCluster,
  type HttpRequest,
  type HttpResponse,
  type HttpWait,
} from "../../../runtime/engine_support/http.ts";
import { reloadingFetch, rotating, rotatingCertificates } from "../../../runtime/engine_support/rotation.ts";
import { fetchOf, withServerNames } from "../../../runtime/system/fetch.ts";
import type { DialTlsOptions, System } from "../../../runtime/system/platform.ts";
import { toBase64, utf8 } from "../../../runtime/util/bytes.ts";

/** How long a blocking query waits, in ms. A silent agent is noticed only after that. */
const WAIT = 5_000;
/** Reads and writes at once. All processes of a host share the 200 connections that an agent allows an address. */
const CONNECTIONS = 4;

/** The variables that name the files of certificates. */
const CERTIFICATES = { ca: "CONSUL_CACERT", cert: "CONSUL_CLIENT_CERT", key: "CONSUL_CLIENT_KEY" } as const;

const FORM: AddressForm = {
  engine: "Consul",
  usage: "host:port, https://host:port/path or unix:///path, with a token in CONSUL_HTTP_TOKEN",
  port: 8500,
  schemes: { http: { secure: false, port: 80 }, https: { secure: true, port: 443 } },
  urls: true,
  sockets: true,
  path: /^[\w.~/-]+$/,
};

/** Returns the parts of an address, or of `CONSUL_HTTP_ADDR` without one. */
function addressOf({ address, system: { platform }, options }: ConsulOptions): Address {
  const form = { ...FORM, options: { dc: TEXT, connections: /^[1-9]\d?$/, ...options } };
  return parseAddress(address ?? (platform.env("CONSUL_HTTP_ADDR") || "127.0.0.1"), form);
}

/** Options of {@link ConsulClient.open}. */
export interface ConsulOptions {
  /**
   * The agents: `host:port`, or `https://host:port` for TLS; several with commas between them. `?dc=` names a datacenter.
   *
   * @default {CONSUL_HTTP_ADDR, or "127.0.0.1:8500"}
   */
  readonly address?: string | undefined;
  /** More options that the address may have, with their values. @default {none} */
  readonly options?: Readonly<Record<string, RegExp>>;
  /** Reads and writes at once, unless the address has `?connections=`. @default {4} */
  readonly connections?: number;
  /** Certificates, unless Consul's variables name others. @default {the system's authorities} */
  readonly tls?: DialTlsOptions | undefined;
  /** Clock, variables and files. */
  readonly system: Pick<System, "clock" | "platform">;
}

/** What Consul has responded. */
export interface ConsulResponse<T> {
  /** The JSON; `undefined` if nothing was found. */
  readonly body: T | undefined;
  /** The index for the next blocking query, at least 1. */
  readonly index: number;
}

interface Setup {
  readonly servers: readonly Server[];
  /** The path below which a proxy serves Consul, with its first slash; `""`: none. */
  readonly base: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly token: () => Promise<string | undefined>;
  readonly concurrency: number;
  readonly options: ReadonlyMap<string, string>;
  readonly fetch: typeof globalThis.fetch;
  readonly clock: System["clock"];
}

/** Asks Consul's agents. Paths begin after `/v1/`. Methods reject with an `EngineError`. */
export class ConsulClient {
  /** The options of the address. */
  readonly options: ReadonlyMap<string, string>;
  readonly #cluster: HttpCluster;
  readonly #setup: Setup;

  private constructor(setup: Setup) {
    const { servers, base, concurrency, fetch, clock } = this.#setup = setup;
    this.options = setup.options;
    this.#cluster = new HttpCluster({
      engine: "Consul",
      servers,
      base,
      ping: "/v1/status/leader",
      judge,
      concurrency,
      adviceIfClosed:
        ". If the agent closes connections, this host may have reached its limits.http_max_conns_per_client",
      fetch,
      clock,
    });
  }

  /**
   * Reads the address, and the variables of the `consul` command.
   *
   * @throws {TypeError} If the address is invalid.
   * @throws {StartError} If a file that a variable names cannot be read.
   */
  static async open(options: ConsulOptions): Promise<ConsulClient> {
    const { tls, system: { platform, clock } } = options;
    const parsed = addressOf(options);
    const secure = /^(1|t|true)$/i.test(platform.env("CONSUL_HTTP_SSL") ?? "");
    const servers = parsed.servers.map((server) => ({ ...server, secure: secure || server.secure }));
    const files = await rotatingCertificates(
      (part) => fileOfVariable(CERTIFICATES[part], platform),
      { platform, fallback: tls },
    );
    const token = await tokenSource(platform);
    const login = parsed.user + parsed.password === ""
      ? platform.env("CONSUL_HTTP_AUTH")
      : `${parsed.user}:${parsed.password}`;
    const headers: Setup["headers"] = login ? { authorization: `Basic ${toBase64(utf8(login))}` } : {};
    const serverName = platform.env("CONSUL_TLS_SERVER_NAME");
    const certificates = serverName ? withServerNames(files.current, [serverName]) : files.current;
    const fetch = reloadingFetch(fetchOf(platform, certificates), { files, clock });
    const concurrency = Number(parsed.options.get("connections") ?? options.connections ?? CONNECTIONS);
    const base = `/${parsed.path}`.replace(/\/+$/, "");
    return new ConsulClient({
      servers,
      base,
      headers,
      token,
      concurrency,
      options: parsed.options,
      fetch,
      clock,
    });
  }

  /** The agents' URLs, for messages. */
  get servers(): string {
    return this.#cluster.servers;
  }

  /** Returns a client for each agent, for what only one agent knows. */
  agents(): ConsulClient[] {
    return this.#setup.servers.map((server) => new ConsulClient({ ...this.#setup, servers: [server] }));
  }

  /** Returns a client that closes its connection after each request, so that a load balancer chooses an agent again. */
  reconnecting(): ConsulClient {
    return new ConsulClient({ ...this.#setup, headers: { ...this.#setup.headers, connection: "close" } });
  }

  /** Returns the token that the next request would have. */
  token(): Promise<string | undefined> {
    return this.#setup.token();
  }

  /** Reads. */
  async get<T>(path: string, { signal, progressed }: HttpWait = {}): Promise<ConsulResponse<T>> {
    return this.#resultOf(await this.#cluster.read(await this.#request(path, { signal, progressed })));
  }

  /** Reads as soon as the result has passed an index, or after some seconds. The path must have a query. */
  async block<T>(
    path: string,
    { index, signal }: { readonly index: number; readonly signal: AbortSignal },
  ): Promise<ConsulResponse<T>> {
    const request = await this.#request(`${path}&index=${index}&wait=${WAIT}ms`, { signal });
    return this.#resultOf(await this.#cluster.poll(request, WAIT));
  }

  /** Writes, at most once. Its failure is `unknown` if it may have happened. */
  async put<T>(
    path: string,
    body: unknown,
    { signal, progressed }: HttpWait = {},
  ): Promise<ConsulResponse<T>> {
    return this.#resultOf(
      await this.#cluster.write(await this.#request(path, { method: "PUT", body, signal, progressed })),
    );
  }

  /** Sends a write that may run twice, and whose response has no body. Returns `false` if its subject is unknown. */
  async tell(path: string, body?: unknown): Promise<boolean> {
    return (await this.#cluster.read(await this.#request(path, { method: "PUT", body }))).status === 200;
  }

  /** Returns an error that names the agents. */
  error(failure: Failure, reason: string): EngineError {
    return this.#cluster.error(failure, reason);
  }

  async #request(path: string, rest: Omit<HttpRequest, "path">): Promise<HttpRequest> {
    const token = await this.#setup.token();
    const headers = { ...this.#setup.headers, ...(token ? { "x-consul-token": token } : {}) };
    const dc = this.options.get("dc");
    const datacenter = dc === undefined
      ? ""
      : `${path.includes("?") ? "&" : "?"}dc=${encodeURIComponent(dc)}`;
    return { ...rest, path: `/v1/${path}${datacenter}`, headers };
  }

  #resultOf<T>(response: HttpResponse): ConsulResponse<T> {
    return {
      body: response.status === 404 ? undefined : this.#cluster.json<T>(response),
      index: Number(response.headers.get("x-consul-index")) || 1,
    };
  }
}

/** Returns a function that gives the current token. Tools such as Vault replace the file, so each request reads it. */
async function tokenSource(platform: Environment): Promise<Setup["token"]> {
  const file = await rotating(async () => (await fileOfVariable("CONSUL_HTTP_TOKEN_FILE", platform))?.trim());
  const fixed = platform.env("CONSUL_HTTP_TOKEN");
  return fixed || file.current === undefined ? () => Promise.resolve(fixed) : file.reload;
}

function judge({ status, text }: HttpResponse): readonly [Failure, string] | undefined {
  // A transaction whose condition does not hold has the status 409.
  if (status === 200 || status === 404 || status === 409) return undefined;
  // Consul 1.7 has no 404 for these.
  if (status === 500 && /^Unknown (check|service)|does not have associated TTL/.test(text)) return undefined;
  const reason = `${status} ${text.slice(0, 200).trim()}`;
  if (status === 401 || /ACL not found/.test(text)) return ["login", reason];
  if (status === 403) return ["denied", reason];
  if (status === 429) return ["unreachable", reason];
  return [status >= 500 && !/No path to datacenter/.test(text) ? "unknown" : "refused", reason];
}

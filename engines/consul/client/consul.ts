/**
 * A small client for Consul's HTTP API: {@link https://developer.hashicorp.com/consul/api-docs/api-structure}.
 *
 * @module
 */

import {
  type Address,
  type AddressFormat,
  parseAddress,
  type Server,
  TEXT_VALUE,
} from "../../../runtime/base/system/server_address.ts";
import type { EngineError, EngineFailure } from "../../../runtime/base/system/server_errors.ts";
import { type Environment, readFileFromVariable } from "../../../runtime/base/system/secret_files.ts";
import { HttpCluster, type HttpRequest, type HttpResponse, type HttpWaitOptions } from "../../shared/http.ts";
import { loadRotating, reloadingFetch, rotatingCertificates } from "../../shared/rotation.ts";
import { fetchOf, withServerNames } from "../../../runtime/base/http/fetch.ts";
import type { DialTlsOptions, System } from "../../../runtime/base/system/platform.ts";
import { toBase64, utf8 } from "../../../runtime/base/util/bytes.ts";

/**
 * How long a blocking query waits for a change, in ms. An agent that has stopped responding is noticed only after this
 * time.
 */
const BLOCKING_QUERY_WAIT = 5_000;
/**
 * The default number of concurrent reads and writes. It is low because an agent allows 200 connections for each client
 * address, which all processes of a host share.
 */
const DEFAULT_CONNECTIONS = 4;

/** The environment variables that name the certificate files. */
const CERTIFICATE_VARIABLES = {
  ca: "CONSUL_CACERT",
  cert: "CONSUL_CLIENT_CERT",
  key: "CONSUL_CLIENT_KEY",
} as const;

const ADDRESS_FORMAT: AddressFormat = {
  engine: "Consul",
  usage: "host:port, https://host:port/path or unix:///path, with a token in CONSUL_HTTP_TOKEN",
  port: 8500,
  schemes: { http: { secure: false, port: 80 }, https: { secure: true, port: 443 } },
  urls: true,
  sockets: true,
  path: /^[\w.~/-]+$/,
};

/** Parses the `address` option, or `CONSUL_HTTP_ADDR` if there is no such option. */
function addressOf({ address, system: { platform }, options }: ConsulOptions): Address {
  const addressFormat = {
    ...ADDRESS_FORMAT,
    options: { dc: TEXT_VALUE, connections: /^[1-9]\d?$/, ...options },
  };
  return parseAddress(address ?? (platform.env("CONSUL_HTTP_ADDR") || "127.0.0.1"), addressFormat);
}

/** Options of {@link ConsulClient.open}. */
export interface ConsulOptions {
  /**
   * The address of the agents: `host:port`, or `https://host:port` for TLS. Separate several agents with commas. `?dc=`
   * names a datacenter.
   *
   * @default {CONSUL_HTTP_ADDR, or "127.0.0.1:8500"}
   */
  readonly address?: string | undefined;
  /** Further query options that the address may have, each with a pattern for its valid values. @default {none} */
  readonly options?: Readonly<Record<string, RegExp>>;
  /** The maximum number of concurrent reads and writes. `?connections=` in the address overrides it. @default {4} */
  readonly connections?: number;
  /**
   * The TLS certificates. Consul's environment variables, such as `CONSUL_CACERT`, override them.
   * @default {the system's authorities}
   */
  readonly tls?: DialTlsOptions | undefined;
  /** Gives access to the clock, the environment variables and the files. */
  readonly system: Pick<System, "clock" | "platform">;
}

/** A response from Consul. */
export interface ConsulResponse<T> {
  /** The parsed JSON body, or `undefined` if the status was 404. */
  readonly body: T | undefined;
  /** The index for the next blocking query, at least 1. */
  readonly index: number;
}

interface ClientConfig {
  readonly servers: readonly Server[];
  /** The path prefix under which a proxy serves Consul, with its leading slash, or `""` for none. */
  readonly base: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly token: () => Promise<string | undefined>;
  readonly concurrency: number;
  readonly options: ReadonlyMap<string, string>;
  readonly fetch: typeof globalThis.fetch;
  readonly clock: System["clock"];
}

/** Sends requests to Consul's agents. Paths are relative to `/v1/`. Methods reject with an `EngineError`. */
export class ConsulClient {
  /** The query options of the address, such as `dc`. */
  readonly options: ReadonlyMap<string, string>;
  readonly #cluster: HttpCluster;
  readonly #config: ClientConfig;

  private constructor(config: ClientConfig) {
    const { servers, base, concurrency, fetch, clock } = this.#config = config;
    this.options = config.options;
    this.#cluster = new HttpCluster({
      engine: "Consul",
      servers,
      base,
      ping: "/v1/status/leader",
      judge: classifyFailure,
      concurrency,
      adviceIfClosed:
        ". If the agent closes connections, this host may have reached its limits.http_max_conns_per_client",
      fetch,
      clock,
    });
  }

  /**
   * Creates a client from the address and from the environment variables that the `consul` command reads.
   *
   * @throws {TypeError} If the address is invalid.
   * @throws {StartError} If a file that an environment variable names cannot be read.
   */
  static async open(options: ConsulOptions): Promise<ConsulClient> {
    const { tls, system: { platform, clock } } = options;
    const parsedAddress = addressOf(options);
    const isTlsSetInEnv = /^(1|t|true)$/i.test(platform.env("CONSUL_HTTP_SSL") ?? "");
    const servers = parsedAddress.servers.map((server) => ({
      ...server,
      secure: isTlsSetInEnv || server.secure,
    }));
    const certificateFiles = await rotatingCertificates(
      (part) => readFileFromVariable(CERTIFICATE_VARIABLES[part], platform),
      { platform, fallback: tls },
    );
    const token = await createTokenReader(platform);
    const credentials = parsedAddress.user + parsedAddress.password === ""
      ? platform.env("CONSUL_HTTP_AUTH")
      : `${parsedAddress.user}:${parsedAddress.password}`;
    const headers: ClientConfig["headers"] = credentials
      ? { authorization: `Basic ${toBase64(utf8(credentials))}` }
      : {};
    const serverName = platform.env("CONSUL_TLS_SERVER_NAME");
    const certificates = serverName
      ? withServerNames(certificateFiles.current, [serverName])
      : certificateFiles.current;
    const fetch = reloadingFetch(fetchOf(platform, certificates), { files: certificateFiles, clock });
    const concurrency = Number(
      parsedAddress.options.get("connections") ?? options.connections ?? DEFAULT_CONNECTIONS,
    );
    const basePath = `/${parsedAddress.path}`.replace(/\/+$/, "");
    return new ConsulClient({
      servers,
      base: basePath,
      headers,
      token,
      concurrency,
      options: parsedAddress.options,
      fetch,
      clock,
    });
  }

  /** The agents' URLs, for error and log messages. */
  get servers(): string {
    return this.#cluster.servers;
  }

  /** Returns a separate client for each agent, for requests about state that only one agent has. */
  agents(): ConsulClient[] {
    return this.#config.servers.map((server) => new ConsulClient({ ...this.#config, servers: [server] }));
  }

  /** Returns a client that closes its connection after each request, so that a load balancer chooses an agent again. */
  withoutKeepAlive(): ConsulClient {
    return new ConsulClient({ ...this.#config, headers: { ...this.#config.headers, connection: "close" } });
  }

  /** Returns the ACL token that the next request would send. */
  token(): Promise<string | undefined> {
    return this.#config.token();
  }

  /** Sends a GET request. */
  async get<T>(path: string, { signal, progressed }: HttpWaitOptions = {}): Promise<ConsulResponse<T>> {
    return this.#resultOf(await this.#cluster.read(await this.#request(path, { signal, progressed })));
  }

  /**
   * Sends a blocking query, which returns as soon as the result's index has passed `index`, or after a few seconds. The
   * path must contain a `?`.
   */
  async blockingQuery<T>(
    path: string,
    { index, signal }: { readonly index: number; readonly signal: AbortSignal },
  ): Promise<ConsulResponse<T>> {
    const request = await this.#request(`${path}&index=${index}&wait=${BLOCKING_QUERY_WAIT}ms`, { signal });
    return this.#resultOf(await this.#cluster.poll(request, BLOCKING_QUERY_WAIT));
  }

  /**
   * Sends a PUT request, at most once. If the request fails but may have been applied, the error's failure is
   * `unknown`.
   */
  async put<T>(
    path: string,
    body: unknown,
    { signal, progressed }: HttpWaitOptions = {},
  ): Promise<ConsulResponse<T>> {
    return this.#resultOf(
      await this.#cluster.write(await this.#request(path, { method: "PUT", body, signal, progressed })),
    );
  }

  /**
   * Sends a PUT request that is safe to repeat, and whose response has no body. Returns `false` if the agent does not
   * know the check or service.
   */
  async putIdempotent(path: string, body?: unknown): Promise<boolean> {
    return (await this.#cluster.read(await this.#request(path, { method: "PUT", body }))).status === 200;
  }

  /** Returns an error that names the agents. */
  error(failure: EngineFailure, reason: string): EngineError {
    return this.#cluster.error(failure, reason);
  }

  async #request(path: string, rest: Omit<HttpRequest, "path">): Promise<HttpRequest> {
    const token = await this.#config.token();
    const headers = { ...this.#config.headers, ...(token ? { "x-consul-token": token } : {}) };
    const datacenter = this.options.get("dc");
    const datacenterParameter = datacenter === undefined
      ? ""
      : `${path.includes("?") ? "&" : "?"}dc=${encodeURIComponent(datacenter)}`;
    return { ...rest, path: `/v1/${path}${datacenterParameter}`, headers };
  }

  #resultOf<T>(response: HttpResponse): ConsulResponse<T> {
    return {
      body: response.status === 404 ? undefined : this.#cluster.json<T>(response),
      index: Number(response.headers.get("x-consul-index")) || 1,
    };
  }
}

/**
 * Returns a function that gives the current ACL token. Each request reads the token file again, because tools such as
 * Vault replace the file.
 */
async function createTokenReader(platform: Environment): Promise<ClientConfig["token"]> {
  const tokenFile = await loadRotating(async () =>
    (await readFileFromVariable("CONSUL_HTTP_TOKEN_FILE", platform))?.trim()
  );
  const tokenFromEnv = platform.env("CONSUL_HTTP_TOKEN");
  return tokenFromEnv || tokenFile.current === undefined
    ? () => Promise.resolve(tokenFromEnv)
    : tokenFile.reload;
}

function classifyFailure({ status, text }: HttpResponse): readonly [EngineFailure, string] | undefined {
  // 409 is not a failure: it is the status of a transaction whose condition does not hold.
  if (status === 200 || status === 404 || status === 409) return undefined;
  // Consul 1.7 responds with 500 instead of 404 for an unknown check or service.
  if (status === 500 && /^Unknown (check|service)|does not have associated TTL/.test(text)) return undefined;
  const reason = `${status} ${text.slice(0, 200).trim()}`;
  if (status === 401 || /ACL not found/.test(text)) return ["login", reason];
  if (status === 403) return ["denied", reason];
  if (status === 429) return ["unreachable", reason];
  return [status >= 500 && !/No path to datacenter/.test(text) ? "unknown" : "refused", reason];
}

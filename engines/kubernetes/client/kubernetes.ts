/**
 * A small client for the API of Kubernetes: {@link https://kubernetes.io/docs/reference/using-api/api-concepts/}.
 *
 * @module
 */

import {
  type AddressFormat,
  hostAndPort,
  parseAddress,
  TEXT_VALUE,
} from "../../../runtime/base/system/server_address.ts";
import {
  type EngineError,
  type EngineFailure,
  failureOf,
} from "../../../runtime/base/system/server_errors.ts";
import { readNamedFile } from "../../../runtime/base/system/secret_files.ts";
import { HttpCluster, type HttpResponse, type ResponseFailure } from "../../shared/http.ts";
import { loadRotating, reloadingFetch, rotatingCertificates } from "../../shared/rotation.ts";
import { errorReason } from "../../../runtime/base/model/errors.ts";
import { abortAfter, type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import { fetchOf } from "../../../runtime/base/http/fetch.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { StartError } from "../../../runtime/base/system/start_error.ts";

/** The directory in which a pod has the files of its service account. */
const SERVICE_ACCOUNT_DIR = "/var/run/secrets/kubernetes.io/serviceaccount";
/** How long the server keeps a watch open, in ms. If a watch stays open much longer, its server has stopped responding. */
const WATCH_DURATION = 20_000;
/** The minimum time between the starts of two watches, in ms, in case a proxy ends each watch at once. */
const MIN_WATCH_INTERVAL = 250;
/** The time between two list requests, for an account that may not watch, in ms. */
const LIST_POLL_INTERVAL = 1_000;
/** The HTTP status of a watch whose resource version is too old. */
const STATUS_GONE = 410;

const ADDRESS_FORMAT: AddressFormat = {
  engine: "Kubernetes",
  usage: "empty in a pod, or https://host:port/NAMESPACE?token_file=FILE&ca_file=FILE",
  port: 443,
  schemes: { http: { secure: false, port: 80 }, https: { secure: true } },
  urls: true,
  path: /^[a-z\d]([a-z\d-]*[a-z\d])?$/,
};

/** Options of {@link KubernetesClient.open}. */
export interface KubernetesOptions {
  /**
   * The address of the API server: `https://host:port/NAMESPACE?token_file=FILE&ca_file=FILE`. If it names no server,
   * as in `/NAMESPACE`, the client uses the pod's own cluster and service account.
   *
   * @default {the pod's own cluster and namespace}
   */
  readonly address?: string | undefined;
  /** Further query options that the address may have, each with a pattern for its valid values. @default {none} */
  readonly options?: Readonly<Record<string, RegExp>>;
  /** Whether a watch keeps the process alive. @default {() => true} */
  readonly stays?: (() => boolean) | undefined;
  /** Gives access to the clock, the environment variables and the files. */
  readonly system: Pick<System, "clock" | "platform">;
}

/** The fields that every Kubernetes object has. */
export interface KubernetesObject {
  /** The object's name, labels and other metadata. */
  readonly metadata: {
    readonly name: string;
    readonly resourceVersion: string;
    readonly deletionTimestamp?: string;
    readonly labels?: Readonly<Record<string, string>>;
    readonly annotations?: Readonly<Record<string, string>>;
  };
}

/** Selects objects of one kind in the client's namespace. */
export interface ObjectSelection {
  /** The kind of the objects. */
  readonly resource: "pods" | "services" | "endpointslices";
  /** A `labelSelector` or a `fieldSelector`. */
  readonly query: Readonly<Record<string, string>>;
}

/** The current state of the objects that a watch follows. */
export interface WatchedObjects<T> {
  /** All selected objects. An unchanged object is the same instance as in the previous result. */
  readonly objects: readonly T[];
  /**
   * How many times the watch had to start over with a new list, because the server no longer had the changes that it
   * needed.
   */
  readonly gaps: number;
}

type WatchEvent<T> =
  | { readonly type: "ADDED" | "MODIFIED" | "DELETED" | "BOOKMARK"; readonly object: T }
  | { readonly type: "ERROR"; readonly object: { readonly code: number; readonly message: string } };

interface ClientConfig {
  readonly cluster: HttpCluster;
  readonly namespace: string;
  readonly options: ReadonlyMap<string, string>;
  readonly token: () => Promise<string | undefined>;
  readonly stays: () => boolean;
  readonly backgroundFetch: typeof globalThis.fetch | undefined;
  readonly clock: Clock;
}

/** Sends requests about one Kubernetes namespace to the API server. Methods reject with an `EngineError`. */
export class KubernetesClient {
  /** The server and the namespace, for error and log messages. */
  readonly address: string;
  /** The query options of the address. */
  readonly options: ReadonlyMap<string, string>;
  readonly #config: ClientConfig;

  private constructor(config: ClientConfig) {
    this.address = `${config.cluster.servers}/${config.namespace}`;
    this.options = config.options;
    this.#config = config;
  }

  /**
   * Creates a client from the address and the files of the service account.
   *
   * @throws {TypeError} If the address is invalid.
   * @throws {StartError} If the address names no server and the process is not in a pod, or if a file cannot be read.
   */
  static async open(
    { address = "", options, stays = () => true, system }: KubernetesOptions,
  ): Promise<KubernetesClient> {
    const { platform, clock } = system;
    const isOwnCluster = /^(?:[/?]|$)/.test(address);
    const scheme = /^\w+:\/\//.test(address) ? "" : "https://";
    const parsedAddress = parseAddress(scheme + (isOwnCluster ? ownClusterServer(platform) : "") + address, {
      ...ADDRESS_FORMAT,
      options: { token_file: TEXT_VALUE, ca_file: TEXT_VALUE, ...options },
    });
    if (parsedAddress.user + parsedAddress.password !== "") {
      throw new TypeError("Kubernetes takes no user or password: name a token with ?token_file=FILE");
    }
    // Use the files of the pod's service account only for the pod's own cluster, so that its token is never sent to
    // another server.
    const readAccountFile = async (option: string, accountFile: string): Promise<string | undefined> => {
      const configuredFile = parsedAddress.options.get(option);
      if (configuredFile === undefined && !isOwnCluster) return undefined;
      const settingDescription = configuredFile === undefined
        ? `the pod's service account (${accountFile})`
        : `?${option}=`;
      return (await readNamedFile(configuredFile ?? `${SERVICE_ACCOUNT_DIR}/${accountFile}`, {
        setting: settingDescription,
        platform,
      })).trim();
    };
    // Read the token for each request, because Kubernetes replaces it before it expires.
    const { reload: token } = await loadRotating(() => readAccountFile("token_file", "token"));
    const certificateFiles = await rotatingCertificates(
      async (part) => part === "ca" ? await readAccountFile("ca_file", "ca.crt") : undefined,
      { platform },
    );
    const createFetch = (adapter: Parameters<typeof fetchOf>[0]): typeof globalThis.fetch =>
      reloadingFetch(fetchOf(adapter, certificateFiles.current), { files: certificateFiles, clock });
    const fetch = createFetch(platform);
    const fetchWith = platform.backgroundFetchWith?.bind(platform);
    return new KubernetesClient({
      cluster: new HttpCluster({
        engine: "Kubernetes",
        servers: parsedAddress.servers,
        ping: "/livez",
        judge: classifyFailure,
        fetch,
        clock,
      }),
      namespace: parsedAddress.path || (await readAccountFile("namespace", "namespace") ?? "default"),
      options: parsedAddress.options,
      token,
      stays,
      backgroundFetch: fetchWith && createFetch({ fetchWith }),
      clock,
    });
  }

  /** Lists objects. The returned `version` is the resource version from which a watch can continue. */
  async list<T extends KubernetesObject>(
    selection: ObjectSelection,
    signal?: AbortSignal,
  ): Promise<{ readonly objects: readonly T[]; readonly version: string }> {
    const { cluster } = this.#config;
    const response = await cluster.read({
      path: this.#pathOf(selection),
      headers: await this.#headers(),
      signal,
    });
    const objectList = cluster.json<KubernetesObject & { readonly items?: readonly T[] } | null>(response);
    if (!Array.isArray(objectList?.items)) {
      throw this.error("refused", "the response is no list. Is it Kubernetes?");
    }
    return { objects: objectList.items, version: objectList.metadata.resourceVersion };
  }

  /**
   * Yields all selected objects, and yields them again after each change. If the account may list but not watch, this
   * polls once a second.
   */
  async *watch<T extends KubernetesObject>(
    selection: ObjectSelection,
    signal: AbortSignal,
  ): AsyncGenerator<WatchedObjects<T>, never> {
    const { clock, stays } = this.#config;
    const sleepFor = (ms: number): Promise<void> =>
      sleep(clock, Math.max(0, ms), { signal, background: !stays() });
    let mayWatch = true;
    for (let gapCount = 0;;) {
      const objectList = await this.list<T>(selection, signal);
      yield { objects: objectList.objects, gaps: gapCount };
      if (!mayWatch) {
        await sleepFor(LIST_POLL_INTERVAL);
        continue;
      }
      const objectsByName = new Map(objectList.objects.map((object) => [object.metadata.name, object]));
      try {
        for (let version: string | undefined = objectList.version; version !== undefined;) {
          const startedAt = clock.now();
          version = yield* this.#watchOnce<T>(selection, {
            objects: objectsByName,
            gaps: gapCount,
            version,
            signal,
          });
          await sleepFor(startedAt + MIN_WATCH_INTERVAL - clock.now());
        }
        gapCount++;
      } catch (error) {
        if (failureOf(error) !== "denied") throw error;
        mayWatch = false;
      }
    }
  }

  /** Changes a pod by a JSON merge patch, in which `null` removes a key. */
  async patchPod(name: string, patch: unknown): Promise<void> {
    const { cluster, namespace } = this.#config;
    await cluster.write({
      method: "PATCH",
      path: `/api/v1/namespaces/${namespace}/pods/${encodeURIComponent(name)}`,
      headers: { ...await this.#headers(), "content-type": "application/merge-patch+json" },
      body: patch,
    });
  }

  /** Returns an error that names the server. */
  error(failure: EngineFailure, reason: string): EngineError {
    return this.#config.cluster.error(failure, reason);
  }

  /**
   * Runs one watch request, and applies its changes to `objects`. Returns the resource version at which the request
   * ended, or `undefined` if the version is too old to continue from.
   */
  async *#watchOnce<T extends KubernetesObject>(
    selection: ObjectSelection,
    { objects, gaps: gapCount, version, signal }: {
      readonly objects: Map<string, T>;
      readonly gaps: number;
      version: string;
      readonly signal: AbortSignal;
    },
  ): AsyncGenerator<WatchedObjects<T>, string | undefined> {
    const { cluster, clock, stays, backgroundFetch } = this.#config;
    const path = this.#pathOf(selection, {
      watch: "true",
      allowWatchBookmarks: "true",
      resourceVersion: version,
      timeoutSeconds: String(WATCH_DURATION / 1_000),
    });
    using timeout = abortAfter(clock, WATCH_DURATION * 1.25);
    try {
      const request = {
        path,
        fetch: stays() ? undefined : backgroundFetch,
        headers: await this.#headers(),
        signal: AbortSignal.any([signal, timeout.signal]),
      };
      for await (const { type, object } of cluster.lines<WatchEvent<T>>(request)) {
        if (type === "ERROR" && object.code === STATUS_GONE) return undefined;
        if (type === "ERROR") throw this.error(...failureOfStatus(object.code, object.message));
        version = object.metadata.resourceVersion;
        if (type === "BOOKMARK") continue;
        if (type === "DELETED") objects.delete(object.metadata.name);
        else objects.set(object.metadata.name, object);
        yield { objects: [...objects.values()], gaps: gapCount };
      }
    } catch (error) {
      if (errorReason(error) === "version_too_old") return undefined;
      // Do not throw if the watch has only timed out: the next request finds out whether the server is gone.
      if (!timeout.signal.aborted) throw error;
    }
    return version;
  }

  #pathOf({ resource, query }: ObjectSelection, extraQuery: Readonly<Record<string, string>> = {}): string {
    const apiGroupPath = resource === "endpointslices" ? "apis/discovery.k8s.io/v1" : "api/v1";
    return `/${apiGroupPath}/namespaces/${this.#config.namespace}/${resource}?${new URLSearchParams({
      ...query,
      ...extraQuery,
    })}`;
  }

  async #headers(): Promise<Record<string, string>> {
    const token = await this.#config.token();
    return token ? { authorization: `Bearer ${token}` } : {};
  }
}

function ownClusterServer(platform: System["platform"]): string {
  const host = platform.env("KUBERNETES_SERVICE_HOST");
  if (host) return hostAndPort({ host, port: Number(platform.env("KUBERNETES_SERVICE_PORT") || 443) });
  throw new StartError(
    "This process runs in no pod: KUBERNETES_SERVICE_HOST is not set. Outside of a cluster, run kubectl proxy, " +
      "and set --registry_address http://127.0.0.1:8001/NAMESPACE",
  );
}

function classifyFailure({ status, text }: HttpResponse): ResponseFailure | undefined {
  if (status === 200) return undefined;
  return [
    ...failureOfStatus(status, errorMessageIn(text)),
    status === STATUS_GONE ? "version_too_old" : undefined,
  ];
}

function errorMessageIn(body: string): string {
  try {
    return String(JSON.parse(body).message);
  } catch {
    return body.trim();
  }
}

function failureOfStatus(status: number, message: string): [EngineFailure, string] {
  const reason = `${status} ${message.slice(0, 400)}`;
  if (status === 401) return ["login", `${reason}: the token is missing, wrong or expired`];
  if (status === 403) return ["denied", reason];
  if (status === 429) return ["unreachable", reason];
  return [status >= 500 ? "unknown" : "refused", reason];
}

/**
 * A small client for the API of Kubernetes: {@link https://kubernetes.io/docs/reference/using-api/api-concepts/}.
 *
 * @module
 */

import {
  type AddressForm,
  hostAndPort,
  parseAddress,
  TEXT,
} from "../../../runtime/engine_support/address.ts";
import { type EngineError, type Failure, failureOf } from "../../../runtime/engine_support/errors.ts";
import { readNamedFile } from "../../../runtime/engine_support/files.ts";
import { HttpCluster, type HttpResponse, type Judgement } from "../../../runtime/engine_support/http.ts";
import { reloadingFetch, rotating, rotatingCertificates } from "../../../runtime/engine_support/rotation.ts";
import { errorReason } from "../../../runtime/model/errors.ts";
import type { Clock } from "../../../runtime/system/clock.ts";
import { sleep } from "../../../runtime/system/clock.ts";
import { fetchOf } from "../../../runtime/system/fetch.ts";
import type { System } from "../../../runtime/system/platform.ts";
import { StartError } from "../../../runtime/system/start_error.ts";

/** Where a pod has the files of its service account. */
const ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount";
/** How long the server keeps a watch open, in ms. One that stays open much longer has a silent server. */
const WATCH = 20_000;
/** Shortest time between the beginnings of two watches, in ms, in case a proxy ends each at once. */
const REWATCH = 250;
/** Time between two lists for an account that may not watch, in ms. */
const RELIST = 1_000;
/** The status of a watch whose version is too old. */
const GONE = 410;

const FORM: AddressForm = {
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
   * `https://host:port/NAMESPACE?token_file=FILE&ca_file=FILE`. Without a server, as in `/NAMESPACE`, it is the pod's own
   * cluster and service account.
   *
   * @default {the pod's own cluster and namespace}
   */
  readonly address?: string | undefined;
  /** More options that the address may have, with their values. @default {none} */
  readonly options?: Readonly<Record<string, RegExp>>;
  /** Whether a watch keeps the process alive. @default {() => true} */
  readonly stays?: (() => boolean) | undefined;
  /** Clock, variables and files. */
  readonly system: Pick<System, "clock" | "platform">;
}

/** What every object has. */
export interface KubernetesObject {
  /** Its name, labels and so on. */
  readonly metadata: {
    readonly name: string;
    readonly resourceVersion: string;
    readonly deletionTimestamp?: string;
    readonly labels?: Readonly<Record<string, string>>;
    readonly annotations?: Readonly<Record<string, string>>;
  };
}

/** Some objects of the client's namespace. */
export interface Selection {
  /** Their kind. */
  readonly resource: "pods" | "services" | "endpointslices";
  /** A `labelSelector` or a `fieldSelector`. */
  readonly query: Readonly<Record<string, string>>;
}

/** The objects of a watch. */
export interface WatchedObjects<T> {
  /** All objects. Those that have not changed are the same as before. */
  readonly objects: readonly T[];
  /** How often the server no longer had the changes since the watch began. */
  readonly gaps: number;
}

type Line<T> =
  | { readonly type: "ADDED" | "MODIFIED" | "DELETED" | "BOOKMARK"; readonly object: T }
  | { readonly type: "ERROR"; readonly object: { readonly code: number; readonly message: string } };

interface Setup {
  readonly cluster: HttpCluster;
  readonly namespace: string;
  readonly options: ReadonlyMap<string, string>;
  readonly token: () => Promise<string | undefined>;
  readonly stays: () => boolean;
  readonly backgroundFetch: typeof globalThis.fetch | undefined;
  readonly clock: Clock;
}

/** Asks the API server about one of its namespaces. Methods reject with an `EngineError`. */
export class KubernetesClient {
  /** The server and the namespace, for messages. */
  readonly address: string;
  /** The options of the address. */
  readonly options: ReadonlyMap<string, string>;
  readonly #setup: Setup;

  private constructor(setup: Setup) {
    this.address = `${setup.cluster.servers}/${setup.namespace}`;
    this.options = setup.options;
    this.#setup = setup;
  }

  /**
   * Reads the address, and the files of the account.
   *
   * @throws {TypeError} If the address is invalid.
   * @throws {StartError} If it names no server outside of a pod, or a file cannot be read.
   */
  static async open(
    { address = "", options, stays = () => true, system }: KubernetesOptions,
  ): Promise<KubernetesClient> {
    const { platform, clock } = system;
    const isOwn = /^(?:[/?]|$)/.test(address);
    const scheme = /^\w+:\/\//.test(address) ? "" : "https://";
    const parsed = parseAddress(scheme + (isOwn ? ownServer(platform) : "") + address, {
      ...FORM,
      options: { token_file: TEXT, ca_file: TEXT, ...options },
    });
    if (parsed.user + parsed.password !== "") {
      throw new TypeError("Kubernetes takes no user or password: name a token with ?token_file=FILE");
    }
    // The pod's token goes to no other server than its own.
    const read = async (option: string, own: string): Promise<string | undefined> => {
      const named = parsed.options.get(option);
      if (named === undefined && !isOwn) return undefined;
      const setting = named === undefined ? `the pod's service account (${own})` : `?${option}=`;
      return (await readNamedFile(named ?? `${ACCOUNT}/${own}`, { setting, platform })).trim();
    };
    // A token is replaced before it expires, so each request reads it.
    const { reload: token } = await rotating(() => read("token_file", "token"));
    const files = await rotatingCertificates(
      async (part) => part === "ca" ? await read("ca_file", "ca.crt") : undefined,
      { platform },
    );
    const fetchBy = (adapter: Parameters<typeof fetchOf>[0]): typeof globalThis.fetch =>
      reloadingFetch(fetchOf(adapter, files.current), { files, clock });
    const fetch = fetchBy(platform);
    const fetchWith = platform.backgroundFetchWith?.bind(platform);
    return new KubernetesClient({
      cluster: new HttpCluster({
        engine: "Kubernetes",
        servers: parsed.servers,
        ping: "/livez",
        judge,
        fetch,
        clock,
      }),
      namespace: parsed.path || (await read("namespace", "namespace") ?? "default"),
      options: parsed.options,
      token,
      stays,
      backgroundFetch: fetchWith && fetchBy({ fetchWith }),
      clock,
    });
  }

  /** Lists objects. `version` is where a watch continues. */
  async list<T extends KubernetesObject>(
    selection: Selection,
    signal?: AbortSignal,
  ): Promise<{ readonly objects: readonly T[]; readonly version: string }> {
    const { cluster } = this.#setup;
    const response = await cluster.read({
      path: this.#pathOf(selection),
      headers: await this.#headers(),
      signal,
    });
    const list = cluster.json<KubernetesObject & { readonly items?: readonly T[] } | null>(response);
    if (!Array.isArray(list?.items)) {
      throw this.error("refused", "the response is no list. Is it Kubernetes?");
    }
    return { objects: list.items, version: list.metadata.resourceVersion };
  }

  /** Yields all objects, and again after each change. For an account that may only list, it lists once a second. */
  async *watch<T extends KubernetesObject>(
    selection: Selection,
    signal: AbortSignal,
  ): AsyncGenerator<WatchedObjects<T>, never> {
    const { clock, stays } = this.#setup;
    const pause = (ms: number): Promise<void> =>
      sleep(clock, Math.max(0, ms), { signal, background: !stays() });
    let mayWatch = true;
    for (let gaps = 0;;) {
      const list = await this.list<T>(selection, signal);
      yield { objects: list.objects, gaps };
      if (!mayWatch) {
        await pause(RELIST);
        continue;
      }
      const objects = new Map(list.objects.map((object) => [object.metadata.name, object]));
      try {
        for (let version: string | undefined = list.version; version !== undefined;) {
          const began = clock.now();
          version = yield* this.#changes<T>(selection, { objects, gaps, version, signal });
          await pause(began + REWATCH - clock.now());
        }
        gaps++;
      } catch (error) {
        if (failureOf(error) !== "denied") throw error;
        mayWatch = false;
      }
    }
  }

  /** Changes a pod by a JSON merge patch, in which `null` removes a key. */
  async patchPod(name: string, patch: unknown): Promise<void> {
    const { cluster, namespace } = this.#setup;
    await cluster.write({
      method: "PATCH",
      path: `/api/v1/namespaces/${namespace}/pods/${encodeURIComponent(name)}`,
      headers: { ...await this.#headers(), "content-type": "application/merge-patch+json" },
      body: patch,
    });
  }

  /** Returns an error that names the server. */
  error(failure: Failure, reason: string): EngineError {
    return this.#setup.cluster.error(failure, reason);
  }

  /** Applies the changes of one request to `objects`. Returns the version at its end, or `undefined` if that is too old. */
  async *#changes<T extends KubernetesObject>(
    selection: Selection,
    { objects, gaps, version, signal }: {
      readonly objects: Map<string, T>;
      readonly gaps: number;
      version: string;
      readonly signal: AbortSignal;
    },
  ): AsyncGenerator<WatchedObjects<T>, string | undefined> {
    const { cluster, clock, stays, backgroundFetch } = this.#setup;
    const path = this.#pathOf(selection, {
      watch: "true",
      allowWatchBookmarks: "true",
      resourceVersion: version,
      timeoutSeconds: String(WATCH / 1_000),
    });
    const silent = new AbortController();
    const timer = clock.after(WATCH * 1.25, () => silent.abort());
    try {
      const request = {
        path,
        fetch: stays() ? undefined : backgroundFetch,
        headers: await this.#headers(),
        signal: AbortSignal.any([signal, silent.signal]),
      };
      for await (const { type, object } of cluster.lines<Line<T>>(request)) {
        if (type === "ERROR" && object.code === GONE) return undefined;
        if (type === "ERROR") throw this.error(...failureOfStatus(object.code, object.message));
        version = object.metadata.resourceVersion;
        if (type === "BOOKMARK") continue;
        if (type === "DELETED") objects.delete(object.metadata.name);
        else objects.set(object.metadata.name, object);
        yield { objects: [...objects.values()], gaps };
      }
    } catch (error) {
      if (errorReason(error) === "version_too_old") return undefined;
      // The next request finds out whether the server is gone.
      if (!silent.signal.aborted) throw error;
    } finally {
      timer.cancel();
    }
    return version;
  }

  #pathOf({ resource, query }: Selection, more: Readonly<Record<string, string>> = {}): string {
    const group = resource === "endpointslices" ? "apis/discovery.k8s.io/v1" : "api/v1";
    return `/${group}/namespaces/${this.#setup.namespace}/${resource}?${new URLSearchParams({
      ...query,
      ...more,
    })}`;
  }

  async #headers(): Promise<Record<string, string>> {
    const token = await this.#setup.token();
    return token ? { authorization: `Bearer ${token}` } : {};
  }
}

function ownServer(platform: System["platform"]): string {
  const host = platform.env("KUBERNETES_SERVICE_HOST");
  if (host) return hostAndPort({ host, port: Number(platform.env("KUBERNETES_SERVICE_PORT") || 443) });
  throw new StartError(
    "This process runs in no pod: KUBERNETES_SERVICE_HOST is not set. Outside of a cluster, run kubectl proxy, " +
      "and set --registry_address http://127.0.0.1:8001/NAMESPACE",
  );
}

function judge({ status, text }: HttpResponse): Judgement | undefined {
  if (status === 200) return undefined;
  return [...failureOfStatus(status, messageIn(text)), status === GONE ? "version_too_old" : undefined];
}

function messageIn(body: string): string {
  try {
    return String(JSON.parse(body).message);
  } catch {
    return body.trim();
  }
}

function failureOfStatus(status: number, message: string): [Failure, string] {
  const reason = `${status} ${message.slice(0, 400)}`;
  if (status === 401) return ["login", `${reason}: the token is missing, wrong or expired`];
  if (status === 403) return ["denied", reason];
  if (status === 429) return ["unreachable", reason];
  return [status >= 500 ? "unknown" : "refused", reason];
}

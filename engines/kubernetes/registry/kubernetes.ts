/**
 * The `kubernetes` registry. A process registers in its own pod, in Go Micro's format, and ordinary Services are read
 * from their EndpointSlices.
 *
 * @module
 */

import { failureOf } from "../../../runtime/engine_support/errors.ts";
import { SharedWatch } from "../../../runtime/engine_support/shared_watch.ts";
import { hasProtocol } from "../../../runtime/model/record/foreign_nodes.ts";
import type { ServiceRecord } from "../../../runtime/model/record/record.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import {
  createFollowedRegistry,
  type FollowedBackend,
  type Follower,
  type RecordWriter,
} from "../../../runtime/registry/followed.ts";
import { FOREIGN_OPTIONS } from "../../../runtime/registry/foreign.ts";
import { parseStored } from "../../../runtime/registry/registration.ts";
import type { Registry } from "../../../runtime/registry/registry.ts";
import { Skipped } from "../../../runtime/registry/skipped.ts";
import { type Logger, SILENT } from "../../../runtime/system/log.ts";
import type { System } from "../../../runtime/system/platform.ts";
import { warnOfNames } from "../../../runtime/util/unknown_options.ts";
import {
  KubernetesClient,
  type KubernetesObject,
  type Selection,
  type WatchedObjects,
} from "../client/kubernetes.ts";
import { isServing, Keys, type Pod } from "./format.ts";
import { OwnPod } from "./own_pod.ts";
import { ALL_SERVICES, ALL_SLICES, type ServiceObjects, ServiceReader, slicesOf } from "./services.ts";

const OPTIONS = {
  ...FOREIGN_OPTIONS,
  mode: /^(pods|services)$/,
  pod: /^[a-z\d][a-z\d.-]*$/,
  port: /^[a-z\d-]+(,[a-z\d-]+)*$/,
};
/** For how many services without nodes the reason is remembered. */
const REMEMBERED = 1_000;

/** Options of {@link createKubernetesRegistry}. */
export interface KubernetesRegistryOptions {
  /**
   * `https://host:port/NAMESPACE?OPTIONS`; in a pod, each part may be left out. The options are `mode`, `pod`, `protocol`,
   * `port`, `secure`, `servername`, `token_file` and `ca_file`.
   *
   * @default {the cluster, namespace and service account of the pod}
   */
  readonly address?: string | undefined;
  /** The namespace of muon. It has labels of its own within the namespace of Kubernetes. @default {none} */
  readonly namespace?: string | undefined;
  /** Clock, variables and files. */
  readonly system: Pick<System, "clock" | "platform">;
  /**
   * Whether this process runs until it is stopped. If not, its watches do not keep it from ending.
   *
   * @default {() => true}
   */
  readonly stays?: () => boolean;
  /** Logs invalid records, and when the server cannot be reached. @default {SILENT} */
  readonly log?: Logger;
}

/**
 * Creates a registry in Kubernetes. A node counts while its pod is ready and is not being deleted.
 *
 * @throws {TypeError} If the address is invalid.
 * @throws {StartError} If it names no server outside of a pod, or the files of the account cannot be read.
 *
 * @example
 * ```ts
 * const registry = await createKubernetesRegistry({ address: "?mode=services", system });
 * ```
 */
export async function createKubernetesRegistry(options: KubernetesRegistryOptions): Promise<Registry> {
  warnOfNames(options, {
    names: ["address", "namespace", "system", "stays", "log"],
    of: "createKubernetesRegistry",
    takesMore: true,
  });
  const { address, namespace, system, stays, log } = options;
  const client = await KubernetesClient.open({ address, system, stays, options: OPTIONS });
  return createFollowedRegistry(new KubernetesBackend(client, options), {
    namespace,
    clock: system.clock,
    stays: system.platform.backgroundFetchWith === undefined ? stays : undefined,
    // Only pods take a connection for each service.
    ...(client.options.get("mode") === "services" ? { maxFollowed: Infinity } : {}),
    log,
  });
}

/** The objects of a lookup, by kind. */
interface Objects extends ServiceObjects {
  readonly pods?: readonly Pod[] | undefined;
}

type Resource = Selection["resource"];
type Watched = WatchedObjects<KubernetesObject>;

class KubernetesBackend implements FollowedBackend {
  readonly name = "kubernetes";
  readonly address: string;
  readonly writer: RecordWriter | string;
  readonly #client: KubernetesClient;
  readonly #keys: Keys;
  readonly #log: Logger;
  readonly #skipped: Skipped;
  readonly #readsPods: boolean;
  readonly #reader: ServiceReader;
  readonly #slices: SharedWatch<Watched>;
  readonly #services: SharedWatch<Watched>;
  readonly #parsed = new WeakMap<Pod, readonly ServiceRecord[]>();
  readonly #whyMissing = new Map<string, string | undefined>();
  #readsServices = true;
  #hasWarned = false;

  constructor(
    client: KubernetesClient,
    { namespace, system: { platform }, log = SILENT }: KubernetesRegistryOptions,
  ) {
    this.address = client.address;
    this.#client = client;
    this.#keys = new Keys(namespace);
    this.#log = log;
    this.#skipped = new Skipped(this.name, log);
    this.#readsPods = client.options.get("mode") !== "services";
    this.#reader = new ServiceReader({ namespace, options: client.options, log });
    this.#slices = shareWatch(client, ALL_SLICES);
    this.#services = shareWatch(client, ALL_SERVICES);
    const name = client.options.get("pod") ?? (platform.env("POD_NAME") || platform.hostname);
    this.writer = this.#readsPods
      ? new OwnPod({ client, name, keys: this.#keys, read: (service) => this.read(service), log })
      : "with ?mode=services, the nodes are the ready pods of each Service";
  }

  async read(service: string | undefined, signal?: AbortSignal): Promise<readonly ServiceRecord[]> {
    const list = (
      resource: Resource,
      selections: readonly Selection[],
    ): Promise<KubernetesObject[] | undefined> =>
      Promise.all(selections.map((selection) => this.#client.list(selection, signal))).then(
        (lists) => lists.flatMap(({ objects }) => objects),
        (error) => this.#goWithout(resource, error),
      );
    const [pods, endpointslices, services] = await Promise.all([
      this.#readsPods ? list("pods", [this.#keys.pods(service)]) : undefined,
      list("endpointslices", slicesOf(service)),
      this.#readsServices ? list("services", [ALL_SERVICES]) : undefined,
    ]);
    return this.#recordsOf(service, { pods, endpointslices, services });
  }

  async follow(service: string | undefined, { signal, report }: Follower): Promise<void> {
    const watches = new Map<Resource, AsyncIterable<Watched>>([[
      "endpointslices",
      this.#slices.values(signal),
    ]]);
    if (this.#readsServices) watches.set("services", this.#services.values(signal));
    if (this.#readsPods) watches.set("pods", this.#client.watch(this.#keys.pods(service), signal));
    const found = new Map<Resource, readonly KubernetesObject[] | undefined>();
    const changed = (anew: boolean): void => {
      if (found.size === watches.size) report(this.#recordsOf(service, Object.fromEntries(found)), { anew });
    };
    await Promise.all([...watches].map(async ([resource, watch]) => {
      let gapsBefore = Infinity;
      try {
        for await (const { objects, gaps } of watch) {
          found.set(resource, objects);
          changed(gaps > gapsBefore);
          gapsBefore = gaps;
        }
      } catch (error) {
        found.set(resource, this.#goWithout(resource, error));
        changed(false);
      }
    }));
  }

  whyMissing(service: string): string | undefined {
    return this.#whyMissing.get(service);
  }

  /** No Role needs to allow Services, and a Role that was written for Go Micro allows only pods. Other errors are thrown. */
  #goWithout(resource: Resource, error: unknown): undefined {
    const required = this.#readsPods ? "pods" : "endpointslices";
    if (resource === required || failureOf(error) !== "denied") throw error;
    if (resource === "services") this.#readsServices = false;
    else if (!this.#hasWarned) {
      this.#hasWarned = true;
      this.#log.warn("Services cannot be read: only the pods that register are found", {
        registry: this.name,
        error,
      });
    }
  }

  #recordsOf(service: string | undefined, objects: Objects): ServiceRecord[] {
    const { pods = [] } = objects;
    const registered = pods.flatMap((pod) => this.#parsePod(pod).map((record) => ({ pod, record })))
      .filter(({ record }) => service === undefined || record.name === service);
    const records = merge(registered, this.#reader.recordsOf(service, objects));
    if (service === undefined) return records;
    if (this.#whyMissing.size === REMEMBERED) this.#whyMissing.clear();
    if (records.length > 0) this.#whyMissing.delete(service);
    else if (registered.length > 0) {
      this.#whyMissing.set(service, "No pod that registers the service is ready");
    } else this.#whyMissing.set(service, this.#reader.whyMissing(service, objects));
    return records;
  }

  #parsePod(pod: Pod): readonly ServiceRecord[] {
    const records = this.#parsed.get(pod) ??
      Object.entries(pod.metadata.annotations ?? {}).flatMap(([key, json]) => {
        try {
          return key.startsWith(this.#keys.records) ? [parseStored(json)] : [];
        } catch (error) {
          return this.#skipped.note(`pod ${pod.metadata.name}, annotation ${key}`, error);
        }
      });
    this.#parsed.set(pod, records);
    return records;
  }
}

function shareWatch(client: KubernetesClient, selection: Selection): SharedWatch<Watched> {
  return new SharedWatch(async (report, signal) => {
    for await (const watched of client.watch(selection, signal)) report(watched);
  });
}

/** Returns the records of the pods that serve, and those of the other pods behind a Service, as in a rolling update. */
function merge(
  registered: readonly { readonly pod: Pod; readonly record: ServiceRecord }[],
  behindServices: readonly ServiceRecord[],
): ServiceRecord[] {
  const byService = Map.groupBy(registered, ({ record }) => record.name);
  const others = behindServices.flatMap((other) => {
    const peers = byService.get(other.name);
    if (peers === undefined) return [other];
    const { id } = other.nodes[0]!;
    if (!hasProtocol(other) || peers.some(({ pod }) => pod.metadata.name === id)) return [];
    // Callers prefer the nodes that list a method. Without a list, the first pod that registers would get all calls.
    return [{ ...other, endpoints: peers.find(({ pod }) => isServing(pod))?.record.endpoints ?? [] }];
  });
  return [...others, ...registered.filter(({ pod }) => isServing(pod)).map(({ record }) => record)];
}

/** The plugin for `--registry kubernetes`. */
export default definePlugin({
  kind: "registry",
  name: "kubernetes",
  namespaces: true,
  create: ({ address, namespace, system, log, advertised }) =>
    createKubernetesRegistry({
      address,
      namespace,
      system,
      log,
      stays: () => advertised.address() !== undefined,
    }),
}) as Plugin<"registry", Record<never, never>>;

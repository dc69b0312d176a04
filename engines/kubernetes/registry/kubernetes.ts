/**
 * The `kubernetes` registry. A process registers its services in the metadata of its own pod, in Go Micro's format.
 * Ordinary Kubernetes Services are read from their EndpointSlices.
 *
 * @module
 */

import { failureOf } from "../../../runtime/base/system/server_errors.ts";
import { SharedWatch } from "../../shared/shared_watch.ts";
import { hasProtocol } from "../../../runtime/base/model/record/foreign_nodes.ts";
import type { ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import {
  createFollowedRegistry,
  type FollowedBackend,
  type Follower,
  FOREIGN_OPTIONS,
  parseStored,
  type RecordWriter,
  SkippedRecordLog,
} from "../../../runtime/registry/driver.ts";
import type { Registry } from "../../../runtime/registry/registry.ts";
import { type Logger, SILENT } from "../../../runtime/base/log/log.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { checkOptionNames } from "../../../runtime/base/util/unknown_options.ts";
import {
  KubernetesClient,
  type KubernetesObject,
  type ObjectSelection,
  type WatchedObjects,
} from "../client/kubernetes.ts";
import { isServing, type Pod, PodMetadataKeys } from "./format.ts";
import { OwnPod } from "./own_pod.ts";
import {
  ALL_SERVICES,
  ALL_SLICES,
  type ServiceObjects,
  ServiceReader,
  sliceSelectionsOf,
} from "./services.ts";

const ADDRESS_OPTIONS = {
  ...FOREIGN_OPTIONS,
  mode: /^(pods|services)$/,
  pod: /^[a-z\d][a-z\d.-]*$/,
  port: /^[a-z\d-]+(,[a-z\d-]+)*$/,
};
/** The maximum number of services for which the registry remembers why they have no nodes. */
const MAX_MISSING_REASONS = 1_000;

/** Options of {@link createKubernetesRegistry}. */
export interface KubernetesRegistryOptions {
  /**
   * The address: `https://host:port/NAMESPACE?OPTIONS`. In a pod, each part may be left out. The options are `mode`,
   * `pod`, `protocol`, `port`, `secure`, `servername`, `token_file` and `ca_file`.
   *
   * @default {the cluster, namespace and service account of the pod}
   */
  readonly address?: string | undefined;
  /** The muon namespace. It uses labels of its own within the Kubernetes namespace. @default {none} */
  readonly namespace?: string | undefined;
  /** Gives access to the clock, the environment variables and the files. */
  readonly system: Pick<System, "clock" | "platform">;
  /**
   * Returns whether this process runs until it is stopped. If not, the registry's watches do not keep the process from
   * exiting.
   *
   * @default {() => true}
   */
  readonly stays?: () => boolean;
  /** Receives a message when a record is invalid, or when the server cannot be reached. @default {SILENT} */
  readonly log?: Logger;
}

/**
 * Creates a registry in Kubernetes. A node is listed while its pod is ready and is not being deleted.
 *
 * @throws {TypeError} If the address is invalid.
 * @throws {StartError} If the address names no server and the process is not in a pod, or if the files of the service
 *   account cannot be read.
 *
 * @example
 * ```ts
 * const registry = await createKubernetesRegistry({ address: "?mode=services", system });
 * ```
 */
export async function createKubernetesRegistry(options: KubernetesRegistryOptions): Promise<Registry> {
  checkOptionNames(options, {
    names: ["address", "namespace", "system", "stays", "log"],
    of: "createKubernetesRegistry",
    takesMore: true,
  });
  const { address, namespace, system, stays, log } = options;
  const client = await KubernetesClient.open({ address, system, stays, options: ADDRESS_OPTIONS });
  return createFollowedRegistry(new KubernetesBackend(client, options), {
    namespace,
    clock: system.clock,
    stays: system.platform.backgroundFetchWith === undefined ? stays : undefined,
    // With `mode=services`, any number of services can be followed, because they share their watches. Watching pods
    // takes a connection for each service.
    ...(client.options.get("mode") === "services" ? { maxFollowed: Infinity } : {}),
    log,
  });
}

/** The Kubernetes objects that a lookup has read, by kind. */
interface LookupObjects extends ServiceObjects {
  readonly pods?: readonly Pod[] | undefined;
}

type ResourceKind = ObjectSelection["resource"];
type WatchState = WatchedObjects<KubernetesObject>;

class KubernetesBackend implements FollowedBackend {
  readonly name = "kubernetes";
  readonly address: string;
  readonly writer: RecordWriter | string;
  readonly #client: KubernetesClient;
  readonly #keys: PodMetadataKeys;
  readonly #log: Logger;
  readonly #skippedRecords: SkippedRecordLog;
  readonly #shouldReadPods: boolean;
  readonly #reader: ServiceReader;
  readonly #slicesWatch: SharedWatch<WatchState>;
  readonly #servicesWatch: SharedWatch<WatchState>;
  readonly #recordsByPod = new WeakMap<Pod, readonly ServiceRecord[]>();
  readonly #missingReasons = new Map<string, string | undefined>();
  #shouldReadServices = true;
  #hasWarnedOfDenial = false;

  constructor(
    client: KubernetesClient,
    { namespace, system: { platform }, log = SILENT }: KubernetesRegistryOptions,
  ) {
    this.address = client.address;
    this.#client = client;
    this.#keys = new PodMetadataKeys(namespace);
    this.#log = log;
    this.#skippedRecords = new SkippedRecordLog(this.name, log);
    this.#shouldReadPods = client.options.get("mode") !== "services";
    this.#reader = new ServiceReader({ namespace, options: client.options, log });
    this.#slicesWatch = shareWatch(client, ALL_SLICES);
    this.#servicesWatch = shareWatch(client, ALL_SERVICES);
    const podName = client.options.get("pod") ?? (platform.env("POD_NAME") || platform.hostname);
    this.writer = this.#shouldReadPods
      ? new OwnPod({ client, name: podName, keys: this.#keys, read: (service) => this.read(service), log })
      : "with ?mode=services, the nodes are the ready pods of each Service";
  }

  async read(service: string | undefined, signal?: AbortSignal): Promise<readonly ServiceRecord[]> {
    const listObjects = (
      resource: ResourceKind,
      selections: readonly ObjectSelection[],
    ): Promise<KubernetesObject[] | undefined> =>
      Promise.all(selections.map((selection) => this.#client.list(selection, signal))).then(
        (lists) => lists.flatMap(({ objects }) => objects),
        (error) => this.#ignoreIfOptional(resource, error),
      );
    const [pods, endpointslices, services] = await Promise.all([
      this.#shouldReadPods ? listObjects("pods", [this.#keys.pods(service)]) : undefined,
      listObjects("endpointslices", sliceSelectionsOf(service)),
      this.#shouldReadServices ? listObjects("services", [ALL_SERVICES]) : undefined,
    ]);
    return this.#recordsOf(service, { pods, endpointslices, services });
  }

  async follow(service: string | undefined, { signal, report }: Follower): Promise<void> {
    const watchesByResource = new Map<ResourceKind, AsyncIterable<WatchState>>([[
      "endpointslices",
      this.#slicesWatch.values(signal),
    ]]);
    if (this.#shouldReadServices) watchesByResource.set("services", this.#servicesWatch.values(signal));
    if (this.#shouldReadPods) {
      watchesByResource.set("pods", this.#client.watch(this.#keys.pods(service), signal));
    }
    const objectsByResource = new Map<ResourceKind, readonly KubernetesObject[] | undefined>();
    const reportIfComplete = (anew: boolean): void => {
      if (objectsByResource.size === watchesByResource.size) {
        report(this.#recordsOf(service, Object.fromEntries(objectsByResource)), { anew });
      }
    };
    await Promise.all([...watchesByResource].map(async ([resource, watch]) => {
      let previousGapCount = Infinity;
      try {
        for await (const { objects, gaps } of watch) {
          objectsByResource.set(resource, objects);
          reportIfComplete(gaps > previousGapCount);
          previousGapCount = gaps;
        }
      } catch (error) {
        objectsByResource.set(resource, this.#ignoreIfOptional(resource, error));
        reportIfComplete(false);
      }
    }));
  }

  whyMissing(service: string): string | undefined {
    return this.#missingReasons.get(service);
  }

  /**
   * Ignores a missing permission for an optional resource, and throws any other error. A Role never has to allow
   * Services, and a Role that was written for Go Micro allows only pods.
   */
  #ignoreIfOptional(resource: ResourceKind, error: unknown): undefined {
    const requiredResource = this.#shouldReadPods ? "pods" : "endpointslices";
    if (resource === requiredResource || failureOf(error) !== "denied") throw error;
    if (resource === "services") this.#shouldReadServices = false;
    else if (!this.#hasWarnedOfDenial) {
      this.#hasWarnedOfDenial = true;
      this.#log.warn("Services cannot be read: only the pods that register are found", {
        registry: this.name,
        error,
      });
    }
  }

  #recordsOf(service: string | undefined, objects: LookupObjects): ServiceRecord[] {
    const { pods = [] } = objects;
    const registeredRecords = pods.flatMap((pod) =>
      this.#parsePodRecords(pod).map((record) => ({ pod, record }))
    )
      .filter(({ record }) => service === undefined || record.name === service);
    const records = mergePodsAndServices(registeredRecords, this.#reader.recordsOf(service, objects));
    if (service === undefined) return records;
    if (this.#missingReasons.size === MAX_MISSING_REASONS) this.#missingReasons.clear();
    if (records.length > 0) this.#missingReasons.delete(service);
    else if (registeredRecords.length > 0) {
      this.#missingReasons.set(service, "No pod that registers the service is ready");
    } else this.#missingReasons.set(service, this.#reader.whyMissing(service, objects));
    return records;
  }

  #parsePodRecords(pod: Pod): readonly ServiceRecord[] {
    const records = this.#recordsByPod.get(pod) ??
      Object.entries(pod.metadata.annotations ?? {}).flatMap(([key, json]) => {
        try {
          return key.startsWith(this.#keys.records) ? [parseStored(json)] : [];
        } catch (error) {
          return this.#skippedRecords.logOnce(`pod ${pod.metadata.name}, annotation ${key}`, error);
        }
      });
    this.#recordsByPod.set(pod, records);
    return records;
  }
}

function shareWatch(client: KubernetesClient, selection: ObjectSelection): SharedWatch<WatchState> {
  return new SharedWatch(async (report, signal) => {
    for await (const watchState of client.watch(selection, signal)) report(watchState);
  });
}

/**
 * Returns the records of the registered pods that are ready, plus the records of the pods behind a Service that have
 * not registered. Both kinds exist during a rolling update, for example.
 */
function mergePodsAndServices(
  registered: readonly { readonly pod: Pod; readonly record: ServiceRecord }[],
  behindServices: readonly ServiceRecord[],
): ServiceRecord[] {
  const registrationsByService = Map.groupBy(registered, ({ record }) => record.name);
  const unregisteredRecords = behindServices.flatMap((serviceRecord) => {
    const serviceRegistrations = registrationsByService.get(serviceRecord.name);
    if (serviceRegistrations === undefined) return [serviceRecord];
    const { id } = serviceRecord.nodes[0]!;
    if (!hasProtocol(serviceRecord) || serviceRegistrations.some(({ pod }) => pod.metadata.name === id)) {
      return [];
    }
    // Copy the endpoints of a registered pod. Callers prefer the nodes that list a method, so otherwise the first pod
    // that registers would get all calls.
    return [{
      ...serviceRecord,
      endpoints: serviceRegistrations.find(({ pod }) => isServing(pod))?.record.endpoints ?? [],
    }];
  });
  return [
    ...unregisteredRecords,
    ...registered.filter(({ pod }) => isServing(pod)).map(({ record }) => record),
  ];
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

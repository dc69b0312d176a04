/**
 * The `kubernetes` registry. A process registers in its own pod, in Go Micro's format, and ordinary Services are read
 * from their EndpointSlices.
 *
 * @module
 */

import { failureOf } from "../../engine/errors.ts";
import { KubernetesClient, type KubernetesObject, type Selection } from "../../engine/kubernetes.ts";
import type { ServiceRecord } from "../../model/record.ts";
import { definePlugin } from "../../plugin/plugin.ts";
import { type Logger, SILENT } from "../../system/log.ts";
import type { System } from "../../system/platform.ts";
import {
  createFollowedRegistry,
  type FollowedBackend,
  type Follower,
  type RecordWriter,
} from "../followed.ts";
import { FOREIGN_OPTIONS } from "../foreign.ts";
import { parseStored } from "../registration.ts";
import type { Registry } from "../registry.ts";
import { Skipped } from "../skipped.ts";
import { type EndpointSlice, isServing, Keys, type Pod, recordsOfSlice } from "./format.ts";
import { OwnPod } from "./own_pod.ts";

const OPTIONS = { ...FOREIGN_OPTIONS, mode: /^(pods|services)$/, pod: /^[a-z\d][a-z\d.-]*$/ };

/** Options of {@link createKubernetesRegistry}. */
export interface KubernetesRegistryOptions {
  /**
   * `https://host:port/NAMESPACE?OPTIONS`; in a pod, each part may be left out. The options are `mode`, `pod`, `protocol`,
   * `secure`, `token_file` and `ca_file`.
   *
   * @default {the cluster, namespace and service account of the pod}
   */
  readonly address?: string | undefined;
  /** The namespace of muon. It has labels of its own within the namespace of Kubernetes. @default {none} */
  readonly namespace?: string | undefined;
  /** Clock, variables and files. */
  readonly system: Pick<System, "clock" | "platform">;
  /**
   * Whether this process runs until it is stopped. If so, the server reports changes over connections that stay open, and
   * would keep any other process from ending. If not, the registry reads once a second.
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
  const { address, namespace, system, stays, log } = options;
  const client = await KubernetesClient.open({ address, system, options: OPTIONS });
  return createFollowedRegistry(new KubernetesBackend(client, options), {
    namespace,
    clock: system.clock,
    stays,
    log,
  });
}

/** What one object says. */
interface Found {
  /** The services that are registered in it, whether it is ready or not. */
  readonly registered: readonly string[];
  /** Its nodes that may be called. */
  readonly records: readonly ServiceRecord[];
  /** Of two slices with the same pod, the one with the higher rank counts. */
  readonly rank: number;
}

/** The pods or the slices of a lookup, and what they say, by name. */
interface Source {
  readonly selection: Selection;
  readonly parse: (object: KubernetesObject) => Found;
  found?: Map<string, Found>;
}

class KubernetesBackend implements FollowedBackend {
  readonly name = "kubernetes";
  readonly address: string;
  readonly writer: RecordWriter | string;
  readonly #client: KubernetesClient;
  readonly #keys: Keys;
  readonly #log: Logger;
  readonly #skipped: Skipped;
  readonly #readsPods: boolean;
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
    const name = client.options.get("pod") ?? (platform.env("POD_NAME") || platform.hostname);
    this.writer = this.#readsPods
      ? new OwnPod({ client, name, keys: this.#keys, read: (service) => this.read(service), log })
      : "with ?mode=services, the nodes are the ready pods of each Service";
  }

  async read(service: string | undefined, signal?: AbortSignal): Promise<readonly ServiceRecord[]> {
    const sources = this.#sourcesOf(service);
    await Promise.all(sources.map(async (source) => {
      try {
        list(source, (await this.#client.list(source.selection, signal)).objects);
      } catch (error) {
        this.#goWithout(source, error);
      }
    }));
    return recordsOf(sources);
  }

  async follow(service: string | undefined, { signal, report }: Follower): Promise<void> {
    const sources = this.#sourcesOf(service);
    const changed = (anew: boolean) => {
      if (sources.every(({ found }) => found !== undefined)) report(recordsOf(sources), { anew });
    };
    if (sources.length === 0) report([]);
    await Promise.all(sources.map(async (source) => {
      try {
        for await (const event of this.#client.watch(source.selection, signal)) {
          const isAgain = event.type === "LISTED" && source.found !== undefined;
          if (event.type === "LISTED") list(source, event.objects);
          else if (event.type === "DELETED") source.found!.delete(event.object.metadata.name);
          else source.found!.set(event.object.metadata.name, source.parse(event.object));
          changed(isAgain);
        }
      } catch (error) {
        this.#goWithout(source, error);
        changed(false);
      }
    }));
  }

  /** A Role that was written for Go Micro allows only pods. Any other error is thrown. */
  #goWithout(source: Source, error: unknown): void {
    if (!this.#readsPods || source.selection.resource === "pods" || failureOf(error) !== "denied") {
      throw error;
    }
    source.found = new Map();
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    this.#log.warn("Services cannot be read: only the pods that register are found", {
      registry: this.name,
      error,
    });
  }

  #sourcesOf(service: string | undefined): Source[] {
    const sources: Source[] = [];
    if (this.#readsPods) {
      sources.push({
        selection: this.#keys.pods(service),
        parse: (pod) => this.#parsePod(pod),
      });
    }
    const selection = this.#keys.slices(service);
    if (selection === undefined) return sources;
    const parse = (object: KubernetesObject): Found => {
      const slice = object as EndpointSlice;
      const records = recordsOfSlice(slice, { service, options: this.#client.options });
      return { registered: [], records, rank: Number(slice.addressType === "IPv4") };
    };
    return [...sources, { selection, parse }];
  }

  #parsePod(pod: Pod): Found {
    const records = Object.entries(pod.metadata.annotations ?? {}).flatMap(([key, json]) => {
      try {
        return key.startsWith(this.#keys.records) ? [parseStored(json)] : [];
      } catch (error) {
        return this.#skipped.note(`pod ${pod.metadata.name}, annotation ${key}`, error);
      }
    });
    return { registered: records.map(({ name }) => name), records: isServing(pod) ? records : [], rank: 0 };
  }
}

function list(source: Source, objects: readonly KubernetesObject[]): void {
  source.found = new Map(objects.map((object) => [object.metadata.name, source.parse(object)]));
}

/** A service that pods register is not also read from a Service of its name. */
function recordsOf(sources: readonly Source[]): ServiceRecord[] {
  const all = sources.flatMap(({ found }) => [...found!.values()]).sort((a, b) => a.rank - b.rank);
  const registered = new Set(all.flatMap((found) => found.registered));
  return all.flatMap((found) =>
    found.registered.length > 0 ? found.records : found.records.filter(({ name }) => !registered.has(name))
  );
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
});

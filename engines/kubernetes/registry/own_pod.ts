/**
 * Registers nodes in the labels and annotations of this process's pod.
 *
 * @module
 */

import { Semaphore } from "../../../runtime/base/util/semaphore.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import { mergeRecords } from "../../../runtime/base/model/record/record_set.ts";
import { byNode, keyOf, parseStored, type RecordWriter } from "../../../runtime/registry/driver.ts";
import { isLoopback } from "../../../runtime/base/system/host_port.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import type { KubernetesClient } from "../client/kubernetes.ts";
import type { Pod, PodMetadataKeys } from "./format.ts";

/** The maximum size that Kubernetes allows for all annotations of an object together, in bytes. */
const MAX_ANNOTATIONS_BYTES = 262_144;

/** Options of {@link OwnPod}. */
export interface OwnPodOptions {
  /** The client for the API server. */
  readonly client: KubernetesClient;
  /** Name of the pod. */
  readonly name: string;
  /** The keys of the labels and annotations that hold the records. */
  readonly keys: PodMetadataKeys;
  /** Returns the nodes of a service in all pods. */
  readonly read: (service: string) => Promise<readonly ServiceRecord[]>;
  /** Receives a warning if another process in the pod registers the same service, or if a node has a loopback address. */
  readonly log: Logger;
}

/** The nodes of one service, by {@link keyOf}. */
type NodesByKey = ReadonlyMap<string, ServiceRecord>;

/**
 * Registers nodes in this process's pod. Each write replaces all nodes of a service, which also removes any node that a
 * crashed container left behind.
 */
export class OwnPod implements RecordWriter {
  readonly attached = "a record lives in the pod of its process";
  readonly #options: OwnPodOptions;
  readonly #nodesByService = new Map<string, NodesByKey>();
  readonly #writes = new Semaphore(1);
  #hasWarnedOfDuplicate = false;
  #hasWarnedOfLoopback = false;

  constructor(options: OwnPodOptions) {
    this.#options = options;
  }

  put(record: ServiceRecord): Promise<void> {
    return this.#writes.run(async () => {
      const nodes = new Map(this.#nodesByService.get(record.name));
      for (const nodeRecord of byNode(record)) nodes.set(keyOf(nodeRecord), nodeRecord);
      await this.#writeNodes(record.name, nodes);
      this.#nodesByService.set(record.name, nodes);
      this.#warnOfLoopback(record);
    });
  }

  renew(record: ServiceRecord): Promise<boolean> {
    return this.#writes.run(async () => {
      const { name } = record;
      const nodes = this.#nodesByService.get(name);
      const isRegisteredHere = (nodeRecord: ServiceRecord) =>
        JSON.stringify(nodes?.get(keyOf(nodeRecord))) === JSON.stringify(nodeRecord);
      if (nodes === undefined || !byNode(record).every(isRegisteredHere)) return false;
      const patch = this.#patchOf(await this.#readPod(), { service: name, nodes });
      if (patch?.replaces && !this.#hasWarnedOfDuplicate) {
        this.#hasWarnedOfDuplicate = true;
        this.#options.log.warn(
          "another process in this pod registers the same service, so that callers find one of them at a time",
          { service: name, pod: this.#options.name },
        );
      }
      return patch === undefined;
    });
  }

  remove(record: ServiceRecord): Promise<void> {
    return this.#writes.run(async () => {
      const nodes = new Map(this.#nodesByService.get(record.name));
      const removedRecords = byNode(record).filter((nodeRecord) => nodes.delete(keyOf(nodeRecord)));
      if (removedRecords.length === 0) return await this.#refuseIfForeignNode(record);
      // Update the local state first, so that no later write brings the nodes back, even if this write fails.
      this.#nodesByService.set(record.name, nodes);
      await this.#writeNodes(record.name, nodes);
    });
  }

  #warnOfLoopback({ name, nodes }: ServiceRecord): void {
    const loopbackNode = nodes.find(({ address }) => isLoopback(address.replace(/^\[|\]?:\d+$/g, "")));
    if (loopbackNode === undefined || this.#hasWarnedOfLoopback) return;
    this.#hasWarnedOfLoopback = true;
    this.#options.log.warn(
      "this pod registers a loopback address, which other pods cannot reach: " +
        "set MUON_SERVER_ADDRESS=0.0.0.0:PORT and MUON_SERVER_ADVERTISE=$(POD_IP):PORT",
      { service: name, address: loopbackNode.address },
    );
  }

  async #refuseIfForeignNode(record: ServiceRecord): Promise<void> {
    const keys = new Set(byNode(record).map(keyOf));
    const nodeRecords = (await this.#options.read(record.name)).flatMap(byNode);
    if (!nodeRecords.some((nodeRecord) => keys.has(keyOf(nodeRecord)))) return;
    throw new MuonError(
      "unimplemented",
      `The kubernetes registry cannot remove a node of another process: stop "${record.name}", or delete its pod`,
      { id: "muon.registry" },
    );
  }

  async #writeNodes(service: string, nodes: NodesByKey): Promise<void> {
    const { client, name } = this.#options;
    const pod = await this.#readPod();
    const patch = this.#patchOf(pod, { service, nodes });
    if (patch === undefined) return;
    const size = Object.entries({ ...pod.metadata.annotations, ...patch.annotations })
      .reduce((sum, [key, value]) => value === null ? sum : sum + key.length + utf8(value).length, 0);
    if (size > MAX_ANNOTATIONS_BYTES) {
      throw new RangeError(
        `Annotations of the pod ${name} must fit into ${MAX_ANNOTATIONS_BYTES} bytes: with the record of service ` +
          `"${service}" they have ${size}; run fewer services in one pod`,
      );
    }
    await client.patchPod(name, { metadata: { labels: patch.labels, annotations: patch.annotations } });
  }

  /** Returns the patch after which the pod has exactly these nodes of a service, or `undefined` if it already has. */
  #patchOf({ metadata }: Pod, { service, nodes }: { readonly service: string; readonly nodes: NodesByKey }): {
    readonly labels: Readonly<Record<string, string | null>>;
    readonly annotations: Readonly<Record<string, string | null>>;
    /** Whether the patch removes other nodes of the service from the pod. */
    readonly replaces: boolean;
  } | undefined {
    const { keys } = this.#options;
    const annotations: Record<string, string | null> = {};
    let isReplacing = false;
    for (const [key, json] of Object.entries(metadata.annotations ?? {})) {
      const storedRecord = key.startsWith(keys.records) ? tryParseRecord(json) : undefined;
      if (storedRecord?.name !== service) continue;
      annotations[key] = null;
      isReplacing ||= byNode(storedRecord).some((nodeRecord) => !nodes.has(keyOf(nodeRecord)));
    }
    for (const [index, record] of mergeRecords(nodes.values()).entries()) {
      annotations[keys.annotation(service, index === 0 ? undefined : record.version)] = JSON.stringify(
        record,
      );
    }
    const labels = nodes.size === 0
      ? { [keys.selector(service)]: null }
      : { [keys.selector(service)]: "service", [keys.type]: "service" };
    const isSame = hasEntries(metadata.labels, labels) && hasEntries(metadata.annotations, annotations);
    return isSame ? undefined : { labels, annotations, replaces: isReplacing };
  }

  /** Reads this process's pod. Uses a list request, because Roles that were written for Go Micro do not allow `get`. */
  async #readPod(): Promise<Pod> {
    const { client, name } = this.#options;
    const query = { fieldSelector: `metadata.name=${name}` };
    const { objects: [pod] } = await client.list<Pod>({ resource: "pods", query });
    if (pod !== undefined) return pod;
    throw client.error(
      "refused",
      `there is no pod "${name}" at ${client.address}, in which this process could register. ` +
        "Set POD_NAME to the name of its pod, or only read with ?mode=services",
    );
  }
}

function hasEntries(
  values: Readonly<Record<string, string>> | undefined,
  wanted: Readonly<Record<string, string | null>>,
): boolean {
  return Object.entries(wanted).every(([key, value]) => (values?.[key] ?? null) === value);
}

/**
 * Parses a stored record. Returns `undefined` for an invalid record without logging it, because the code that reads the
 * registry reports it.
 */
function tryParseRecord(json: string): ServiceRecord | undefined {
  try {
    return parseStored(json);
  } catch {
    return undefined;
  }
}

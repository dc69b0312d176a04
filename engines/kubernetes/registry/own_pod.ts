/**
 * Registers nodes in the labels and annotations of this process's pod.
 *
 * @module
 */

import { MuonError } from "../../../runtime/model/errors.ts";
import type { ServiceRecord } from "../../../runtime/model/record/record.ts";
import { mergeRecords } from "../../../runtime/model/record/record_set.ts";
import type { RecordWriter } from "../../../runtime/registry/followed.ts";
import { byNode, keyOf, parseStored } from "../../../runtime/registry/registration.ts";
import { isLoopback } from "../../../runtime/system/host_port.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import { utf8 } from "../../../runtime/util/bytes.ts";
import type { KubernetesClient } from "../client/kubernetes.ts";
import type { Keys, Pod } from "./format.ts";

/** The most that Kubernetes allows for all annotations of an object, in bytes. */
const MAX_ANNOTATIONS = 262_144;

/** Options of {@link OwnPod}. */
export interface OwnPodOptions {
  /** The API server. */
  readonly client: KubernetesClient;
  /** Name of the pod. */
  readonly name: string;
  /** Where records are. */
  readonly keys: Keys;
  /** Returns the nodes of a service in all pods. */
  readonly read: (service: string) => Promise<readonly ServiceRecord[]>;
  /** Logs if another process registers the same service, and if a node is on loopback. */
  readonly log: Logger;
}

/** The nodes of one service, by {@link keyOf}. */
type Nodes = ReadonlyMap<string, ServiceRecord>;

/** Writes all nodes of a service at once. That replaces what a container left behind when it crashed. */
export class OwnPod implements RecordWriter {
  readonly attached = "a record lives in the pod of its process";
  readonly #options: OwnPodOptions;
  readonly #services = new Map<string, Nodes>();
  #queue: Promise<unknown> = Promise.resolve();
  #hasWarned = false;
  #hasWarnedOfLoopback = false;

  constructor(options: OwnPodOptions) {
    this.#options = options;
  }

  put(record: ServiceRecord): Promise<void> {
    return this.#inTurn(async () => {
      const nodes = new Map(this.#services.get(record.name));
      for (const one of byNode(record)) nodes.set(keyOf(one), one);
      await this.#write(record.name, nodes);
      this.#services.set(record.name, nodes);
      this.#warnOfLoopback(record);
    });
  }

  renew(record: ServiceRecord): Promise<boolean> {
    return this.#inTurn(async () => {
      const { name } = record;
      const nodes = this.#services.get(name);
      const isOwn = (one: ServiceRecord) => JSON.stringify(nodes?.get(keyOf(one))) === JSON.stringify(one);
      if (nodes === undefined || !byNode(record).every(isOwn)) return false;
      const patch = this.#patchOf(await this.#pod(), { service: name, nodes });
      if (patch?.replaces && !this.#hasWarned) {
        this.#hasWarned = true;
        this.#options.log.warn(
          "another process in this pod registers the same service, so that callers find one of them at a time",
          { service: name, pod: this.#options.name },
        );
      }
      return patch === undefined;
    });
  }

  remove(record: ServiceRecord): Promise<void> {
    return this.#inTurn(async () => {
      const nodes = new Map(this.#services.get(record.name));
      const gone = byNode(record).filter((one) => nodes.delete(keyOf(one)));
      if (gone.length === 0) return await this.#refuseOthers(record);
      // Even if this write fails, no later one brings the nodes back.
      this.#services.set(record.name, nodes);
      await this.#write(record.name, nodes);
    });
  }

  #warnOfLoopback({ name, nodes }: ServiceRecord): void {
    const local = nodes.find(({ address }) => isLoopback(address.replace(/^\[|\]?:\d+$/g, "")));
    if (local === undefined || this.#hasWarnedOfLoopback) return;
    this.#hasWarnedOfLoopback = true;
    this.#options.log.warn(
      "this pod registers a loopback address, which other pods cannot reach: " +
        "set MUON_SERVER_ADDRESS=0.0.0.0:PORT and MUON_SERVER_ADVERTISE=$(POD_IP):PORT",
      { service: name, address: local.address },
    );
  }

  async #refuseOthers(record: ServiceRecord): Promise<void> {
    const keys = new Set(byNode(record).map(keyOf));
    const found = (await this.#options.read(record.name)).flatMap(byNode);
    if (!found.some((one) => keys.has(keyOf(one)))) return;
    throw new MuonError(
      "unimplemented",
      `The kubernetes registry cannot remove a node of another process: stop "${record.name}", or delete its pod`,
      { id: "muon.registry" },
    );
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const done = this.#queue.then(work);
    this.#queue = done.catch(() => {});
    return done;
  }

  async #write(service: string, nodes: Nodes): Promise<void> {
    const { client, name } = this.#options;
    const pod = await this.#pod();
    const patch = this.#patchOf(pod, { service, nodes });
    if (patch === undefined) return;
    const size = Object.entries({ ...pod.metadata.annotations, ...patch.annotations })
      .reduce((sum, [key, value]) => value === null ? sum : sum + key.length + utf8(value).length, 0);
    if (size > MAX_ANNOTATIONS) {
      throw new RangeError(
        `Annotations of the pod ${name} must fit into ${MAX_ANNOTATIONS} bytes: with the record of service ` +
          `"${service}" they have ${size}; run fewer services in one pod`,
      );
    }
    await client.patchPod(name, { metadata: { labels: patch.labels, annotations: patch.annotations } });
  }

  /** Returns what makes the pod have these nodes of a service and no others; `undefined` if it has. */
  #patchOf({ metadata }: Pod, { service, nodes }: { readonly service: string; readonly nodes: Nodes }): {
    readonly labels: Readonly<Record<string, string | null>>;
    readonly annotations: Readonly<Record<string, string | null>>;
    /** Whether the pod has other nodes of the service. */
    readonly replaces: boolean;
  } | undefined {
    const { keys } = this.#options;
    const annotations: Record<string, string | null> = {};
    let replaces = false;
    for (const [key, json] of Object.entries(metadata.annotations ?? {})) {
      const there = key.startsWith(keys.records) ? recordIn(json) : undefined;
      if (there?.name !== service) continue;
      annotations[key] = null;
      replaces ||= byNode(there).some((one) => !nodes.has(keyOf(one)));
    }
    for (const [at, record] of mergeRecords(nodes.values()).entries()) {
      annotations[keys.annotation(service, at === 0 ? undefined : record.version)] = JSON.stringify(record);
    }
    const labels = nodes.size === 0
      ? { [keys.selector(service)]: null }
      : { [keys.selector(service)]: "service", [keys.type]: "service" };
    const isSame = has(metadata.labels, labels) && has(metadata.annotations, annotations);
    return isSame ? undefined : { labels, annotations, replaces };
  }

  /** Uses a list, as the Roles that were written for Go Micro do not allow `get`. */
  async #pod(): Promise<Pod> {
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

function has(
  values: Readonly<Record<string, string>> | undefined,
  wanted: Readonly<Record<string, string | null>>,
): boolean {
  return Object.entries(wanted).every(([key, value]) => (values?.[key] ?? null) === value);
}

/** Readers report an invalid record. */
function recordIn(json: string): ServiceRecord | undefined {
  try {
    return parseStored(json);
  } catch {
    return undefined;
  }
}

/**
 * What the registries over a store have in common: which nodes are alive, by records that are written once and renewals
 * that nobody watches.
 *
 * @module
 */

import type { Clock } from "../../system/clock.ts";
import { messageOf, MuonError } from "../../model/errors.ts";
import type { Logger } from "../../system/log.ts";
import type { Platform, Processes } from "../../system/platform.ts";
import { type EndpointRecord, type Node, sameRecord, type ServiceRecord } from "../../model/record/record.ts";
import type { PolledBackend } from "../polled.ts";
import { SHARED_ID } from "../registration.ts";
import type { ExpiredRecords } from "../registry.ts";
import {
  decodeEndpoints,
  decodeRecord,
  decodeRenewal,
  encodeEndpoints,
  encodeRecord,
  encodeRenewal,
  groupOf,
  groupOfName,
  NewerFormatError,
  recordName,
  type Renewal,
  type StoredRecord,
} from "./format.ts";
import type { RecordStore, StoredValue } from "./record_store.ts";
import { isDenied } from "../../system/system_error.ts";

/** Records read at a time. */
const WIDTH = 16;
/** Time after which records are listed though the store's revision is the same, in ms: some file systems are careless. */
const LIST_AGAIN = 10_000;
/** How often one look lists the records at most, if some are removed meanwhile. */
const MOST_LISTINGS = 3;
/** Most groups whose last look is remembered. A caller may ask for any number of unknown names. */
const MOST_GROUPS = 10_000;
/** Time after which a record is written again, in ms, so that nothing that cleans up takes it for abandoned. */
const WRITE_AGAIN = 3_600_000;

/** Options of {@link StoredRecords}. */
export interface StoredRecordsOptions {
  /** Where the records are. */
  readonly store: RecordStore;
  /** Time. */
  readonly clock: Clock;
  /** Names this process in its records. */
  readonly platform: Pick<Platform, "pid" | "hostname">;
  /** Tells which nodes have died before their time to live is over. @default {only the time to live counts} */
  readonly processes?: Processes | undefined;
  /** Logs what is skipped and removed. */
  readonly log: Logger;
}

/** What is known of a stored record. */
interface Known {
  readonly stamp: string | undefined;
  /** The record with its endpoints; `undefined`: it is not one of this registry's. */
  readonly record: ServiceRecord | undefined;
  readonly stored: StoredRecord | undefined;
  /** Why it is skipped. */
  readonly problem: string | undefined;
  /** Whether that is because a later release wrote it. */
  readonly newer?: boolean;
  /** The latest renewal, or the record itself. */
  renewal: Renewal | undefined;
  /** When renewals were read last, on the steady clock. */
  checked: number;
  /** Until when the node counts as alive, on the steady clock. */
  deadline: number;
  /** Whether its process has ended. */
  ended: boolean;
}

/** A record that this process has written. */
interface Own {
  /** The node's address; empty once another process was seen to use the same id. */
  readonly address: string;
  readonly bytes: Uint8Array;
  /** When it was written, on the steady and on the wall clock. */
  readonly since: number;
  readonly written: number;
  /** When it was renewed, on the steady and on the wall clock. */
  renewed: number;
  renewedWall: number;
}

/**
 * Reads and writes the records of a store. It reads only the services that are asked for, and of those only what has
 * changed.
 *
 * A node is alive for its time to live after its last renewal. The writer's wall clock decides when the reader sees a
 * record for the first time; after that the reader's steady clock does, so that a clock that is set kills no node.
 */
export class StoredRecords implements PolledBackend {
  readonly name: string;
  readonly address: string;
  readonly #options: StoredRecordsOptions;
  readonly #store: RecordStore;
  readonly #known = new Map<string, Known>();
  /** Lists of endpoints by name: all nodes with the same endpoints share one. */
  readonly #endpoints = new Map<string, readonly EndpointRecord[]>();
  readonly #own = new Map<string, Own>();
  /** Groups whose records are known as they are at {@link #revision}; `undefined` stands for all. */
  readonly #listed = new Set<string | undefined>();
  /** When each group was last known completely, on the steady clock. */
  readonly #looked = new Map<string | undefined, number>();
  #revision: string | undefined;
  #listedAt = -Infinity;
  #sweptAt: number | undefined;
  anew = false;

  constructor(options: StoredRecordsOptions) {
    this.#options = options;
    this.#store = options.store;
    this.name = options.store.name;
    this.address = options.store.address;
  }

  async look(services?: ReadonlySet<string>): Promise<readonly ServiceRecord[]> {
    const { clock } = this.#options;
    const began = clock.now();
    const revision = await this.#store.revision();
    if (revision === undefined || revision !== this.#revision || began - this.#listedAt >= LIST_AGAIN) {
      this.#listed.clear();
      this.#listedAt = began;
    }
    this.#revision = revision;
    const groups = new Set(services === undefined ? [undefined] : [...services].map(groupOf));
    for (const group of groups) {
      if (this.#listed.has(undefined) || this.#listed.has(group)) continue;
      // A node that has left since the listing may have a successor that the listing lacks.
      for (let listings = 0; listings < MOST_LISTINGS; listings++) if (await this.#list(group)) break;
      this.#listed.add(group);
    }
    const nodes = new Map<string, Known>();
    for (const [name, known] of this.#known) {
      if (known.record !== undefined && (groups.has(undefined) || groups.has(groupOfName(name)))) {
        nodes.set(name, known);
      }
    }
    await this.#findEnded(nodes);
    await this.#readRenewals(nodes);
    if (this.#looked.size >= MOST_GROUPS) this.#looked.clear();
    for (const group of groups) this.#looked.set(group, began);
    this.anew = this.#store.replaced?.() ?? false;
    const now = clock.now();
    const alive: ServiceRecord[] = [];
    for (const { record, deadline, ended } of nodes.values()) {
      if (!ended && deadline > now) alive.push(record!);
    }
    return alive;
  }

  expired(service: string): ExpiredRecords | undefined {
    const { clock } = this.#options;
    const now = clock.now();
    let count = 0;
    let latest = -Infinity;
    for (const { record, renewal, deadline, ended } of this.#known.values()) {
      if (record?.name !== service || ended || deadline > now) continue;
      count++;
      latest = Math.max(latest, renewal!.written);
    }
    return count === 0 ? undefined : { count, age: Math.max(0, clock.wall() - latest) };
  }

  unreadable(service?: string): string | undefined {
    for (const [name, { newer, problem }] of this.#known) {
      if (newer && (service === undefined || groupOfName(name) === groupOf(service))) {
        return `${this.#store.locate(name)}: ${problem}`;
      }
    }
    return undefined;
  }

  async put(
    record: ServiceRecord,
    ttl: number,
    { detached = false }: { readonly detached?: boolean } = {},
  ): Promise<void> {
    const { clock, platform: { pid, hostname }, processes } = this.#options;
    const written = clock.wall();
    const endpoints = this.#store.recordsOnly ? undefined : encodeEndpoints(record);
    const writer = { pid, hostname, process: detached ? undefined : processes?.own };
    const values = record.nodes.map((node) => ({
      node,
      name: recordName(record.name, record.version, node.id),
      bytes: encodeRecord(
        { service: { ...record, nodes: [node] }, endpoints: endpoints?.name, written, ttl },
        writer,
      ),
    }));
    // Before the records that name it.
    if (endpoints !== undefined) await this.#store.write("endpoints", { ...endpoints, ttl });
    for (const { name, bytes, node } of values) {
      await this.#checkNotNewer(name);
      const address = await this.#checkShared(record, { name, node });
      await this.#store.write("record", { name, bytes, ttl });
      const since = clock.now();
      this.#own.set(name, { address, bytes, since, written, renewed: since, renewedWall: written });
    }
  }

  async renew(record: ServiceRecord, ttl: number): Promise<boolean> {
    if (this.#store.recordsOnly) return false;
    const { clock } = this.#options;
    const now = clock.now();
    const written = clock.wall();
    const renewals = new Map<string, Own>();
    for (const { id } of record.nodes) {
      const name = recordName(record.name, record.version, id);
      const own = this.#own.get(name);
      if (own === undefined || now - own.since >= WRITE_AGAIN) return false;
      // Watchers may have taken the node for dead by now, and do not see renewals of dead nodes at once.
      if (Math.max(now - own.renewed, written - own.renewedWall) > ttl * 0.75) return false;
      const bytes = await this.#store.read("record", name);
      if (bytes === undefined || !sameBytes(bytes, own.bytes)) return false;
      renewals.set(name, own);
    }
    for (const [name, own] of renewals) {
      const bytes = encodeRenewal({ written, ttl, registered: own.written });
      await this.#store.write("renewal", { name, bytes, ttl });
      own.renewed = now;
      own.renewedWall = written;
    }
    await this.#sweep();
    return true;
  }

  async remove(record: ServiceRecord): Promise<void> {
    for (const { id, address } of record.nodes) {
      const name = recordName(record.name, record.version, id);
      this.#own.delete(name);
      await this.#checkNotNewer(name);
      if (await this.#isAnothers(name, address)) {
        this.#options.log.warn(
          "registry record stays: another process with the same node id has written it",
          {
            record: this.#store.locate(name),
          },
        );
      } else await this.#store.remove(name);
    }
  }

  watched(changed: () => void): void {
    this.#store.watched?.((group) => {
      if (group === undefined || this.#looked.has(undefined) || this.#looked.has(group)) changed();
    });
  }

  unwatched(): void {
    this.#store.unwatched?.();
  }

  async close(): Promise<void> {
    await this.#store.close?.();
  }

  /** Lists the records, and reads those that have changed. Returns whether all of them were still there. */
  async #list(group: string | undefined): Promise<boolean> {
    const values = await this.#store.list(group);
    const names = new Set(values.map(({ name }) => name));
    for (const name of this.#known.keys()) {
      if ((group === undefined || groupOfName(name) === group) && !names.has(name)) this.#known.delete(name);
    }
    const changed = values.filter(({ name, stamp }) =>
      stamp === undefined || this.#known.get(name)?.stamp !== stamp
    );
    if (changed.length === 0) return true;
    for (let i = 0; i < changed.length; i += WIDTH) {
      await Promise.all(changed.slice(i, i + WIDTH).map((value) => this.#read(value)));
    }
    const used = new Set([...this.#known.values()].map(({ stored }) => stored?.endpoints));
    for (const name of this.#endpoints.keys()) if (!used.has(name)) this.#endpoints.delete(name);
    return changed.every(({ name }) => this.#known.has(name));
  }

  async #read(value: StoredValue): Promise<void> {
    const { name } = value;
    const before = this.#known.get(name);
    let { stamp, unfit: problem } = value;
    let stored: StoredRecord | undefined;
    let record: ServiceRecord | undefined;
    let newer = false;
    try {
      const bytes = problem === undefined ? await value.read() : undefined;
      if (problem === undefined && bytes === undefined) {
        this.#known.delete(name);
        return;
      }
      if (bytes !== undefined) stored = decodeRecord(name, bytes);
    } catch (error) {
      newer = error instanceof NewerFormatError;
      const broken = error instanceof TypeError || error instanceof SyntaxError;
      // Too many open files, for example: no reason to lose a node that was alive.
      if (!broken && before?.record !== undefined) {
        this.#known.set(name, { ...before, stamp: undefined });
        return;
      }
      if (isOutage(error)) throw error;
      // A change of the file's rights does not change its stamp.
      if (!broken) stamp = undefined;
      problem = broken ? messageOf(error) : `it cannot be read: ${messageOf(error)}`;
    }
    if (stored !== undefined) {
      try {
        record = { ...stored.service, endpoints: await this.#endpointsOf(stored) };
      } catch (error) {
        if (isOutage(error)) throw error;
        problem = messageOf(error);
        stamp = undefined;
      }
    }
    if (problem !== undefined && problem !== before?.problem) {
      this.#options.log.warn("registry record is skipped", {
        record: this.#store.locate(name),
        why: problem,
      });
    }
    if (record === undefined || stored === undefined) {
      this.#known.set(name, {
        stamp,
        problem,
        newer,
        record: undefined,
        stored,
        renewal: undefined,
        checked: -Infinity,
        deadline: -Infinity,
        ended: false,
      });
      return;
    }
    // An equal record keeps its identity, by which others see that nothing has changed.
    if (before?.record !== undefined && sameContent(before, stored)) record = before.record;
    if (
      before?.record !== undefined && before.stored?.written === stored.written &&
      before.stored.ttl === stored.ttl
    ) {
      this.#known.set(name, { ...before, stamp, record, stored });
      return;
    }
    const { clock } = this.#options;
    const lastLook = Math.max(
      this.#looked.get(undefined) ?? -Infinity,
      this.#looked.get(groupOfName(name)) ?? -Infinity,
    );
    const times = { now: clock.now(), wall: clock.wall(), lastLook };
    const age = times.wall - stored.written;
    this.#known.set(name, {
      stamp,
      problem,
      record,
      stored,
      renewal: stored,
      // One that was written just now has no renewals yet.
      checked: age >= 0 && age < stored.ttl / 4 ? times.now : lastLook,
      deadline: deadlineOf(stored, times),
      ended: false,
    });
  }

  async #endpointsOf({ endpoints: name, service }: StoredRecord): Promise<readonly EndpointRecord[]> {
    if (name === undefined) return service.endpoints;
    const known = this.#endpoints.get(name);
    if (known !== undefined) return known;
    const bytes = await this.#store.read("endpoints", name);
    if (bytes === undefined) throw new TypeError("its list of endpoints is missing");
    const list = this.#endpoints.get(name) ?? decodeEndpoints(name, bytes);
    this.#endpoints.set(name, list);
    return list;
  }

  /** Finds the nodes whose processes have ended, and removes their records. */
  async #findEnded(nodes: ReadonlyMap<string, Known>): Promise<void> {
    const { processes, log } = this.#options;
    if (processes === undefined) return;
    const asked = new Map<string, boolean>();
    for (const [name, known] of nodes) {
      const id = known.stored!.process;
      if (known.ended || id === undefined) continue;
      let ended = asked.get(id);
      if (ended === undefined) asked.set(id, ended = processes.hasEnded(id));
      if (!ended) continue;
      known.ended = true;
      try {
        const bytes = await this.#store.read("record", name);
        // Its successor may have the same id.
        if (bytes === undefined || decodeRecord(name, bytes).process !== id) continue;
        await this.#store.remove(name);
        log.debug("removed the registry record of a process that has ended", {
          record: this.#store.locate(name),
        });
      } catch (error) {
        log.debug("cannot remove the registry record of a process that has ended", {
          record: this.#store.locate(name),
          error,
        });
      }
    }
  }

  /** Reads renewals four times in a time to live, and before a node counts as dead. */
  async #readRenewals(nodes: ReadonlyMap<string, Known>): Promise<void> {
    const { clock } = this.#options;
    const now = clock.now();
    const due: string[] = [];
    for (const [name, { renewal, checked, deadline, ended }] of nodes) {
      if (ended) continue;
      if (now >= checked + renewal!.ttl / 4 || (deadline <= now && checked < deadline)) due.push(name);
    }
    if (due.length === 0) return;
    const found = await this.#store.renewals(due);
    const wall = clock.wall();
    for (const name of due) {
      const known = nodes.get(name)!;
      const renewal = decodeRenewal(found.get(name));
      if (renewal?.registered === known.stored!.written && !sameRenewal(renewal, known.renewal!)) {
        known.renewal = renewal;
        known.deadline = deadlineOf(renewal, { now, wall, lastLook: known.checked });
      }
      known.checked = now;
    }
  }

  /**
   * Warns once if another process uses the id of a node that was registered here. At the first registration the record
   * may be that of a process that crashed and was started again.
   *
   * @returns The address to remember for the node.
   */
  async #checkShared(
    record: ServiceRecord,
    { name, node }: { readonly name: string; readonly node: Node },
  ): Promise<string> {
    const own = this.#own.get(name);
    if (own === undefined) return node.address;
    if (own.address !== node.address || !await this.#isAnothers(name, node.address)) return own.address;
    this.#options.log.warn(SHARED_ID, { service: record.name, id: node.id });
    return "";
  }

  /** @throws {MuonError} `failed_precondition`, if a later release wrote the record with this name. */
  async #checkNotNewer(name: string): Promise<void> {
    try {
      const bytes = await this.#store.read("record", name);
      if (bytes !== undefined) decodeRecord(name, bytes);
    } catch (error) {
      if (isOutage(error)) throw error;
      // A damaged record may be replaced.
      if (!(error instanceof NewerFormatError)) return;
      throw new MuonError(
        "failed_precondition",
        `Cannot change the registry record ${
          this.#store.locate(name)
        }: ${error.message}, or use another node id`,
        { id: "muon.registry" },
      );
    }
  }

  /** Whether a stored record is of a node at another address than this one; empty stands for any address. */
  async #isAnothers(name: string, address: string): Promise<boolean> {
    const bytes = await this.#store.read("record", name);
    if (bytes === undefined || address === "") return false;
    try {
      return decodeRecord(name, bytes).service.nodes[0]!.address !== address;
    } catch {
      return false;
    }
  }

  async #sweep(): Promise<void> {
    const { clock, log } = this.#options;
    const now = clock.now();
    this.#sweptAt ??= now;
    if (now - this.#sweptAt < WRITE_AGAIN / 2) return;
    this.#sweptAt = now;
    await this.#store.sweep?.().catch((error) =>
      log.debug("cannot remove old registry records", { registry: this.name, error })
    );
  }
}

/**
 * Until when a node counts as alive, on the steady clock, after a renewal that was not seen before.
 *
 * Written at `t`, it counts until `t + ttl` on the wall clock; a time in the future counts as now. As it was written
 * after the reader's last look, it counts at least for its `ttl` from that look, whatever the wall clock did.
 */
function deadlineOf(
  { written, ttl }: Renewal,
  { now, wall, lastLook }: { readonly now: number; readonly wall: number; readonly lastLook: number },
): number {
  return Math.max(now + ttl - Math.max(0, wall - written), lastLook + ttl);
}

/** Whether the store has failed, so that a record is neither missing nor damaged. A forbidden file is only skipped. */
function isOutage(error: unknown): boolean {
  return error instanceof MuonError && error.status === "unavailable" && !isDenied(error.cause);
}

function sameRenewal(a: Renewal, b: Renewal): boolean {
  return a.written === b.written && a.ttl === b.ttl && a.registered === b.registered;
}

function sameContent({ stored }: Known, other: StoredRecord): boolean {
  return stored!.endpoints === other.endpoints && sameRecord(stored!.service, other.service);
}

function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && a.every((byte, i) => byte === b[i]);
}

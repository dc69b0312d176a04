/**
 * The logic that the `file` and `denokv` registries share. It determines which nodes are alive from records, which are
 * written once, and from renewals, which do not wake watchers.
 *
 * @module
 */

import type { Clock } from "../../base/system/clock.ts";
import { messageOf, MuonError } from "../../base/model/errors.ts";
import type { Logger } from "../../base/log/log.ts";
import type { Platform, Processes } from "../../base/system/platform.ts";
import {
  type EndpointRecord,
  type Node,
  sameRecord,
  type ServiceRecord,
} from "../../base/model/record/record.ts";
import type { PolledBackend } from "../internal/polled.ts";
import { SHARED_ID } from "../internal/registration.ts";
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
import { isDenied } from "../../base/system/system_error.ts";

/** Number of records that are read concurrently. */
const MAX_CONCURRENT_READS = 16;
/**
 * Time after which the records are listed again even though the store's revision has not changed, in ms. Some file
 * systems do not report changes reliably.
 */
const RELIST_INTERVAL = 10_000;
/**
 * Maximum number of times that one poll lists the records. The listing is repeated if records are removed while they
 * are being read.
 */
const MAX_LISTINGS = 3;
/**
 * Maximum number of groups whose last poll time is remembered. The limit is needed because a caller may look up any
 * number of unknown names.
 */
const MAX_REMEMBERED_GROUPS = 10_000;
/** Time after which a record is rewritten, in ms, so that no cleanup mistakes the record for abandoned. */
const REWRITE_INTERVAL = 3_600_000;

/** Options of {@link StoredRecords}. */
export interface StoredRecordsOptions {
  /** The store that holds the records. */
  readonly store: RecordStore;
  /** Measures the nodes' times to live. */
  readonly clock: Clock;
  /** Provides the pid and host name that this process writes into its records. */
  readonly platform: Pick<Platform, "pid" | "hostname">;
  /**
   * Detects nodes whose processes have ended before their time to live has expired.
   * @default {only the time to live counts}
   */
  readonly processes?: Processes | undefined;
  /** Logs what is skipped and removed. */
  readonly log: Logger;
}

/** The cached state of a stored record. */
interface CachedRecord {
  readonly stamp: string | undefined;
  /** The record with its endpoints; `undefined` if the stored value is not a valid record of this registry. */
  readonly record: ServiceRecord | undefined;
  readonly stored: StoredRecord | undefined;
  /** Why the record is skipped. */
  readonly problem: string | undefined;
  /** Whether the record is skipped because a later muon release wrote it. */
  readonly isFromNewerRelease?: boolean;
  /** The latest renewal, or the record itself. */
  renewal: Renewal | undefined;
  /** When the record's renewal was last read, on the monotonic clock. */
  renewalReadAt: number;
  /** Until when the node counts as alive, on the monotonic clock. */
  deadline: number;
  /** Whether the node's process has ended. */
  hasProcessEnded: boolean;
}

/** A record that this process has written. */
interface OwnRecord {
  /** The node's address. It is set to an empty string once another process is found to use the same node id. */
  readonly address: string;
  readonly bytes: Uint8Array;
  /** When the record was written, on the monotonic clock. */
  readonly monotonicWrittenAt: number;
  /** When the record was written, on the wall clock. */
  readonly written: number;
  /** When the record was last renewed: `renewed` is on the monotonic clock, and `renewedWall` is on the wall clock. */
  renewed: number;
  renewedWall: number;
}

/**
 * Reads and writes the records of a store. It reads only the requested services, and only the records that have
 * changed.
 *
 * A node counts as alive for its time to live after its last renewal. When a reader sees a record for the first time,
 * the record's age is taken from the writer's wall clock. After that, the reader uses its own monotonic clock, so that
 * setting the wall clock does not expire a node.
 */
export class StoredRecords implements PolledBackend {
  readonly name: string;
  readonly address: string;
  readonly #options: StoredRecordsOptions;
  readonly #store: RecordStore;
  readonly #cache = new Map<string, CachedRecord>();
  /** Cached lists of endpoints, by name. All nodes with the same endpoints share one list. */
  readonly #endpointsByName = new Map<string, readonly EndpointRecord[]>();
  readonly #ownRecords = new Map<string, OwnRecord>();
  /** The groups whose records have been listed at the current {@link #revision}. `undefined` stands for all groups. */
  readonly #listedGroups = new Set<string | undefined>();
  /** When each group was last polled completely, on the monotonic clock. */
  readonly #lastPolledAt = new Map<string | undefined, number>();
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

  look(services?: ReadonlySet<string>): Promise<readonly ServiceRecord[]> {
    return this.#look(services, MAX_LISTINGS);
  }

  async #look(
    services: ReadonlySet<string> | undefined,
    looksLeft: number,
  ): Promise<readonly ServiceRecord[]> {
    const { clock } = this.#options;
    const beganAt = clock.now();
    const revision = await this.#store.revision();
    if (
      revision === undefined || revision !== this.#revision || beganAt - this.#listedAt >= RELIST_INTERVAL
    ) {
      this.#listedGroups.clear();
      this.#listedAt = beganAt;
    }
    this.#revision = revision;
    const groups = new Set(services === undefined ? [undefined] : [...services].map(groupOf));
    for (const group of groups) {
      if (this.#listedGroups.has(undefined) || this.#listedGroups.has(group)) continue;
      // List again if a record has disappeared since the listing: its node may have a successor that the listing lacks.
      for (let listingCount = 0; listingCount < MAX_LISTINGS; listingCount++) {
        if (await this.#listRecords(group)) break;
      }
      this.#listedGroups.add(group);
    }
    const nodes = new Map<string, CachedRecord>();
    for (const [name, cached] of this.#cache) {
      if (cached.record !== undefined && (groups.has(undefined) || groups.has(groupOfName(name)))) {
        nodes.set(name, cached);
      }
    }
    // Look again if a process has ended, because it may have handed over to a successor since the listing.
    if (await this.#findEnded(nodes) && looksLeft > 1) {
      this.#listedGroups.clear();
      return await this.#look(services, looksLeft - 1);
    }
    await this.#readRenewals(nodes);
    if (this.#lastPolledAt.size >= MAX_REMEMBERED_GROUPS) this.#lastPolledAt.clear();
    for (const group of groups) this.#lastPolledAt.set(group, beganAt);
    this.anew = this.#store.replaced?.() ?? false;
    const now = clock.now();
    const liveRecords: ServiceRecord[] = [];
    for (const { record, deadline, hasProcessEnded } of nodes.values()) {
      if (!hasProcessEnded && deadline > now) liveRecords.push(record!);
    }
    return liveRecords;
  }

  expired(service: string): ExpiredRecords | undefined {
    const { clock } = this.#options;
    const now = clock.now();
    let count = 0;
    let latest = -Infinity;
    for (const { record, renewal, deadline, hasProcessEnded } of this.#cache.values()) {
      if (record?.name !== service || hasProcessEnded || deadline > now) continue;
      count++;
      latest = Math.max(latest, renewal!.written);
    }
    return count === 0 ? undefined : { count, age: Math.max(0, clock.wall() - latest) };
  }

  unreadable(service?: string): string | undefined {
    for (const [name, { isFromNewerRelease, problem }] of this.#cache) {
      if (isFromNewerRelease && (service === undefined || groupOfName(name) === groupOf(service))) {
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
    const writtenAt = clock.wall();
    const endpoints = encodeEndpoints(record);
    const writer = { pid, hostname, process: detached ? undefined : processes?.own };
    const values = record.nodes.map((node) => ({
      node,
      name: recordName(record.name, record.version, node.id),
      bytes: encodeRecord(
        { service: { ...record, nodes: [node] }, endpoints: endpoints.name, written: writtenAt, ttl },
        writer,
      ),
    }));
    // Write the list of endpoints first, because the records refer to it.
    await this.#store.write("endpoints", { ...endpoints, ttl });
    for (const { name, bytes, node } of values) {
      await this.#checkNotNewer(name);
      const address = await this.#warnIfIdIsShared(record, { name, node });
      await this.#store.write("record", { name, bytes, ttl });
      const since = clock.now();
      this.#ownRecords.set(name, {
        address,
        bytes,
        monotonicWrittenAt: since,
        written: writtenAt,
        renewed: since,
        renewedWall: writtenAt,
      });
    }
  }

  async renew(record: ServiceRecord, ttl: number): Promise<boolean> {
    const { clock } = this.#options;
    const now = clock.now();
    const writtenAt = clock.wall();
    const renewals = new Map<string, OwnRecord>();
    for (const { id } of record.nodes) {
      const name = recordName(record.name, record.version, id);
      const ownRecord = this.#ownRecords.get(name);
      if (ownRecord === undefined || now - ownRecord.monotonicWrittenAt >= REWRITE_INTERVAL) return false;
      // Require a new registration if the renewal is late. Watchers may already consider the node dead, and they do not
      // notice renewals of dead nodes immediately.
      if (Math.max(now - ownRecord.renewed, writtenAt - ownRecord.renewedWall) > ttl * 0.75) return false;
      const bytes = await this.#store.read("record", name);
      if (bytes === undefined || !sameBytes(bytes, ownRecord.bytes)) return false;
      renewals.set(name, ownRecord);
    }
    for (const [name, ownRecord] of renewals) {
      const bytes = encodeRenewal({ written: writtenAt, ttl, registered: ownRecord.written });
      await this.#store.write("renewal", { name, bytes, ttl });
      ownRecord.renewed = now;
      ownRecord.renewedWall = writtenAt;
    }
    await this.#sweep();
    return true;
  }

  async remove(record: ServiceRecord): Promise<void> {
    for (const { id, address } of record.nodes) {
      const name = recordName(record.name, record.version, id);
      this.#ownRecords.delete(name);
      await this.#checkNotNewer(name);
      if (await this.#belongsToOtherNode(name, address)) {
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
      if (group === undefined || this.#lastPolledAt.has(undefined) || this.#lastPolledAt.has(group)) {
        changed();
      }
    });
  }

  unwatched(): void {
    this.#store.unwatched?.();
  }

  async close(): Promise<void> {
    await this.#store.close?.();
  }

  /**
   * Lists the records, and reads the changed ones. Returns `false` if a listed record was removed before it could be
   * read.
   */
  async #listRecords(group: string | undefined): Promise<boolean> {
    const values = await this.#store.list(group);
    const names = new Set(values.map(({ name }) => name));
    for (const name of this.#cache.keys()) {
      if ((group === undefined || groupOfName(name) === group) && !names.has(name)) this.#cache.delete(name);
    }
    const changedValues = values.filter(({ name, stamp }) =>
      stamp === undefined || this.#cache.get(name)?.stamp !== stamp
    );
    if (changedValues.length === 0) return true;
    for (let i = 0; i < changedValues.length; i += MAX_CONCURRENT_READS) {
      await Promise.all(
        changedValues.slice(i, i + MAX_CONCURRENT_READS).map((value) => this.#readRecord(value)),
      );
    }
    const usedEndpointLists = new Set([...this.#cache.values()].map(({ stored }) => stored?.endpoints));
    for (const name of this.#endpointsByName.keys()) {
      if (!usedEndpointLists.has(name)) this.#endpointsByName.delete(name);
    }
    return changedValues.every(({ name }) => this.#cache.has(name));
  }

  async #readRecord(value: StoredValue): Promise<void> {
    const { name } = value;
    const previousRecord = this.#cache.get(name);
    let { stamp, unfit: problem } = value;
    let storedRecord: StoredRecord | undefined;
    let record: ServiceRecord | undefined;
    let hasNewerFormat = false;
    try {
      const bytes = problem === undefined ? await value.read() : undefined;
      if (problem === undefined && bytes === undefined) {
        this.#cache.delete(name);
        return;
      }
      if (bytes !== undefined) storedRecord = decodeRecord(name, bytes);
    } catch (error) {
      hasNewerFormat = error instanceof NewerFormatError;
      const isInvalid = error instanceof TypeError || error instanceof SyntaxError;
      // Keep the previous record after a read error, such as too many open files. Such an error is no reason to drop a
      // node that was alive.
      if (!isInvalid && previousRecord?.record !== undefined) {
        this.#cache.set(name, { ...previousRecord, stamp: undefined });
        return;
      }
      if (isOutage(error)) throw error;
      // Clear the stamp, so that the record is read again next time: fixing the file's permissions would not change its
      // stamp.
      if (!isInvalid) stamp = undefined;
      problem = isInvalid ? messageOf(error) : `it cannot be read: ${messageOf(error)}`;
    }
    if (storedRecord !== undefined) {
      try {
        record = { ...storedRecord.service, endpoints: await this.#endpointsOf(storedRecord) };
      } catch (error) {
        if (isOutage(error)) throw error;
        problem = messageOf(error);
        stamp = undefined;
      }
    }
    if (problem !== undefined && problem !== previousRecord?.problem) {
      this.#options.log.warn("registry record is skipped", {
        record: this.#store.locate(name),
        why: problem,
      });
    }
    if (record === undefined || storedRecord === undefined) {
      this.#cache.set(name, {
        stamp,
        problem,
        isFromNewerRelease: hasNewerFormat,
        record: undefined,
        stored: storedRecord,
        renewal: undefined,
        renewalReadAt: -Infinity,
        deadline: -Infinity,
        hasProcessEnded: false,
      });
      return;
    }
    // Reuse the previous object if the content is equal, because other code detects changes by object identity.
    if (previousRecord?.record !== undefined && sameContent(previousRecord, storedRecord)) {
      record = previousRecord.record;
    }
    if (
      previousRecord?.record !== undefined && previousRecord.stored?.written === storedRecord.written &&
      previousRecord.stored.ttl === storedRecord.ttl
    ) {
      this.#cache.set(name, { ...previousRecord, stamp, record, stored: storedRecord });
      return;
    }
    const { clock } = this.#options;
    const lastPollAt = Math.max(
      this.#lastPolledAt.get(undefined) ?? -Infinity,
      this.#lastPolledAt.get(groupOfName(name)) ?? -Infinity,
    );
    const times = { now: clock.now(), wall: clock.wall(), lastLook: lastPollAt };
    const age = times.wall - storedRecord.written;
    this.#cache.set(name, {
      stamp,
      problem,
      record,
      stored: storedRecord,
      renewal: storedRecord,
      // A record that was written just now has no renewal yet, so its renewal counts as already checked.
      renewalReadAt: age >= 0 && age < storedRecord.ttl / 4 ? times.now : lastPollAt,
      deadline: deadlineOf(storedRecord, times),
      hasProcessEnded: false,
    });
  }

  async #endpointsOf({ endpoints: name }: StoredRecord): Promise<readonly EndpointRecord[]> {
    const cached = this.#endpointsByName.get(name);
    if (cached !== undefined) return cached;
    const bytes = await this.#store.read("endpoints", name);
    if (bytes === undefined) throw new TypeError("its list of endpoints is missing");
    const endpoints = this.#endpointsByName.get(name) ?? decodeEndpoints(name, bytes);
    this.#endpointsByName.set(name, endpoints);
    return endpoints;
  }

  /** Finds the nodes whose processes have ended, and removes their records. Returns whether it has found one. */
  async #findEnded(nodes: ReadonlyMap<string, CachedRecord>): Promise<boolean> {
    const { processes, log } = this.#options;
    if (processes === undefined) return false;
    const hasEndedByProcess = new Map<string, boolean>();
    for (const [name, cached] of nodes) {
      const id = cached.stored!.process;
      if (cached.hasProcessEnded || id === undefined) continue;
      let hasEnded = hasEndedByProcess.get(id);
      if (hasEnded === undefined) hasEndedByProcess.set(id, hasEnded = processes.hasEnded(id));
      if (!hasEnded) continue;
      cached.hasProcessEnded = true;
      try {
        const bytes = await this.#store.read("record", name);
        // Remove the record only if it still belongs to the ended process. A successor may have registered with the
        // same node id.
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
    return hasEndedByProcess.values().some(Boolean);
  }

  /** Reads the renewals that are due: four times per time to live, and once more before a node counts as dead. */
  async #readRenewals(nodes: ReadonlyMap<string, CachedRecord>): Promise<void> {
    const { clock } = this.#options;
    const now = clock.now();
    const dueNames: string[] = [];
    for (const [name, { renewal, renewalReadAt, deadline, hasProcessEnded }] of nodes) {
      if (hasProcessEnded) continue;
      if (now >= renewalReadAt + renewal!.ttl / 4 || (deadline <= now && renewalReadAt < deadline)) {
        dueNames.push(name);
      }
    }
    if (dueNames.length === 0) return;
    const renewalBytes = await this.#store.renewals(dueNames);
    const wallTime = clock.wall();
    for (const name of dueNames) {
      const cached = nodes.get(name)!;
      const renewal = decodeRenewal(renewalBytes.get(name));
      if (renewal?.registered === cached.stored!.written && !sameRenewal(renewal, cached.renewal!)) {
        cached.renewal = renewal;
        cached.deadline = deadlineOf(renewal, { now, wall: wallTime, lastLook: cached.renewalReadAt });
      }
      cached.renewalReadAt = now;
    }
  }

  /**
   * Warns once if another process uses the id of a node that this process has registered. The first registration is not
   * checked, because an existing record may then be left over from a crash before a restart.
   *
   * @returns The address to remember for the node.
   */
  async #warnIfIdIsShared(
    record: ServiceRecord,
    { name, node }: { readonly name: string; readonly node: Node },
  ): Promise<string> {
    const ownRecord = this.#ownRecords.get(name);
    if (ownRecord === undefined) return node.address;
    if (ownRecord.address !== node.address || !await this.#belongsToOtherNode(name, node.address)) {
      return ownRecord.address;
    }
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
      // Ignore other errors, because a damaged record may be overwritten.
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

  /**
   * Whether the stored record belongs to a node at a different address than `address`. An empty `address` matches any
   * address.
   */
  async #belongsToOtherNode(name: string, address: string): Promise<boolean> {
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
    if (now - this.#sweptAt < REWRITE_INTERVAL / 2) return;
    this.#sweptAt = now;
    await this.#store.sweep?.().catch((error) =>
      log.debug("cannot remove old registry records", { registry: this.name, error })
    );
  }
}

/**
 * Returns until when a node counts as alive after a new renewal, on the monotonic clock.
 *
 * A renewal that was written at time `t` is valid until `t + ttl` on the wall clock. A time in the future is treated as
 * now. The renewal was written after the reader's last poll, so it is also valid for at least `ttl` after that poll,
 * however the wall clock has changed.
 */
function deadlineOf(
  { written: writtenAt, ttl }: Renewal,
  { now, wall, lastLook: lastPollAt }: {
    readonly now: number;
    readonly wall: number;
    readonly lastLook: number;
  },
): number {
  return Math.max(now + ttl - Math.max(0, wall - writtenAt), lastPollAt + ttl);
}

/**
 * Whether an error means that the whole store has failed, rather than that one record is missing or damaged. A file
 * without read permission is not an outage: that record is only skipped.
 */
function isOutage(error: unknown): boolean {
  return error instanceof MuonError && error.status === "unavailable" && !isDenied(error.cause);
}

function sameRenewal(a: Renewal, b: Renewal): boolean {
  return a.written === b.written && a.ttl === b.ttl && a.registered === b.registered;
}

function sameContent({ stored }: CachedRecord, other: StoredRecord): boolean {
  return stored!.endpoints === other.endpoints && sameRecord(stored!.service, other.service);
}

function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && a.every((byte, i) => byte === b[i]);
}

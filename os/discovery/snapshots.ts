/**
 * Responds to the polls of many clients with few reads of the registry.
 *
 * @module
 */

import type { ServiceRecord } from "../../runtime/base/model/record/record.ts";
import type { Snapshot, SnapshotRequest } from "../../runtime/registry/muon/snapshot.ts";
import type { Registry } from "../../runtime/registry/registry.ts";
import { deadlineIn, until } from "../../runtime/base/system/phases.ts";
import { uuid } from "../../runtime/base/system/entropy.ts";
import type { System } from "../../runtime/base/system/platform.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { allRecords } from "../shared/registered_nodes.ts";

/** How long the result of a registry read is reused for other clients, in ms. */
const CACHE_TTL = 250;
/** The timeout of a registry read, in ms. */
const READ_TIMEOUT = 5_000;
/**
 * The maximum number of service names in the cache. A full cache is cleared. The limit is needed because clients may
 * request any name.
 */
const MAX_CACHED_NAMES = 10_000;

/** The records of one service, or of all services. `version` changes whenever the records change. */
interface VersionedRecords {
  readonly records: readonly ServiceRecord[];
  readonly json: string;
  readonly version: number;
}

interface CacheEntry {
  content?: VersionedRecords;
  /** The latest read, and the time until which its result is reused, in ms on the monotonic clock. */
  read?: { readonly result: Promise<VersionedRecords>; expires: number } | undefined;
}

/** Implements `Registry.Snapshot`. */
export class Snapshots {
  readonly #registry: Registry;
  readonly #system: System;
  readonly #instanceId: string;
  /** The cache by service name. The key `undefined` stands for all services. */
  readonly #cache = new Map<string | undefined, CacheEntry>();
  #version = 0;

  constructor(registry: Registry, system: System) {
    this.#registry = registry;
    this.#system = system;
    this.#instanceId = uuid(system.entropy);
  }

  async get({ services, tag: clientTag }: SnapshotRequest): Promise<Snapshot> {
    const contents = await Promise.all(
      Array.from(new Set<string | undefined>(services ?? [undefined]), (name) => this.#cachedRecords(name)),
    );
    const instanceId = this.#instanceId;
    const tag = [instanceId, ...contents.map(({ version }) => version)].join(".");
    return tag === clientTag
      ? { instance: instanceId, tag }
      : { instance: instanceId, tag, records: contents.flatMap(({ records }) => records) };
  }

  /** Invalidates the cached reads that include a service. Call it after a write, so that the next poll sees the change. */
  changed(service: string): void {
    for (const name of [service, undefined]) {
      const entry = this.#cache.get(name);
      if (entry !== undefined) entry.read = undefined;
    }
  }

  #cachedRecords(name: string | undefined): Promise<VersionedRecords> {
    const { clock } = this.#system;
    if (this.#cache.size >= MAX_CACHED_NAMES) this.#cache.clear();
    const entry = this.#cache.get(name) ?? {};
    this.#cache.set(name, entry);
    if (entry.read !== undefined && clock.now() < entry.read.expires) return entry.read.result;
    const result: Promise<VersionedRecords> = this.#readRecords(name).then((records) => {
      const json = JSON.stringify(records);
      return json === entry.content?.json
        ? entry.content
        : entry.content = { records, json, version: ++this.#version };
    }).finally(() => void (latestRead.expires = clock.now() + CACHE_TTL));
    const latestRead = entry.read = { result, expires: Infinity };
    return result;
  }

  async #readRecords(name: string | undefined): Promise<readonly ServiceRecord[]> {
    using deadline = deadlineIn(this.#system.clock, READ_TIMEOUT);
    const { signal } = deadline;
    const registry = this.#registry;
    try {
      return await until(
        signal,
        name === undefined ? allRecords(registry, signal) : registry.getService(name, { signal }),
      );
    } catch (error) {
      throw signal.aborted
        ? new MuonError("unavailable", `The ${registry.name} registry does not respond`)
        : error;
    }
  }
}

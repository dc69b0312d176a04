/**
 * Responds to the polls of many clients with few reads of the registry.
 *
 * @module
 */

import type { ServiceRecord } from "../../runtime/model/record/record.ts";
import type { Snapshot, SnapshotRequest } from "../../runtime/registry/muon/snapshot.ts";
import type { Registry } from "../../runtime/registry/registry.ts";
import { deadlineIn, until } from "../../runtime/mesh/phases.ts";
import { uuid } from "../../runtime/system/entropy.ts";
import type { System } from "../../runtime/system/platform.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { allRecords } from "../nodes/places.ts";

/** How long a read serves other clients, in ms. */
const FRESH = 250;
/** How long a read may take, in ms. */
const TIMEOUT = 5_000;
/** Names that are remembered. With more, all are forgotten: clients may ask for any name. */
const MOST_KEPT = 10_000;

/** The records of one service, or of all. Each content has a version of its own. */
interface Content {
  readonly records: readonly ServiceRecord[];
  readonly json: string;
  readonly version: number;
}

interface Kept {
  content?: Content;
  /** The latest read, and until when it serves others, in ms on the steady clock. */
  read?: { readonly result: Promise<Content>; expires: number } | undefined;
}

/** Implements `Registry.Snapshot`. */
export class Snapshots {
  readonly #registry: Registry;
  readonly #system: System;
  readonly #instance: string;
  /** By name; `undefined`: all services. */
  readonly #kept = new Map<string | undefined, Kept>();
  #version = 0;

  constructor(registry: Registry, system: System) {
    this.#registry = registry;
    this.#system = system;
    this.#instance = uuid(system.entropy);
  }

  async get({ services, tag: known }: SnapshotRequest): Promise<Snapshot> {
    const contents = await Promise.all(
      Array.from(new Set<string | undefined>(services ?? [undefined]), (name) => this.#content(name)),
    );
    const instance = this.#instance;
    const tag = [instance, ...contents.map(({ version }) => version)].join(".");
    return tag === known
      ? { instance, tag }
      : { instance, tag, records: contents.flatMap(({ records }) => records) };
  }

  /** Call it after a write, so that the next poll sees the change. */
  changed(service: string): void {
    for (const name of [service, undefined]) {
      const kept = this.#kept.get(name);
      if (kept !== undefined) kept.read = undefined;
    }
  }

  #content(name: string | undefined): Promise<Content> {
    const { clock } = this.#system;
    if (this.#kept.size >= MOST_KEPT) this.#kept.clear();
    const kept = this.#kept.get(name) ?? {};
    this.#kept.set(name, kept);
    if (kept.read !== undefined && clock.now() < kept.read.expires) return kept.read.result;
    const result: Promise<Content> = this.#read(name).then((records) => {
      const json = JSON.stringify(records);
      return json === kept.content?.json
        ? kept.content
        : kept.content = { records, json, version: ++this.#version };
    }).finally(() => void (read.expires = clock.now() + FRESH));
    const read = kept.read = { result, expires: Infinity };
    return result;
  }

  async #read(name: string | undefined): Promise<readonly ServiceRecord[]> {
    using deadline = deadlineIn(this.#system.clock, TIMEOUT);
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

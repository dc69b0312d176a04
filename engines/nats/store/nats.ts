/**
 * The store `nats`: the bucket `muon` of NATS KV, with the package `@nats-io/kv`. NATS writes one key at a time,
 * so commits of several use {@link Intents}, or in format 1 a {@link Journal}.
 *
 * @module
 */

import type { KV, KvEntry as NatsEntry, Kvm } from "@nats-io/kv";
import { failureOf } from "../../../runtime/engine_support/errors.ts";
import { CODES, JetStreamApi } from "../client/jetstream.ts";
import { connectNats, isNatsDown, type Nats } from "../client/nats.ts";
import { MuonError } from "../../../runtime/model/errors.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import { type Clock, sleep } from "../../../runtime/system/clock.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import { loadPackage, rethrow } from "../../../runtime/system/packages.ts";
import { fromBase64, looseText, plainBytes } from "../../../runtime/util/bytes.ts";
import { bucketOf, type KvAbilities, type KvOptions } from "../../../os/store/kv.ts";
import {
  type Backend,
  escapeKey,
  HEADER,
  type Swap,
  unescapeKey,
  type Versioned,
  VersionedKv,
} from "../../../os/store/versioned.ts";
import { Feeds } from "../../../os/store/drivers/feeds.ts";
import { Intents } from "./intents.ts";
import { Journal, type JournalState } from "./journal.ts";
import { openBucket } from "./bucket.ts";

/** The keys that are used only once: those of events, and the records of commits. */
const USED_ONCE = /^muon\.(outbox(\.for|\.later|\.due)?|journal)\//;
/** How long a delete marker stays, in ms. A watch that has not seen it by then would miss the delete. */
const MARKER = { usedOnce: 5_000, other: 600_000 } as const;
/** Room for the headers of a message, in bytes. */
const HEADERS = 1_024;
/** How often a watch checks that it is not behind, in ms. */
const CHECK = 2_000;

/** How often a list begins. While keys are written, one in five ends just before the newest write. */
const LIST_TRIES = 20;

interface NatsBackendOptions {
  /** Name of the bucket. */
  readonly bucket: string;
  readonly replicas: number | undefined;
  readonly manager: Kvm;
  readonly clock: Clock;
  readonly log: Logger;
}

/** A message as `STREAM.MSG.GET` returns it, in base64. */
interface Message {
  readonly seq: number;
  readonly data?: string;
  readonly hdrs?: string;
}

class NatsBackend implements Backend {
  readonly name = "nats";
  readonly can: KvAbilities;
  readonly state: JournalState = { isNew: false, retired: false };
  readonly #nats: Nats;
  readonly #api: JetStreamApi;
  readonly #options: NatsBackendOptions;
  readonly #unlisten: () => void;
  readonly #feeds = new Feeds((prefix, signal) => this.#feed(prefix, signal));
  readonly #warned = new Set<string>();
  /** The delete markers of this process that are to be removed: their versions by key, for each lifetime. */
  readonly #markers = new Map<number, Map<string, number>>();
  #opening: Promise<KV> | undefined;

  constructor(nats: Nats, options: NatsBackendOptions) {
    const maxValue = (nats.connection.info?.max_payload ?? 2 ** 20) - HEADERS - HEADER;
    this.can = { steps: 1, durable: true, minTtl: 1, maxValue };
    this.#nats = nats;
    this.#api = new JetStreamApi(nats, options);
    this.#options = options;
    // The server may come back without the bucket, or with an older copy.
    this.#unlisten = nats.onReconnect(() => this.#forget());
  }

  async read(key: string): Promise<Versioned> {
    const { seq = 0, data = "", hdrs = "" } = await this.#use("read", () => this.#last(subjectOf(key))) ?? {};
    const isMarker = /^(KV-Operation|Nats-Marker-Reason):/im.test(looseText(fromBase64(hdrs)));
    return { key, data: seq === 0 || isMarker ? undefined : fromBase64(data), version: seq };
  }

  scan(prefix: string, options?: KvOptions): Promise<Versioned[]> {
    return this.#use("list", async (bucket) => {
      const filter = filterOf(prefix);
      const latest = new Map<string, Versioned>();
      // The client ends a list without an error if its server is lost, and that server may be a replica that lags.
      for (let seen = 0, end = await this.#lastVersion(filter), tries = 0; seen < end; tries++) {
        if (tries === LIST_TRIES) throw new Error("the list stays incomplete");
        const entries = await this.#nats.startConsumer(() => bucket.history({ key: filter }));
        const unlisten = this.#nats.onDisconnect(() => entries.stop(new Error("the connection was lost")));
        try {
          latest.clear();
          for await (const entry of entries) {
            options?.progressed?.();
            const found = versionedOf(entry);
            latest.set(found.key, found);
            seen = found.version;
            const age = this.#options.clock.wall() - entry.created.getTime();
            if (found.data === undefined && age >= this.#lifeOfMarker(found.key)) this.#dropMarker(found);
            // If keys are overwritten meanwhile, the server counts too many pending entries, and the client waits for them.
            if (seen >= end && seen >= (end = await this.#lastVersion(filter))) break;
          }
        } finally {
          unlisten();
        }
        if (seen < end) end = Math.min(end, await this.#lastVersion(filter));
      }
      return [...latest.values()];
    });
  }

  async swap([step]: readonly Swap[], { signal }: KvOptions = {}): Promise<number | undefined> {
    // A single check is complete when the entry has been read.
    if (step?.data === undefined) return step?.version ?? 0;
    if (step.data === null && step.version === 0) return 0;
    return await this.#use("write", async () => {
      try {
        return await this.#publish(step, signal);
      } catch (error) {
        if (step.data !== null || failureOf(error) !== "full") throw error;
        return await this.#deleteWhileFull(step);
      }
    });
  }

  async isCreated(): Promise<boolean> {
    const { error } = await this.#api.call(`STREAM.INFO.KV_${this.#options.bucket}`, {
      expected: [CODES.noStream],
    });
    return error === undefined;
  }

  changes(prefix: string, signal: AbortSignal): AsyncIterable<string | undefined> {
    // The server filters only by bucket.
    return this.#feeds.keys(prefix.slice(0, prefix.indexOf("/") + 1), { signal, clock: this.#options.clock });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#unlisten();
    await this.#nats[Symbol.asyncDispose]();
  }

  async #publish({ key, data, version }: Swap, signal?: AbortSignal): Promise<number | undefined> {
    const { bucket } = this.#options;
    const headers = version === undefined && data ? undefined : this.#nats.createHeaders();
    if (version !== undefined) headers!.set("Nats-Expected-Last-Subject-Sequence", String(version));
    if (!data) headers!.set("KV-Operation", "DEL");
    const { seq, error } = await this.#api.publish(`$KV.${bucket}.${subjectOf(key)}`, {
      data: data ?? new Uint8Array(),
      headers,
      expected: [CODES.wrongSequence, CODES.sequenceInFlight],
      signal,
    });
    if (error !== undefined) return undefined;
    if (!data) this.#dropMarkerLater(key, seq!);
    return seq;
  }

  /** A full bucket has no room for a delete marker, until the entry itself is gone. */
  async #deleteWhileFull({ key, version: wanted }: Swap): Promise<number | undefined> {
    const { version } = await this.read(key);
    if (wanted !== undefined && wanted !== version) return undefined;
    if (version === 0) return 0;
    if (await this.#purge({ key, version }) === 0) return undefined;
    // For the watches.
    return await this.#publish({ key, data: null, version: 0 }).catch(() => 0) ?? 0;
  }

  async *#feed(prefix: string, signal: AbortSignal): AsyncGenerator<readonly Versioned[], void> {
    const filter = filterOf(prefix);
    // Before the watch, so that it misses nothing even if it reads from a replica that lags.
    let seen = await this.#use("watch", () => this.#lastVersion(">"));
    const options = { key: filter, resumeFromRevision: seen + 1, headers_only: true };
    const watch = await this.#use("watch", (bucket) => this.#nats.startConsumer(() => bucket.watch(options)));
    const end = new AbortController();
    const stop = (): void => {
      end.abort();
      watch.stop();
    };
    const unlisten = this.#nats.onDisconnect(stop);
    signal.addEventListener("abort", stop, { once: true });
    if (signal.aborted) stop();
    // The watch is served by one server of a cluster, whose loss the client notices late or never.
    (async () => {
      for (let due = 0; seen >= due;) {
        due = await this.#lastVersion(filter);
        await sleep(this.#options.clock, CHECK, { signal: end.signal, background: true });
      }
    })().then(stop, stop);
    try {
      yield [];
      for await (const entry of watch) {
        seen = entry.revision;
        yield [versionedOf(entry)];
      }
    } catch (error) {
      throw this.#nats.error("watch", error);
    } finally {
      unlisten();
      stop();
    }
  }

  /** Asks the leader for the last message of the keys that match a filter. */
  async #last(filter: string): Promise<Message | undefined> {
    const { bucket } = this.#options;
    const body = { last_by_subj: `$KV.${bucket}.${filter}` };
    const operation = `STREAM.MSG.GET.KV_${bucket}`;
    const { message, error } = await this.#api.call<{ message: Message }>(operation, {
      body,
      expected: [CODES.noMessage, CODES.noStream],
    });
    if (error?.err_code === CODES.noStream) {
      throw this.#api.error("unreachable", "the bucket has been deleted");
    }
    return message;
  }

  async #lastVersion(filter: string): Promise<number> {
    return (await this.#last(filter))?.seq ?? 0;
  }

  /** In format 1, a marker keeps a frozen writer from creating its key again. For an event, that is only one more delivery. */
  #lifeOfMarker(key: string): number {
    return USED_ONCE.test(key) ? MARKER.usedOnce : this.state.retired ? MARKER.other : Infinity;
  }

  #dropMarkerLater(key: string, version: number): void {
    const life = this.#lifeOfMarker(key);
    if (life === Infinity) return;
    if (!this.#markers.has(life)) {
      const { clock } = this.#options;
      const batch = new Map<string, number>();
      this.#markers.set(life, batch);
      clock.after(life, () => {
        this.#markers.delete(life);
        clock.after(life, () => void this.#dropAll(batch));
      });
    }
    this.#markers.get(life)!.set(key, version);
  }

  async #dropAll(markers: ReadonlyMap<string, number>): Promise<void> {
    try {
      for (const [key, version] of markers) {
        // It may have been written since, and a bucket that was replaced uses the versions again.
        const found = await this.read(key);
        if (found.data === undefined && found.version === version) await this.#purge(found);
      }
    } catch {
      // The next list of their bucket removes them.
    }
  }

  #dropMarker(marker: Versioned): void {
    this.#purge(marker).catch(() => {}); // The next list tries again.
  }

  /** Removes the messages of a key up to a version, and returns their number. Later writes stay. */
  async #purge({ key, version }: Pick<Versioned, "key" | "version">): Promise<number> {
    const { bucket } = this.#options;
    const body = { filter: `$KV.${bucket}.${subjectOf(key)}`, seq: version + 1 };
    return (await this.#api.call<{ purged: number }>(`STREAM.PURGE.KV_${bucket}`, { body })).purged ?? 0;
  }

  async #use<T>(doing: string, work: (bucket: KV) => Promise<T>): Promise<T> {
    try {
      if (this.#opening === undefined) {
        this.#opening = this.#open().catch((error) => (this.#forget(), Promise.reject(error)));
      }
      return await work(await this.#opening);
    } catch (error) {
      if (failureOf(error) === "unreachable") this.#forget();
      throw this.#nats.error(doing, error);
    }
  }

  async #open(): Promise<KV> {
    const { bucket, replicas, manager, log } = this.#options;
    const { isNew, warnings } = await openBucket(bucket, { nats: this.#nats, api: this.#api, replicas });
    this.state.isNew = isNew;
    for (const warning of warnings) {
      if (!this.#warned.has(warning)) log.warn(warning, { stream: `KV_${bucket}` });
      this.#warned.add(warning);
    }
    return await manager.open(bucket, { allow_direct: false });
  }

  #forget(): void {
    this.#opening = undefined;
    this.state.retired = false;
  }
}

/** `orders/42` becomes `orders.42`, so that the server can filter by bucket. */
function subjectOf(key: string): string {
  const bucket = bucketOf(key);
  return bucket === ""
    ? escapeKey(key)
    : `${escapeKey(bucket)}.${escapeKey(key.slice(bucket.length + 1)) || "="}`;
}

function filterOf(prefix: string): string {
  return bucketOf(prefix) === "" ? ">" : `${escapeKey(bucketOf(prefix))}.>`;
}

function versionedOf({ key, operation, value, revision }: NatsEntry): Versioned {
  return {
    key: unescapeKey(key.replace(".", "/").replace(/=$/, "")),
    data: operation === "PUT" ? plainBytes(value) : undefined,
    version: revision,
  };
}

export default definePlugin({
  kind: "kv",
  name: "nats",
  namespaces: true,
  flags: {
    jetstream_replicas: { type: "number", help: "How many servers of a cluster keep a new store" },
  },
  async create({ address, namespace, options, tls, log, system }) {
    const { clock, platform } = system;
    const { Kvm } = await loadPackage<typeof import("@nats-io/kv")>("@nats-io/kv", {
      neededBy: "NATS",
      load: async () => {
        try {
          return await import("@nats-io/kv");
        } catch (error) {
          rethrow(error);
        }
      },
    });
    const nats = await connectNats({ address, tls, log, clock, platform }).catch((cause) => {
      throw isNatsDown(cause) ? new MuonError("unavailable", cause.message, { id: "muon.kv", cause }) : cause;
    });
    const backend = new NatsBackend(nats, {
      bucket: namespace === undefined ? "muon" : `muon_ns_${namespace}`,
      replicas: options.jetstream_replicas,
      manager: new Kvm(nats.connection),
      clock,
      log,
    });
    return new VersionedKv(new Journal(new Intents(backend, system), backend.state), clock);
  },
});

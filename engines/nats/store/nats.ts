/**
 * The store `nats`: it keeps entries in the bucket `muon` of NATS KV, with the package `@nats-io/kv`. NATS writes only
 * one key at a time, so a commit of several keys uses {@link IntentBackend}.
 *
 * @module
 */

import type { KV, KvEntry as NatsEntry, Kvm } from "@nats-io/kv";
import { DataLossCheck, type DataLossOptions } from "../../shared/data_loss.ts";
import { failureOf } from "../../../runtime/base/system/server_errors.ts";
import { JETSTREAM_CODES, JetStreamApi } from "../client/jetstream.ts";
import { isServerDown } from "../../../runtime/base/system/server_errors.ts";
import { connectNats, type Nats } from "../client/nats.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import { loadPackage, rethrow } from "../../../runtime/base/system/packages.ts";
import { fromBase64, looseText, plainBytes } from "../../../runtime/base/util/bytes.ts";
import { bucketOf, type KvAbilities, type KvOptions } from "../../../os/store/kv.ts";
import {
  type Backend,
  escapeKey,
  MAX_VALUE_HEADER_BYTES,
  SharedChangeFeeds,
  type Swap,
  unescapeKey,
  type Versioned,
  VersionedKv,
} from "../../../os/store/driver.ts";
import { IntentBackend } from "./intents.ts";
import { Journal, type JournalState } from "./journal.ts";
import { openBucket } from "./bucket.ts";

/** Matches the keys that are used only once: the keys of outbox events and of commit records. */
const SINGLE_USE_KEY_PATTERN = /^muon\.(outbox(\.for|\.later|\.due)?|journal)\//;
/** How long a delete marker is kept, in ms. A watch that has not seen the marker by then would miss the deletion. */
const DELETE_MARKER_TTL = { usedOnce: 5_000, other: 600_000 } as const;
/** The bytes that are reserved for the NATS headers of a message. */
const RESERVED_HEADER_BYTES = 1_024;
/** How often a watch checks that it has not fallen behind the bucket, in ms. */
const WATCH_LAG_CHECK_INTERVAL = 2_000;

/**
 * The maximum number of attempts to list a bucket. While keys are being written, one list in five ends just before the
 * newest write.
 */
const MAX_LIST_ATTEMPTS = 20;

interface NatsBackendOptions extends DataLossOptions {
  /** Name of the bucket. */
  readonly bucket: string;
  readonly replicas: number | undefined;
  readonly manager: Kvm;
  readonly clock: Clock;
  readonly log: Logger;
}

/** A message as `STREAM.MSG.GET` returns it, with its data and headers in base64. */
interface StreamMessage {
  readonly seq: number;
  readonly data?: string;
  readonly hdrs?: string;
}

class NatsBackend implements Backend {
  readonly name = "nats";
  readonly can: KvAbilities;
  readonly state: JournalState = { retired: false };
  readonly #nats: Nats;
  readonly #api: JetStreamApi;
  readonly #options: NatsBackendOptions;
  readonly #removeReconnectListener: () => void;
  readonly #changeFeeds = new SharedChangeFeeds((prefix, signal) => this.#watchEntries(prefix, signal));
  readonly #loggedWarnings = new Set<string>();
  readonly #dataLoss: DataLossCheck;
  /**
   * The delete markers that this process has written and still has to remove. For each marker lifetime, it has the
   * markers' versions by key.
   */
  readonly #markersToPurge = new Map<number, Map<string, number>>();
  #bucketPromise: Promise<KV> | undefined;

  constructor(nats: Nats, options: NatsBackendOptions) {
    const maxValue = (nats.connection.info?.max_payload ?? 2 ** 20) - RESERVED_HEADER_BYTES -
      MAX_VALUE_HEADER_BYTES;
    this.can = { steps: 1, durable: true, minTtl: 1, maxValue };
    this.#nats = nats;
    this.#api = new JetStreamApi(nats, options);
    this.#options = options;
    this.#dataLoss = new DataLossCheck("nats-store", options);
    // Open the bucket again after a reconnect, because the server may come back without the bucket, or with an older
    // copy.
    this.#removeReconnectListener = nats.onReconnect(() => this.#resetBucketState());
  }

  async read(key: string): Promise<Versioned> {
    const { seq = 0, data = "", hdrs = "" } =
      await this.#withBucket("read", () => this.#lastMessage(subjectOf(key))) ?? {};
    const isDeleteMarker = /^(KV-Operation|Nats-Marker-Reason):/im.test(looseText(fromBase64(hdrs)));
    return { key, data: seq === 0 || isDeleteMarker ? undefined : fromBase64(data), version: seq };
  }

  scan(prefix: string, options?: KvOptions): Promise<Versioned[]> {
    return this.#withBucket("list", async (bucket) => {
      const filter = filterOf(prefix);
      const latestByKey = new Map<string, Versioned>();
      // Repeat the list until it includes the latest version. The client ends a list without an error if its server is
      // lost, and that server may be a lagging replica.
      for (
        let seenVersion = 0, endVersion = await this.#lastVersion(filter), attemptCount = 0;
        seenVersion < endVersion;
        attemptCount++
      ) {
        if (attemptCount === MAX_LIST_ATTEMPTS) throw new Error("the list stays incomplete");
        const entries = await this.#nats.startConsumer(() => bucket.history({ key: filter }));
        const removeDisconnectListener = this.#nats.onDisconnect(() =>
          entries.stop(new Error("the connection was lost"))
        );
        try {
          latestByKey.clear();
          for await (const entry of entries) {
            options?.progressed?.();
            const versionedEntry = versionedOf(entry);
            latestByKey.set(versionedEntry.key, versionedEntry);
            seenVersion = versionedEntry.version;
            const age = this.#options.clock.wall() - entry.created.getTime();
            if (versionedEntry.data === undefined && age >= this.#markerTtlOf(versionedEntry.key)) {
              this.#dropMarker(versionedEntry);
            }
            // Stop at the latest version. If keys are overwritten during the list, the server counts too many pending
            // entries, and the client would keep waiting for them.
            if (seenVersion >= endVersion && seenVersion >= (endVersion = await this.#lastVersion(filter))) {
              break;
            }
          }
        } finally {
          removeDisconnectListener();
        }
        if (seenVersion < endVersion) endVersion = Math.min(endVersion, await this.#lastVersion(filter));
      }
      return [...latestByKey.values()];
    });
  }

  async swap([step]: readonly Swap[], { signal }: KvOptions = {}): Promise<number | undefined> {
    // A step that only checks a version needs no write, because the caller has already read the entry.
    if (step?.data === undefined) return step?.version ?? 0;
    if (step.data === null && step.version === 0) return 0;
    return await this.#withBucket("write", async () => {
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
      expected: [JETSTREAM_CODES.noStream],
    });
    return error === undefined;
  }

  changes(prefix: string, signal: AbortSignal): AsyncIterable<string | undefined> {
    // Watch the whole bucket of the prefix, because the server can filter only by bucket.
    return this.#changeFeeds.keys(prefix.slice(0, prefix.indexOf("/") + 1), {
      signal,
      clock: this.#options.clock,
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#removeReconnectListener();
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
      expected: [JETSTREAM_CODES.wrongSequence, JETSTREAM_CODES.sequenceInFlight],
      signal,
    });
    if (error !== undefined) return undefined;
    if (!data) this.#dropMarkerLater(key, seq!);
    return seq;
  }

  /**
   * Deletes a key in a full bucket by purging its entry first, because the bucket has no capacity for a delete marker
   * until the entry is gone.
   */
  async #deleteWhileFull({ key, version: expectedVersion }: Swap): Promise<number | undefined> {
    const { version } = await this.read(key);
    if (expectedVersion !== undefined && expectedVersion !== version) return undefined;
    if (version === 0) return 0;
    if (await this.#purgeKey({ key, version }) === 0) return undefined;
    // Write a delete marker, so that watches see the deletion.
    return await this.#publish({ key, data: null, version: 0 }).catch(() => 0) ?? 0;
  }

  async *#watchEntries(prefix: string, signal: AbortSignal): AsyncGenerator<readonly Versioned[], void> {
    const filter = filterOf(prefix);
    // Get the latest version before starting the watch, so that the watch misses nothing even if it reads from a
    // lagging replica.
    let seenVersion = await this.#withBucket("watch", () => this.#lastVersion(">"));
    const options = { key: filter, resumeFromRevision: seenVersion + 1, headers_only: true };
    const watch = await this.#withBucket(
      "watch",
      (bucket) => this.#nats.startConsumer(() => bucket.watch(options)),
    );
    const stopController = new AbortController();
    const stop = (): void => {
      stopController.abort();
      watch.stop();
    };
    const removeDisconnectListener = this.#nats.onDisconnect(stop);
    signal.addEventListener("abort", stop, { once: true });
    if (signal.aborted) stop();
    // Stop the watch if it falls behind the bucket. One server of a cluster serves the watch, and the client notices
    // the loss of that server late or never.
    (async () => {
      for (let expectedVersion = 0; seenVersion >= expectedVersion;) {
        expectedVersion = await this.#lastVersion(filter);
        await sleep(this.#options.clock, WATCH_LAG_CHECK_INTERVAL, {
          signal: stopController.signal,
          background: true,
        });
      }
    })().then(stop, stop);
    try {
      yield [];
      for await (const entry of watch) {
        seenVersion = entry.revision;
        yield [versionedOf(entry)];
      }
    } catch (error) {
      throw this.#nats.error("watch", error);
    } finally {
      removeDisconnectListener();
      stop();
    }
  }

  /** Fetches from the leader the last message among the keys that match a filter. */
  async #lastMessage(filter: string): Promise<StreamMessage | undefined> {
    const { bucket } = this.#options;
    const body = { last_by_subj: `$KV.${bucket}.${filter}` };
    const apiOperation = `STREAM.MSG.GET.KV_${bucket}`;
    const { message, error } = await this.#api.call<{ message: StreamMessage }>(apiOperation, {
      body,
      expected: [JETSTREAM_CODES.noMessage, JETSTREAM_CODES.noStream],
    });
    if (error?.err_code === JETSTREAM_CODES.noStream) {
      throw this.#api.error("unreachable", "the bucket has been deleted");
    }
    return message;
  }

  async #lastVersion(filter: string): Promise<number> {
    return (await this.#lastMessage(filter))?.seq ?? 0;
  }

  /** Returns how long the delete marker of a key is kept, in ms. */
  #markerTtlOf(key: string): number {
    return SINGLE_USE_KEY_PATTERN.test(key) ? DELETE_MARKER_TTL.usedOnce : DELETE_MARKER_TTL.other;
  }

  #dropMarkerLater(key: string, version: number): void {
    const ttl = this.#markerTtlOf(key);
    if (!this.#markersToPurge.has(ttl)) {
      const { clock } = this.#options;
      const batch = new Map<string, number>();
      this.#markersToPurge.set(ttl, batch);
      clock.after(ttl, () => {
        this.#markersToPurge.delete(ttl);
        clock.after(ttl, () => void this.#purgeMarkers(batch));
      });
    }
    this.#markersToPurge.get(ttl)!.set(key, version);
  }

  async #purgeMarkers(markers: ReadonlyMap<string, number>): Promise<void> {
    try {
      for (const [key, version] of markers) {
        // Check that the marker is still there. The key may have been written since, and a bucket that was replaced
        // reuses the same versions.
        const currentEntry = await this.read(key);
        if (currentEntry.data === undefined && currentEntry.version === version) {
          await this.#purgeKey(currentEntry);
        }
      }
    } catch {
      // Ignore the error. The next list of the bucket removes the remaining markers.
    }
  }

  #dropMarker(marker: Versioned): void {
    this.#purgeKey(marker).catch(() => {}); // If the purge fails, the next list tries again.
  }

  /** Removes the messages of a key up to a version, and returns how many were removed. Later writes are kept. */
  async #purgeKey({ key, version }: Pick<Versioned, "key" | "version">): Promise<number> {
    const { bucket } = this.#options;
    const body = { filter: `$KV.${bucket}.${subjectOf(key)}`, seq: version + 1 };
    return (await this.#api.call<{ purged: number }>(`STREAM.PURGE.KV_${bucket}`, { body })).purged ?? 0;
  }

  async #withBucket<T>(action: string, work: (bucket: KV) => Promise<T>): Promise<T> {
    try {
      if (this.#bucketPromise === undefined) {
        this.#bucketPromise = this.#openBucket().catch((
          error,
        ) => (this.#resetBucketState(), Promise.reject(error)));
      }
      return await work(await this.#bucketPromise);
    } catch (error) {
      if (failureOf(error) === "unreachable") this.#resetBucketState();
      throw this.#nats.error(action, error);
    }
  }

  async #openBucket(): Promise<KV> {
    const { bucket, replicas, manager, log } = this.#options;
    const warnings = await openBucket(bucket, {
      nats: this.#nats,
      api: this.#api,
      replicas,
      dataLoss: this.#dataLoss,
    });
    for (const warning of warnings) {
      if (!this.#loggedWarnings.has(warning)) log.warn(warning, { stream: `KV_${bucket}` });
      this.#loggedWarnings.add(warning);
    }
    return await manager.open(bucket, { allow_direct: false });
  }

  #resetBucketState(): void {
    this.#bucketPromise = undefined;
    this.state.retired = false;
  }
}

/** Converts a key to a subject. `orders/42` becomes `orders.42`, so that the server can filter by bucket. */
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
  async create({ address, namespace, options, acceptDataLoss, tls, log, system }) {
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
      throw isServerDown(cause)
        ? new MuonError("unavailable", cause.message, { id: "muon.kv", cause })
        : cause;
    });
    const backend = new NatsBackend(nats, {
      bucket: namespace === undefined ? "muon" : `muon_ns_${namespace}`,
      replicas: options.jetstream_replicas,
      acceptDataLoss,
      // `@nats-io/kv` may have an older copy of the core package, with its own types.
      manager: new Kvm(nats.connection as never),
      clock,
      log,
    });
    return new VersionedKv(new Journal(new IntentBackend(backend, system), backend.state), clock);
  },
});

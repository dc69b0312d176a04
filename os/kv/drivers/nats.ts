/**
 * The store `nats`: the bucket `muon` of NATS KV, with the package `@nats-io/kv`. NATS writes one key at a time,
 * so commits go through a {@link Journal}.
 *
 * @module
 */

import type { KV, KvEntry as NatsEntry, Kvm } from "@nats-io/kv";
import type { Msg } from "@nats-io/transport-node";
import { MuonError } from "../../../runtime/model/errors.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import type { Clock } from "../../../runtime/system/clock.ts";
import { loadPackage, rethrow } from "../../../runtime/system/packages.ts";
import { plainBytes } from "../../../runtime/util/bytes.ts";
import { connectNats, isNatsDown, type Nats } from "../../../runtime/engine/nats.ts";
import { Journal } from "./journal.ts";
import { bucketOf, type KvAbilities } from "../kv.ts";
import {
  type Backend,
  escapeKey,
  HEADER,
  type Swap,
  unescapeKey,
  type Versioned,
  VersionedKv,
} from "../versioned.ts";

const BUCKET = "muon";
/** The keys of an outbox that are used once. */
const OUTBOX = ["", ".for", ".later", ".due"].map((part) => `${escapeKey(`muon.outbox${part}`)}.`);
/** How long the delete marker of an event stays, in ms. */
const MARKER = 5_000;
/** JetStream's codes for "wrong last sequence". */
const CONFLICTS: readonly unknown[] = [10_071, 10_164];
/** Room for the headers of a message, in bytes. */
const HEADERS = 1_024;

class NatsBackend implements Backend {
  readonly name = "nats";
  readonly can: KvAbilities;
  readonly #nats: Nats;
  readonly #clock: Clock;
  readonly #manager: Kvm;
  readonly #unlisten: () => void;
  #bucket: Promise<KV> | undefined;

  constructor(nats: Nats, manager: Kvm, clock: Clock) {
    const maxValue = (nats.connection.info?.max_payload ?? 2 ** 20) - HEADERS - HEADER;
    this.can = { steps: 1, durable: true, minTtl: 1, maxValue };
    this.#nats = nats;
    this.#clock = clock;
    this.#manager = manager;
    // The server may come back without the bucket.
    this.#unlisten = nats.onReconnect(() => this.#bucket = undefined);
  }

  async read(key: string): Promise<Versioned> {
    const entry = await this.#use("read", (bucket) => bucket.get(subjectOf(key)));
    return entry === null ? { key, data: undefined, version: 0 } : versionedOf(entry);
  }

  scan(prefix: string): Promise<Versioned[]> {
    return this.#use("list", async (bucket) => {
      const latest = new Map<string, Versioned>();
      const entries = await bucket.history({ key: filterOf(prefix) });
      // Otherwise the list would end early without an error.
      const unlisten = this.#nats.onDisconnect(() => entries.stop(new Error("the connection was lost")));
      try {
        let end = 0;
        for await (const entry of entries) {
          latest.set(entry.key, versionedOf(entry));
          this.#dropOldMarker(entry);
          // If keys are overwritten meanwhile, the server counts too many pending entries, and the client waits for them.
          if (entry.revision >= end) end = await this.#lastVersion(filterOf(prefix));
          if (entry.revision >= end) break;
        }
      } finally {
        unlisten();
      }
      return [...latest.values()];
    });
  }

  async swap([step]: readonly Swap[]): Promise<number | undefined> {
    // A single check is complete when the entry has been read.
    if (step?.data === undefined) return step?.version ?? 0;
    const { key, data, version } = step;
    if (data === null && version === 0) return 0;
    const condition = version === undefined ? {} : { previousSeq: version };
    return await this.#use("write", async (bucket) => {
      try {
        if (data !== null) return await bucket.put(subjectOf(key), data, condition);
        await bucket.delete(subjectOf(key), condition);
        return 0;
      } catch (error) {
        if (CONFLICTS.includes(Object(error).code)) return undefined;
        throw error;
      }
    });
  }

  async *changes(prefix: string, signal: AbortSignal): AsyncGenerator<string | undefined, void> {
    const watch = await this.#use(
      "watch",
      (bucket) => bucket.watch({ key: filterOf(prefix), include: "updates", headers_only: true }),
    );
    const stop = () => watch.stop();
    const unlisten = this.#nats.onDisconnect(stop);
    signal.addEventListener("abort", stop, { once: true });
    if (signal.aborted) stop();
    try {
      yield undefined;
      for await (const entry of watch) yield versionedOf(entry).key;
    } catch (error) {
      throw this.#nats.error("watch", error);
    } finally {
      unlisten();
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#unlisten();
    await this.#nats[Symbol.asyncDispose]();
  }

  /** Returns the version of the last write to the keys that match a filter. */
  async #lastVersion(filter: string): Promise<number> {
    const response = await this.#request("MSG.GET", { last_by_subj: `$KV.${BUCKET}.${filter}` });
    return response.json<{ message?: { seq: number } }>().message?.seq ?? Infinity;
  }

  /**
   * Removes the delete marker of a published event, so that the outbox stays quick to list. Other markers stay: they keep
   * a frozen writer from creating the key again. For an event, that only means one more delivery.
   */
  #dropOldMarker({ key, operation, created, revision }: NatsEntry): void {
    if (operation === "PUT" || this.#clock.wall() - created.getTime() < MARKER) return;
    if (!OUTBOX.some((prefix) => key.startsWith(prefix))) return;
    // After a failure, the next list tries again.
    this.#request("PURGE", { filter: `$KV.${BUCKET}.${key}`, seq: revision + 1 }).catch(() => {});
  }

  #request(operation: string, body: object): Promise<Msg> {
    const subject = `$JS.API.STREAM.${operation}.KV_${BUCKET}`;
    return this.#nats.connection.request(subject, JSON.stringify(body), { timeout: 5_000 });
  }

  async #use<T>(doing: string, work: (bucket: KV) => Promise<T>): Promise<T> {
    try {
      // The client would buffer the request.
      if (!this.#nats.connected) throw new Error("the connection is lost");
      // With direct reads, a replica may return an old value.
      return await work(
        await (this.#bucket ??= this.#manager.create(BUCKET, { history: 1, allow_direct: false })),
      );
    } catch (error) {
      this.#bucket = undefined;
      throw this.#nats.error(doing, error);
    }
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
  async create({ address, tls, log, system: { clock, platform } }) {
    const library = await loadPackage<{ readonly Kvm: typeof Kvm }>("@nats-io/kv", {
      neededBy: "NATS",
      load: () => import("@nats-io/kv").catch(rethrow),
    });
    const nats = await connectNats({ address, tls, log, clock, platform }).catch((cause) => {
      throw isNatsDown(cause) ? new MuonError("unavailable", cause.message, { id: "muon.kv", cause }) : cause;
    });
    return new VersionedKv(
      new Journal(new NatsBackend(nats, new library.Kvm(nats.connection), clock)),
      clock,
    );
  },
});

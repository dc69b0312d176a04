/**
 * The store `etcd`, by its JSON gateway, so that no package is needed.
 * Source: {@link https://etcd.io/docs/v3.5/dev-guide/api_grpc_gateway/ | etcd's gRPC gateway}.
 *
 * @module
 */

import { MuonError } from "../../../runtime/model/errors.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import { fetchOf } from "../../../runtime/system/fetch.ts";
import { fromBase64, text, toBase64, utf8 } from "../../../runtime/util/bytes.ts";
import { EtcdClient, type EtcdOptions } from "../../../runtime/engine/etcd.ts";
import {
  byUtf8,
  type Kv,
  type KvChange,
  type KvEntry,
  type KvListOptions,
  type KvOptions,
  type KvStep,
  LAST,
} from "../kv.ts";
import { Watches, type WatchSession } from "../watches.ts";

/** Before each key, so that muon's entries are apart from others. */
const PREFIX = "muon/";
const PAGE = 256;

/** An entry as etcd sends it. Numbers of 64 bits are texts. */
interface Pair {
  readonly key: string;
  readonly value?: string;
  readonly mod_revision: string;
  readonly lease?: string;
}

interface Range {
  readonly kvs?: readonly Pair[];
  readonly more?: boolean;
  readonly header: { readonly revision: string };
}

interface Transaction {
  readonly succeeded?: boolean;
  readonly header: { readonly revision: string };
  readonly responses?: readonly { readonly response_range?: Range }[];
}

interface Watched {
  /** The changes that the watch asks for are no longer kept. */
  readonly canceled?: boolean;
  readonly events?: readonly { readonly type?: "DELETE"; readonly kv: Pair }[];
}

/** A store in etcd. */
export class EtcdKv implements Kv {
  readonly name = "etcd";
  // etcd's own limits, unless it is configured otherwise: 128 operations, and 1.5 MiB for all of them.
  readonly can = { steps: 128, durable: true, minTtl: 1_000, maxValue: 1_000_000 };
  readonly #client: EtcdClient;
  readonly #watches: Watches;

  constructor(options: EtcdOptions) {
    this.#client = new EtcdClient(options);
    this.#watches = new Watches(options.clock, { keepsAlive: true });
  }

  async get(key: string, options: KvOptions = {}): Promise<KvEntry | undefined> {
    const { kvs: [pair] = [] } = await this.#ask<Range>("kv/range", { key: encode(key) }, options);
    return pair === undefined ? undefined : entryOf(pair);
  }

  async commit(steps: readonly KvStep[], options: KvOptions = {}): Promise<number | undefined> {
    const conditions = steps.filter(({ revision }) => revision !== undefined);
    const operations = await Promise.all(steps.map((step) => this.#operation(step, options)));
    const { succeeded, header, responses = [] } = await this.#ask<Transaction>("kv/txn", {
      compare: conditions.map(({ key, revision }) => ({
        key: encode(key),
        target: "MOD",
        result: "EQUAL",
        mod_revision: String(revision),
      })),
      success: operations.filter((operation) => operation !== undefined),
    }, options);
    if (succeeded !== true) return undefined;
    // Each entry has a lease of its own, so this extends the life of no other one.
    const leases = responses.flatMap(({ response_range }) => response_range?.kvs?.[0]?.lease ?? []);
    const alive = await Promise.all(leases.map((lease) => this.#client.keepAlive(lease)));
    // etcd deletes an entry some time after its lease has expired. A holder must not believe that it was renewed.
    const onlyExtends = steps.every(({ value, revision }) => value === undefined && revision !== undefined);
    return onlyExtends && alive.includes(false) ? undefined : Number(header.revision);
  }

  async *list(
    prefix: string,
    { after, signal }: KvListOptions = {},
  ): AsyncGenerator<KvEntry, void> {
    // The next key after one is that key with a zero byte.
    let from = after !== undefined && byUtf8(after, prefix) >= 0 ? `${after}\0` : prefix;
    for (;;) {
      const range = { key: encode(from), range_end: encode(prefix + LAST), limit: PAGE };
      const { kvs = [], more } = await this.#ask<Range>("kv/range", range, { signal });
      const entries = kvs.map(entryOf);
      yield* entries;
      if (more !== true) return;
      from = `${entries.at(-1)!.key}\0`;
    }
  }

  watch(prefix: string, options?: KvOptions): AsyncIterable<KvChange> {
    return this.#watches.run((session) => this.#follow(prefix, session), options);
  }

  async *#follow(prefix: string, session: WatchSession): AsyncGenerator<KvChange, void> {
    const range = { key: encode(prefix), range_end: encode(prefix + LAST) };
    const { kvs = [], header } = await this.#ask<Range>("kv/range", range, session);
    yield { type: "sync", entries: kvs.map(entryOf) };
    const watch = { create_request: { ...range, start_revision: String(Number(header.revision) + 1) } };
    try {
      for await (
        const { events = [], canceled } of this.#client.stream<Watched>("watch", watch, session.signal)
      ) {
        for (const { type, kv } of events) {
          const entry = entryOf(kv);
          yield type === "DELETE" ? { type: "delete", key: entry.key } : { type: "set", entry };
        }
        if (canceled === true) return;
      }
    } catch (cause) {
      throw new MuonError("unavailable", "The watch of etcd was interrupted", { id: "muon.kv", cause });
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#watches.close();
    return Promise.resolve();
  }

  async #operation({ key, value, ttl }: KvStep, options: KvOptions): Promise<object | undefined> {
    // To extend its life, the lease of the entry must be known.
    if (value === undefined) return ttl === undefined ? undefined : { request_range: { key: encode(key) } };
    if (value === null) return { request_delete_range: { key: encode(key) } };
    const lease = ttl === undefined ? {} : {
      lease: (await this.#ask<{ ID: string }>("lease/grant", { TTL: Math.ceil(ttl / 1_000) }, options)).ID,
    };
    return { request_put: { key: encode(key), value: toBase64(value), ...lease } };
  }

  #ask<T>(method: string, body: object, { signal }: KvOptions): Promise<T> {
    return this.#client.call(method, body, signal);
  }
}

function encode(key: string): string {
  return toBase64(utf8(PREFIX + key));
}

function entryOf({ key, value = "", mod_revision }: Pair): KvEntry {
  return {
    key: text(fromBase64(key)).slice(PREFIX.length),
    value: fromBase64(value),
    revision: Number(mod_revision),
  };
}

export default definePlugin({
  kind: "kv",
  name: "etcd",
  create: ({ address, system: { platform, clock }, tls }) =>
    new EtcdKv({ address, fetch: fetchOf(platform, tls), clock }),
});

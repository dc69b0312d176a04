/**
 * The store `redis`, with the package `ioredis`. Each commit is one Lua script.
 *
 * @module
 */

import type { Redis } from "ioredis";
import { isError, MuonError } from "../../../runtime/model/errors.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import type { Clock } from "../../../runtime/system/clock.ts";
import { plainBytes, utf8 } from "../../../runtime/util/bytes.ts";
import { argumentOf, bufferOf, RedisLink } from "../../../runtime/engine/redis.ts";
import {
  bucketOf,
  byUtf8,
  type Kv,
  type KvChange,
  type KvEntry,
  type KvListOptions,
  type KvOptions,
  type KvStep,
} from "../kv.ts";
import { CHANNEL, KEYS, SCRIPTS, TAG } from "./redis_scripts.ts";
import { Watches, type WatchSession } from "../watches.ts";

const PAGE = 256;
/** How often a watch looks for changes if none is announced, in ms. */
const LOOK = 5_000;

type Client = Redis & {
  muonKvCommit(...args: readonly (string | Uint8Array)[]): Promise<string>;
  muonKvExpire(...keys: readonly string[]): Promise<number>;
};

/** How far a watch has read. A server that lost its data has another first revision. */
interface Seen {
  /** After a new connection, the server may be a former replica that lacks the last writes. */
  readonly connection: number;
  readonly first: number;
  readonly revision: number;
}

const [HEAD, INDEX, CHANGES] = KEYS as readonly [string, string, string, string];

/** A store in Redis, or in a server that speaks its protocol, such as Valkey. */
export class RedisKv implements Kv {
  readonly name = "redis";
  readonly can = { steps: 1_000, durable: true, minTtl: 1, maxValue: 64 * 2 ** 20 };
  readonly #link: RedisLink;
  readonly #watches: Watches;

  constructor(link: RedisLink, clock: Clock) {
    this.#link = link;
    this.#watches = new Watches(clock);
  }

  async get(key: string, { signal }: KvOptions = {}): Promise<KvEntry | undefined> {
    return await this.#link.run((client) => read(client, key), { signal });
  }

  async commit(steps: readonly KvStep[], { signal }: KvOptions = {}): Promise<number | undefined> {
    const args = steps.flatMap(({ key, value, revision, ttl }) => [
      value === undefined ? "if" : value === null ? "del" : "set",
      key,
      revision === undefined ? "" : String(revision),
      ttl === undefined ? "" : String(Math.ceil(ttl)),
      value === undefined || value === null ? "" : argumentOf(value),
    ]);
    const revision = await this.#link.run(async (client) => {
      try {
        return await (client as Client).muonKvCommit(...KEYS, ...args);
      } catch (error) {
        // After an error of the server, nothing was written. Otherwise a second try could write twice.
        if (isError(error) && error.name === "ReplyError") throw error;
        throw new MuonError(
          "unavailable",
          `The connection to Redis at ${this.#link.server} was lost, and it is unknown whether the entries were written`,
          { id: "muon.kv", cause: error },
        );
      }
    }, { signal });
    return revision === "" ? undefined : Number(revision);
  }

  async *list(
    prefix: string,
    { after, signal }: KvListOptions = {},
  ): AsyncGenerator<KvEntry, void> {
    let from = after !== undefined && byUtf8(after, prefix) >= 0 ? `(${after}` : `[${prefix}`;
    for (;;) {
      const { names, entries } = await this.#link.run(async (client) => {
        // No UTF-8 contains the byte 255.
        const to = bufferOf(Uint8Array.from([...utf8(`(${prefix}`), 255]));
        const names = await client.zrangebylex(INDEX, from, to as never, "LIMIT", 0, PAGE);
        return { names, entries: await Promise.all(names.map((name) => read(client, name))) };
      }, { signal });
      for (const entry of entries) if (entry !== undefined) yield entry;
      if (names.length < PAGE) return;
      from = `(${names.at(-1)!}`;
    }
  }

  watch(prefix: string, options?: KvOptions): AsyncIterable<KvChange> {
    return this.#watches.run((session) => this.#follow(prefix, session), options);
  }

  async *#follow(prefix: string, session: WatchSession): AsyncGenerator<KvChange, void> {
    const { signal } = session;
    using _listening = await this.#link.listen(CHANNEL + bucketOf(prefix), session.wake);
    let seen: Seen | undefined;
    for (;;) {
      const next = await this.#link.run((client) => (client as Client).muonKvExpire(...KEYS), { signal });
      const { now, changes } = await this.#changes(prefix, { seen, signal });
      seen = now;
      yield* changes;
      await session.wait(next < 0 ? LOOK : Math.min(LOOK, next + 1));
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#watches.close();
    await this.#link[Symbol.asyncDispose]();
  }

  /** Returns the changes since a watch last looked, or all entries if some changes are forgotten. */
  async #changes(
    prefix: string,
    { seen, signal }: { readonly seen: Seen | undefined; readonly signal: AbortSignal },
  ): Promise<{ readonly now: Seen; readonly changes: readonly KvChange[] }> {
    const { now, forgotten, names } = await this.#link.run(async (client) => {
      const [[first, revision, forgotten], names] = await Promise.all([
        client.hmget(HEAD, "first", "revision", "forgotten"),
        seen === undefined ? [] : client.zrangebyscore(CHANGES, `(${seen.revision}`, "+inf"),
      ]);
      return {
        now: {
          connection: this.#link.connections,
          first: Number(first ?? 0),
          revision: Number(revision ?? 0),
        },
        forgotten: Number(forgotten ?? 0),
        names,
      };
    }, { signal });
    const lost = seen !== undefined &&
      (seen.connection !== now.connection || seen.first !== 0 && seen.first !== now.first);
    if (seen === undefined || lost || seen.revision < forgotten) {
      const entries: KvEntry[] = [];
      for await (const entry of this.list(prefix, { signal })) entries.push(entry);
      return { now, changes: [{ type: "sync", entries }] };
    }
    const changes = names.filter((name) => name.startsWith(prefix)).map(async (key): Promise<KvChange> => {
      const entry = await this.get(key, { signal });
      return entry === undefined ? { type: "delete", key } : { type: "set", entry };
    });
    return { now, changes: await Promise.all(changes) };
  }
}

async function read(client: Redis, key: string): Promise<KvEntry | undefined> {
  const [value, revision] = await client.hmgetBuffer(`${TAG}:${key}`, "v", "r");
  return value == null ? undefined : { key, value: plainBytes(value), revision: Number(revision) };
}

export default definePlugin({
  kind: "kv",
  name: "redis",
  async create({ address, system: { clock }, tls, log }) {
    return new RedisKv(
      await RedisLink.load({ address, tls, scripts: SCRIPTS, batch: true, clock, log }),
      clock,
    );
  },
});

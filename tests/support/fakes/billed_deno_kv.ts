/**
 * A Deno KV in memory that has Deno's limits, and counts what Deno Deploy bills.
 *
 * @module
 */

import assert from "node:assert/strict";
import plugin from "../../../engines/denokv/store/deno.ts";
import { byUtf8, type Kv } from "../../../os/store/kv.ts";
import type {
  DenoKvAtomic,
  DenoKvEntry,
  DenoKvKey,
  DenoKvStore,
  ExpiringDenoKvAtomic,
  FullDenoKv,
} from "../../../runtime/base/system/kv_store.ts";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { seeded } from "../../../runtime/base/system/random.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { createVirtualSystem } from "../../../testing/virtual_platform.ts";

/** `reads` counts entries. A missing entry and an empty list count as one each. */
export type Bill = Record<"reads" | "commits", number>;

/** One database, which the stores of several processes can share. */
export class BilledDenoKv implements FullDenoKv {
  readonly clock: VirtualClock = new VirtualClock();
  /** The levels and messages that its stores have logged. */
  readonly logged: string[] = [];
  /** Runs before each request, which it can delay or fail. */
  before: (request: "read" | "commit") => unknown = () => {};
  /** Called after each successful commit. If it returns `true`, the response is lost, and the client repeats the commit unseen. */
  losesResponse: () => boolean | Promise<boolean> = () => false;
  readonly #entries = new Map<string, DenoKvEntry>();
  readonly #entropy = createVirtualSystem({ clock: this.clock }).entropy;
  readonly #random = seeded(1);
  #bill: Bill = { reads: 0, commits: 0 };
  #stamp = 0;

  /** Opens the store `deno`, as another process would. */
  async openStore(client: DenoKvStore = this): Promise<Kv> {
    const note = (level: string) => (message: string) => this.logged.push(`${level}: ${message}`);
    const log = { ...SILENT, debug: note("debug"), warn: note("warn") };
    const platform = { openDenoKv: () => client };
    const system = { clock: this.clock, random: this.#random, entropy: this.#entropy, platform };
    return await plugin.create({ system, log } as never) as Kv;
  }

  /** Returns what some work costs, with all that follows from it at once. */
  async billOf(work: () => unknown): Promise<Bill> {
    this.#bill = { reads: 0, commits: 0 };
    await work();
    await this.clock.nextTurn();
    return { ...this.#bill };
  }

  async get(key: DenoKvKey): Promise<DenoKvEntry> {
    return (await this.getMany([key]))[0]!;
  }

  async getMany(keys: readonly DenoKvKey[]): Promise<DenoKvEntry[]> {
    assert.ok(keys.length <= 10, "too many ranges");
    await this.before("read");
    this.#bill.reads += keys.length;
    return keys.map((key) => this.#entryOf(key));
  }

  async *list(...[selector, options]: Parameters<FullDenoKv["list"]>): AsyncGenerator<DenoKvEntry> {
    await this.before("read");
    const isSelected = (name: string): boolean =>
      "prefix" in selector
        ? name.startsWith(nameOf(selector.prefix))
        : byUtf8(nameOf(selector.start), name) <= 0 && byUtf8(name, nameOf(selector.end)) < 0;
    const names = [...this.#entries.keys()].filter(isSelected).sort(byUtf8).slice(0, options?.limit);
    this.#bill.reads += Math.max(1, names.length);
    yield* names.map((name) => this.#entries.get(name)!);
  }

  set(key: DenoKvKey, value: Uint8Array): Promise<unknown> {
    return this.atomic().set(key, value).commit();
  }

  async delete(key: DenoKvKey): Promise<void> {
    await this.atomic().delete(key).commit();
  }

  atomic(): DenoKvAtomic {
    const checks: Pick<DenoKvEntry, "key" | "versionstamp">[] = [];
    const mutations: Mutation[] = [];
    const atomic: ExpiringDenoKvAtomic = {
      check: (entry) => (checks.push(entry), atomic),
      set: (key, value, options) => (mutations.push({ key, value, ...options }), atomic),
      delete: (key) => (mutations.push({ key }), atomic),
      commit: async () => {
        checkLimits(mutations);
        await this.before("commit");
        this.#bill.commits++;
        const ok = checks.every(({ key, versionstamp }) => this.#entryOf(key).versionstamp === versionstamp);
        if (ok) this.#apply(mutations);
        return ok && await this.losesResponse() ? await atomic.commit() : { ok };
      },
    };
    return atomic;
  }

  close(): void {}

  #apply(mutations: readonly Mutation[]): void {
    const versionstamp = String(++this.#stamp);
    for (const { key, value, expireIn } of mutations) {
      if (value === undefined) this.#entries.delete(nameOf(key));
      else this.#entries.set(nameOf(key), { key, value, versionstamp });
      if (expireIn === undefined || expireIn >= 2 ** 31) continue;
      this.clock.after(expireIn, () => {
        if (this.#entryOf(key).versionstamp === versionstamp) this.#entries.delete(nameOf(key));
      });
    }
  }

  #entryOf(key: DenoKvKey): DenoKvEntry {
    return this.#entries.get(nameOf(key)) ?? { key, value: null, versionstamp: null };
  }
}

interface Mutation {
  readonly key: DenoKvKey;
  readonly value?: Uint8Array;
  readonly expireIn?: number;
}

function nameOf(key: DenoKvKey): string {
  return key.map((part) => `\x02${part}\0`).join("");
}

function checkLimits(mutations: readonly Mutation[]): void {
  const keys = mutations.map(({ key }) => utf8(nameOf(key)).length);
  const values = mutations.map(({ value }) => value?.length ?? 0);
  const sum = (sizes: number[]): number => sizes.reduce((a, b) => a + b, 0);
  assert.ok(mutations.length <= 1_000, "too many mutations");
  assert.ok(Math.max(...keys) <= 2_048 && Math.max(...values) <= 65_536, "key or value too large");
  assert.ok(sum(keys) <= 81_920 && 2 * sum(keys) + sum(values) <= 819_200, "total size too large");
}

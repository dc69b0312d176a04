/**
 * The service `muon.kv`, which shares the store of its process, and the store `muon`, which calls that service.
 *
 * @module
 */

import type { Caller, Context } from "../../runtime/model/context.ts";
import type { ServiceDefinition } from "../../runtime/model/definition.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { definePlugin } from "../../runtime/plugin/plugin.ts";
import { type Clock, sleep } from "../../runtime/system/clock.ts";
import { isBytes } from "../../runtime/util/bytes.ts";
import { allow } from "../auth/allow.ts";
import { osCredentials } from "../auth/credentials.ts";
import { checkAccess, mayRead, readableChange } from "../auth/reserved_keys.ts";
import type { Kv, KvAbilities, KvChange, KvEntry, KvOptions, KvStep } from "./kv.ts";
import { stores } from "./stores.ts";

/** The methods of the service `muon.kv`. */
export interface KvMethods {
  /** Returns what the store can do. */
  abilities(input: void, ctx: Context): Promise<KvAbilities>;
  /** Returns an entry. */
  get(input: { readonly key: string }, ctx: Context): Promise<KvEntry | undefined>;
  /** Writes one value. */
  put(
    input: { readonly key: string; readonly value: Uint8Array; readonly ttl?: number },
    ctx: Context,
  ): Promise<void>;
  /** Deletes an entry. */
  del(input: { readonly key: string }, ctx: Context): Promise<void>;
  /** Performs all steps or none. */
  commit(
    input: { readonly steps: readonly KvStep[] },
    ctx: Context,
  ): Promise<{ readonly revision?: number | undefined }>;
  /** Returns the entries with a prefix. */
  list(
    input: { readonly prefix: string; readonly after?: string | undefined },
    ctx: Context,
  ): AsyncIterable<KvEntry>;
  /** Reports the entries with a prefix, and their changes. */
  watch(input: { readonly prefix: string }, ctx: Context): AsyncIterable<KvChange>;
}

const endpoint = (member: keyof KvMethods, kind: "unary" | "server", idempotent: boolean) => ({
  name: `KV.${member[0]!.toUpperCase()}${member.slice(1)}`,
  member,
  kind,
  idempotent,
});

/**
 * Definition of the service `muon.kv`.
 *
 * @example
 * ```ts
 * await createService().handle(kvDefinition, kvService).run(); // Other processes use it with --kv muon:
 * ```
 */
export const kvDefinition: ServiceDefinition<KvMethods> = {
  name: "muon.kv",
  version: "1.0.0",
  handler: "KV",
  metadata: {},
  forward: [],
  uses: [stores],
  interceptors: [allow()],
  endpoints: [
    endpoint("abilities", "unary", true),
    endpoint("get", "unary", true),
    endpoint("put", "unary", true),
    endpoint("del", "unary", true),
    endpoint("commit", "unary", false),
    endpoint("list", "server", true),
    endpoint("watch", "server", true),
  ],
  subscriptions: [],
};

const open = (ctx: Context): Promise<Kv> => ctx.use(stores).of("").open();

/** Implements the service `muon.kv` with the store that `--kv` chooses. A rule for it applies to all buckets. */
export const kvService: KvMethods = {
  abilities: async (_, ctx) => (await open(ctx)).can,
  async get({ key }, ctx) {
    checkAccess(ctx, "read", textOf("key", key));
    return await (await open(ctx)).get(key, ctx);
  },
  async put({ key, value, ttl }, ctx) {
    await (await open(ctx)).commit([stepOf({ key, value, ...(ttl === undefined ? {} : { ttl }) }, ctx)], ctx);
  },
  async del({ key }, ctx) {
    await (await open(ctx)).commit([stepOf({ key, value: null }, ctx)], ctx);
  },
  async commit({ steps }, ctx) {
    const kv = await open(ctx);
    if (!Array.isArray(steps) || steps.length > kv.can.steps) {
      throw wrong(`steps must be an array of at most ${kv.can.steps}`);
    }
    return { revision: await kv.commit(steps.map((step) => stepOf(step, ctx)), ctx) };
  },
  async *list({ prefix, after }, ctx) {
    const entries = (await open(ctx)).list(textOf("prefix", prefix), { after, signal: ctx.signal });
    for await (const entry of entries) if (mayRead(ctx, entry.key)) yield entry;
  },
  async *watch({ prefix }, ctx) {
    // Without this, a stop would wait for the watches.
    const signal = AbortSignal.any([ctx.signal, ctx.stopping]);
    for await (const change of (await open(ctx)).watch(textOf("prefix", prefix), { signal })) {
      const readable = readableChange(ctx, change);
      if (readable !== undefined) yield readable;
    }
  },
};

/** Checks a step from another process, and returns it without other fields. */
function stepOf({ key, value, revision, ttl }: KvStep, ctx: Context): KvStep {
  checkAccess(ctx, "write", textOf("key", key));
  if (value !== undefined && value !== null && !isBytes(value)) throw wrong("value must be bytes or null");
  for (const [name, number] of Object.entries({ revision, ttl })) {
    if (number !== undefined && !(typeof number === "number" && number >= 0)) {
      throw wrong(`${name} must be a number`);
    }
  }
  return {
    key,
    ...(value === undefined ? {} : { value }),
    ...(revision === undefined ? {} : { revision }),
    ...(ttl === undefined ? {} : { ttl }),
  };
}

function textOf(name: string, value: unknown): string {
  if (typeof value === "string" && value.length <= 1_024) return value;
  throw wrong(`${name} must be a text of at most 1024 characters`);
}

function wrong(message: string): MuonError {
  return new MuonError("invalid_argument", message, { id: "muon.kv" });
}

/** Room for everything in a message but the value, in bytes. */
const FRAME = 4_096;
/** Pause before a watch connects again, in ms. */
const RETRY = 1_000;

/** A store that calls the service `muon.kv`. */
export class ServiceKv implements Kv {
  readonly name = "muon";
  readonly can: KvAbilities;
  readonly #client;
  readonly #clock: Clock;
  readonly #ending = new AbortController();

  constructor(caller: Caller, { can, clock }: { readonly can: KvAbilities; readonly clock: Clock }) {
    this.can = can;
    this.#client = caller.client(kvDefinition, { credentials: caller.use(osCredentials) });
    this.#clock = clock;
  }

  async get(key: string, options: KvOptions = {}): Promise<KvEntry | undefined> {
    return await this.#client.get({ key }, withSignal(options)) ?? undefined;
  }

  async commit(steps: readonly KvStep[], options: KvOptions = {}): Promise<number | undefined> {
    return (await this.#client.commit({ steps }, withSignal(options))).revision ?? undefined;
  }

  async *list(
    prefix: string,
    { after, signal }: KvOptions & { readonly after?: string | undefined } = {},
  ): AsyncGenerator<KvEntry, void> {
    yield* this.#client.list({ prefix, ...(after === undefined ? {} : { after }) }, withSignal({ signal }));
  }

  async *watch(prefix: string, { signal: given }: KvOptions = {}): AsyncGenerator<KvChange, void> {
    const signal = given === undefined ? this.#ending.signal : AbortSignal.any([given, this.#ending.signal]);
    for (let connected = false; !signal.aborted;) {
      try {
        // A new stream begins with all entries.
        for await (const change of this.#client.watch({ prefix }, { signal })) {
          connected = true;
          yield change;
        }
      } catch (error) {
        if (signal.aborted) return;
        if (!connected) throw error;
        await sleep(this.#clock, RETRY, { signal, background: true }).catch(() => {});
      }
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#ending.abort();
    return Promise.resolve();
  }
}

function withSignal({ signal }: KvOptions): { readonly signal?: AbortSignal } {
  return signal === undefined ? {} : { signal };
}

export default definePlugin({
  kind: "kv",
  name: "muon",
  takesAddress: false,
  async create({ caller, system: { clock }, limits: { maxMessage } }) {
    const can = await caller.client(kvDefinition, { credentials: caller.use(osCredentials) }).abilities();
    return new ServiceKv(caller, {
      can: { ...can, maxValue: Math.min(can.maxValue, maxMessage - FRAME) },
      clock,
    });
  },
});

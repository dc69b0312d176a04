/**
 * `cached`: keeps the responses of a method that only reads.
 *
 * @module
 */

import type { Context, Topic } from "../../runtime/model/context.ts";
import { checkTopicName } from "../../runtime/model/definition.ts";
import { messageOf, valueText } from "../../runtime/model/errors.ts";
import { CHOSEN_STATUS } from "../../runtime/model/http_response.ts";
import type { Handler, Interceptor, Invocation } from "../../runtime/model/interceptor.ts";
import { SET_COOKIE } from "../../runtime/model/metadata.ts";
import { checkNames } from "../../runtime/model/policy.ts";
import type { Resource } from "../../runtime/model/resource.ts";
import type { Site } from "../../runtime/server/shortcuts.ts";
import { isUnavailable } from "../store/kv.ts";
import { stores } from "../kv/stores.ts";
import { CallerFields, FOR_CACHE } from "./caller.ts";
import { digest, exactDigest } from "./digest.ts";
import { isOver, Loads, type Shared } from "./loads.ts";
import { Misses } from "./misses.ts";
import { type Field, Reads } from "./reads.ts";
import { decode, encode, replay, type Response, watchMetadata } from "./response.ts";
import {
  BUCKET,
  type Found,
  impatient,
  MemoryShelf,
  type Shelf,
  type ShelfLimits,
  StoreShelf,
} from "./shelves.ts";
import { type By, checkShared, resultOf, shortcut, unfit } from "./shortcut.ts";

/** Options of {@link cached}. */
export interface CacheOptions {
  /** How long a response is kept, in ms. */
  readonly ttl: number;
  /** Bytes that the method's responses may take in memory. In a store: each of them. @default {16 MiB} */
  readonly maxBytes?: number;
  /** An event on one of these topics drops all responses of the method, on every node. @default {none} */
  readonly invalidatedBy?: readonly (Pick<Topic, "name"> | string)[];
  /**
   * Where the responses are: in the memory of each node, or in the store that `--kv` chooses for `muon.cache`.
   *
   * @default {"memory"; on the edge with `invalidatedBy`, "store"}
   */
  readonly in?: "memory" | "store";
  /**
   * Returns whose call it is. Calls with the same result share responses: `() => "everyone"`.
   *
   * @default {calls with the same account and token that agree in all that the guards and the handler read, also if it returns `undefined`}
   */
  readonly by?: By;
}

/** The defaults of {@link cached}. */
export const CACHE = { maxBytes: 16_777_216 } as const;

/**
 * Keeps the responses of a method for each input and caller. Concurrent calls on a node share one run of the handler.
 * Errors, responses that set a cookie, and those with the status 206 or 304 are not kept.
 *
 * It must be the last interceptor of a method without streams, or the service does not start.
 *
 * @throws {TypeError | RangeError} If an option is invalid.
 *
 * @example
 * ```ts
 * @Method({ interceptors: [allow("*"), cached({ ttl: 30_000, by: () => "everyone", invalidatedBy: [priceChanged] })] })
 * ```
 */
export function cached(options: CacheOptions): Interceptor {
  checkNames(options, { names: ["ttl", "maxBytes", "invalidatedBy", "in", "by"], of: "cached" });
  const { ttl, maxBytes = CACHE.maxBytes, invalidatedBy = [], in: place, by } = { ...options };
  checkShared("cached", { ttl, maxBytes, by });
  if (place !== undefined && place !== "memory" && place !== "store") {
    throw new TypeError(`cached: in must be "memory" or "store": current value is ${valueText(place)}`);
  }
  if (!Array.isArray(invalidatedBy)) {
    throw new TypeError(
      `cached: invalidatedBy must be an array of topics: current value is ${valueText(invalidatedBy)}`,
    );
  }
  const topics = [...new Set<string>(invalidatedBy.map((topic) => topic?.name ?? topic))];
  topics.forEach(checkTopicName);
  return shortcut("cached", (site) => {
    const needsStore = site.edge && topics.length > 0;
    if (needsStore && place === "memory") {
      throw unfit(site, 'on the edge, an event reaches only one isolate, so invalidatedBy needs in: "store"');
    }
    const shelf = (needsStore || place === "store" ? inStore : inMemory)(site, { ttl, maxBytes });
    const cache = new Cache(site, { shelf, by, ttl, missesEvents: topics.length > 0 && !site.edge });
    return {
      respond: (call, handler) => cache.respond(call, handler),
      uses: shelf,
      events: { topics, handle: (_, context) => context.use(shelf).clear(context) },
    };
  }, { editionRows: by === undefined ? ["sharedBy"] : [] });
}

function inMemory({ endpoint }: Site, limits: ShelfLimits): Resource<Shelf> {
  return {
    name: `cache of ${endpoint.name}`,
    lasting: true,
    open: ({ system }) => new MemoryShelf(system.clock, limits),
  };
}

function inStore({ endpoint }: Site, limits: ShelfLimits): Resource<Shelf> {
  return {
    name: `cache of ${endpoint.name}`,
    open: ({ use, system }) =>
      new StoreShelf(use(stores).of(BUCKET), system, { ...limits, method: endpoint.name }),
    // A wrong setting fails the start. While the store is away, calls go on without it.
    ready: (shelf) =>
      (shelf as StoreShelf).store.ready(BUCKET).catch((error) => {
        if (!isUnavailable(error)) throw error;
      }),
  };
}

/** What a node remembers of a cache besides its responses. */
interface State {
  readonly loads: Loads;
  readonly misses: Misses;
  /** The problems that are in the log. */
  readonly logged: Set<string>;
  /** Whether the node's subscriptions are in place. */
  readonly isSubscribed: () => boolean;
  /** The invalidation that stands for all events before that. */
  caughtUp?: Promise<void> | undefined;
}

/** A part of each key, so that releases with another format of entries share none. */
const FORMAT = 2;
/** Most entries that a call looks at before it runs the handler without the cache. */
const MAX_LOOKUPS = 8;

/** A call that looks for its response. */
interface Lookup {
  readonly call: Invocation;
  readonly handler: Handler;
  /** Digest of the account and the input. */
  readonly request: string;
  /** `undefined` if the option `by` has said whose call it is. */
  readonly caller: CallerFields | undefined;
  /** What the first key has of that caller. */
  readonly identity: ReadonlyMap<Field, unknown> | undefined;
}

const UNREADABLE = "the cache cannot be read, so calls run the handler";
const UNWRITABLE = "a response cannot be cached";
const KEEPS_MISSING = "the cache keeps missing, because calls with the same input differ in these fields. " +
  "If they do not change the response, say whose call it is with the option by of cached()";

/** A range, and "not modified", answer the headers of one request, whatever `by` says about its caller. */
function isForOneRequest({ header = [] }: Response): boolean {
  return header.some(([name, value]) =>
    name === SET_COOKIE || (name === CHOSEN_STATUS && (value === "206" || value === "304"))
  );
}

/** The cache of one method. */
class Cache {
  readonly #version: string;
  readonly #shelf: Resource<Shelf>;
  readonly #by: By | undefined;
  readonly #missesEvents: boolean;
  readonly #mounted: boolean;
  readonly #state: Resource<State>;

  /** @param options `missesEvents`: whether invalidations are lost until a node subscribes. The edge's wait in a queue. */
  constructor(
    { definition, endpoint, edge, web = false }: Site,
    { shelf, by, ttl, missesEvents }: {
      shelf: Resource<Shelf>;
      by: By | undefined;
      ttl: number;
      missesEvents: boolean;
    },
  ) {
    this.#missesEvents = missesEvents;
    this.#mounted = edge || web;
    this.#version = definition.version;
    this.#shelf = shelf;
    this.#by = by;
    this.#state = {
      name: `loads of ${endpoint.name}`,
      lasting: true,
      open: ({ system, address }) => ({
        loads: new Loads(system.clock, { polls: edge }),
        misses: new Misses(system.clock, ttl),
        logged: new Set(),
        // A node subscribes before it registers.
        isSubscribed: () => address() !== undefined,
      }),
    };
  }

  /**
   * The first key has only who calls and the input. If the response there was for a call that differs, this call's values
   * in the fields that it depends on lead to the next key.
   */
  async respond(call: Invocation, handler: Handler): Promise<unknown> {
    const context = call.context!;
    const chosen = await resultOf("by", this.#by?.(context));
    const caller = chosen === undefined ? new CallerFields(context, FOR_CACHE) : undefined;
    const request = exactDigest(FORMAT, this.#version, chosen, caller?.accountId, call.input);
    const identity = caller?.identity({ mounted: this.#mounted });
    let key = identity === undefined ? request : exactDigest(request, identity);
    for (let lookups = 0; lookups < MAX_LOOKUPS; lookups++) {
      const result = await this.#findOrLoad(key, { call, handler, request, caller, identity });
      if ("output" in result) return result.output;
      if (result.varies !== undefined && caller?.differenceFrom(result.varies) !== undefined) {
        key = digest(key, caller.digestFor(result.varies));
        continue;
      }
      if ("error" in result) throw result.error;
      if (result.response === undefined) break;
      context.use(this.#state).misses.hit(request);
      return replay(decode<Response>(result.response), context);
    }
    return await handler(call);
  }

  /** Returns what another call has left under a key. If there is none, returns or throws what the handler does. */
  async #findOrLoad(key: string, lookup: Lookup): Promise<Shared | { readonly output: unknown }> {
    const { call, handler, caller } = lookup;
    const context = call.context!;
    const found = await this.#tolerate(UNREADABLE, context, () => this.#find(key, context));
    // Without the generation, a running load may be older than the last invalidation.
    if (found === undefined) return {};
    if (found.response !== undefined) return decode<Shared>(found.response);
    let own: Promise<unknown> | undefined;
    const load = async (): Promise<Shared> => {
      try {
        const metadata = watchMetadata(context);
        Reads.of(context).beginHandler(context);
        own = Promise.resolve(handler(call));
        return await this.#keep({ output: await own, ...metadata() }, { ...found, key }, lookup);
      } catch (error) {
        return { error, varies: caller?.varies() };
      }
    };
    const shared = await context.use(this.#state).loads.share(
      `${found.generation} ${key}`,
      context,
      load,
      caller,
    );
    return own === undefined ? shared : { output: await own };
  }

  /** A node catches up at its first call, so one that restarts again and again without serving drops nothing. */
  async #find(key: string, context: Context): Promise<Found | undefined> {
    const shelf = context.use(this.#shelf);
    if (this.#missesEvents) {
      const state = context.use(this.#state);
      if (!state.isSubscribed()) return undefined;
      await (state.caughtUp ??= Promise.resolve(shelf.clear(impatient(context))).catch((error) => {
        state.caughtUp = undefined;
        throw error;
      }));
    }
    return await shelf.get(key, context);
  }

  async #keep(
    loaded: Response,
    { key, generation }: Found & { key: string },
    { call, request, caller, identity }: Lookup,
  ): Promise<Shared> {
    const context = call.context!;
    if (isOver(context) || isForOneRequest(loaded)) return {};
    let shared: Shared = {};
    await this.#tolerate(UNWRITABLE, context, () => {
      // In this order: if the output contains the account or the metadata, only encoding it reads them.
      shared = { response: encode(loaded), ...caller && { varies: caller.varies() } };
      return context.use(this.#shelf).set(key, { generation, response: encode(shared) }, context);
    });
    const fields = caller && identity &&
      context.use(this.#state).misses.missed(request, { caller, identity, generation });
    if (fields !== undefined) {
      context.log.warn(KEEPS_MISSING, { method: context.endpoint, fields: fields.join(", ") });
    }
    return shared;
  }

  /** A cache that fails must not fail the call. The log gets one line until it works again. */
  async #tolerate<T>(problem: string, context: Context, work: () => T | Promise<T>): Promise<T | undefined> {
    const { logged } = context.use(this.#state);
    try {
      const result = await work();
      logged.delete(problem);
      return result;
    } catch (error) {
      if (!logged.has(problem)) context.log.warn(problem, { reason: messageOf(error) });
      logged.add(problem);
      return undefined;
    }
  }
}

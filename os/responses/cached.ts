/**
 * The interceptor `cached`, which caches the responses of a read-only method.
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
import type { BuiltInResource, Resource } from "../../runtime/model/resource.ts";
import type { ShortcutTarget } from "../../runtime/server/shortcuts.ts";
import { isUnavailable } from "../store/kv.ts";
import { stores } from "../kv/stores.ts";
import { CACHE_COMPARISON_RULES, CallerFields } from "./caller.ts";
import { digest, exactDigest } from "./digest.ts";
import { isAbortedOrOutOfTime, type SharedLoadResult, SharedLoads } from "./loads.ts";
import { CacheMissTracker } from "./misses.ts";
import { type CallerFieldName, CallerReads } from "./reads.ts";
import {
  decodeStoredValue,
  encodeStoredValue,
  replayResponse,
  type StoredResponse,
  watchMetadata,
} from "./response.ts";
import {
  CACHE_BUCKET,
  type CacheLookupResult,
  type CachePartition,
  type CachePartitionLimits,
  MemoryCachePartition,
  StoreCachePartition,
  withCacheStoreTimeout,
} from "./cache_partitions.ts";
import {
  awaitOptionResult,
  type By,
  checkShortcutOptions,
  createShortcutInterceptor,
  unsuitableMethodError,
} from "./shortcut.ts";

/** Options of {@link cached}. */
export interface CacheOptions {
  /** How long a response stays in the cache, in ms. */
  readonly ttl: number;
  /**
   * The size limit in bytes. In memory, it applies to all responses of the method together. In a store, it applies to
   * each response. @default {16 MiB}
   */
  readonly maxBytes?: number;
  /** An event on one of these topics drops all responses of the method, on every node. @default {none} */
  readonly invalidatedBy?: readonly (Pick<Topic, "name"> | string)[];
  /**
   * Where the responses are cached: in the memory of each node, or in the store that `--kv` chooses for `muon.cache`.
   *
   * @default {"memory"; on the edge with `invalidatedBy`, "store"}
   */
  readonly in?: "memory" | "store";
  /**
   * Returns a string that identifies the caller. Calls with the same result share cached responses, so `() =>
   * "everyone"` shares them among all callers.
   *
   * @default {calls share a response if they have the same account and token, and agree in everything that the guards and the handler read; this also applies if `by` returns `undefined`}
   */
  readonly by?: By;
}

/** The defaults of {@link cached}. */
export const CACHE_DEFAULTS = { maxBytes: 16_777_216 } as const;

/**
 * Caches the responses of a method for each input and caller. Concurrent calls on a node share one run of the handler.
 * Errors, responses that set a cookie, and responses with the status 206 or 304 are not cached.
 *
 * `cached` must be the last interceptor of a method that has no streams. Otherwise the service does not start.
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
  const { ttl, maxBytes = CACHE_DEFAULTS.maxBytes, invalidatedBy = [], in: location, by } = { ...options };
  checkShortcutOptions("cached", { ttl, maxBytes, by });
  if (location !== undefined && location !== "memory" && location !== "store") {
    throw new TypeError(`cached: in must be "memory" or "store": current value is ${valueText(location)}`);
  }
  if (!Array.isArray(invalidatedBy)) {
    throw new TypeError(
      `cached: invalidatedBy must be an array of topics: current value is ${valueText(invalidatedBy)}`,
    );
  }
  const topics = [...new Set<string>(invalidatedBy.map((topic) => topic?.name ?? topic))];
  topics.forEach(checkTopicName);
  return createShortcutInterceptor("cached", (site) => {
    const needsStore = site.edge && topics.length > 0;
    if (needsStore && location === "memory") {
      throw unsuitableMethodError(
        site,
        'on the edge, an event reaches only one isolate, so invalidatedBy needs in: "store"',
      );
    }
    const partition = (needsStore || location === "store" ? partitionInStore : partitionInMemory)(site, {
      ttl,
      maxBytes,
    });
    const cache = new Cache(site, {
      partition,
      by,
      ttl,
      missesEvents: topics.length > 0 && !site.edge,
    });
    return {
      respond: (call, handler) => cache.respond(call, handler),
      uses: partition,
      events: { topics, handle: (_, context) => context.use(partition).clear(context) },
    };
  }, { editionRows: by === undefined ? ["sharedBy"] : [] });
}

function partitionInMemory(
  { endpoint }: ShortcutTarget,
  limits: CachePartitionLimits,
): Resource<CachePartition> & BuiltInResource {
  return {
    name: `cache of ${endpoint.name}`,
    isBuiltIn: true,
    lasting: true,
    open: ({ system }) => new MemoryCachePartition(system.clock, limits),
  };
}

function partitionInStore(
  { endpoint }: ShortcutTarget,
  limits: CachePartitionLimits,
): Resource<CachePartition> {
  return {
    name: `cache of ${endpoint.name}`,
    open: ({ use, system }) =>
      new StoreCachePartition(use(stores).of(CACHE_BUCKET), system, { ...limits, method: endpoint.name }),
    // A wrong store setting fails the startup, but an unreachable store does not: calls then run without the cache.
    ready: (partition) =>
      (partition as StoreCachePartition).store.ready(CACHE_BUCKET).catch((error) => {
        if (!isUnavailable(error)) throw error;
      }),
  };
}

/** The state of a method's cache on one node, apart from the cached responses. */
interface CacheState {
  readonly loads: SharedLoads;
  readonly misses: CacheMissTracker;
  /** The problems that have been logged and have not cleared since. */
  readonly logged: Set<string>;
  /** Whether the node has subscribed to the topics that invalidate the cache. */
  readonly isSubscribed: () => boolean;
  /**
   * The initial clearing of the cache, which makes up for the invalidation events that the node missed before it
   * subscribed.
   */
  caughtUp?: Promise<void> | undefined;
}

/**
 * The version of the entry format. It is part of each cache key, so that releases with different formats share no
 * entries.
 */
const ENTRY_FORMAT_VERSION = 2;
/** The maximum number of cache entries that a call reads before it runs the handler without the cache. */
const MAX_LOOKUPS = 8;

/** A call whose response is being looked up in the cache. */
interface CacheLookup {
  readonly call: Invocation;
  readonly handler: Handler;
  /** Digest of the account and the input. */
  readonly request: string;
  /** The fields that describe the caller, or `undefined` if the option `by` has identified the caller. */
  readonly caller: CallerFields | undefined;
  /** The caller's identifying fields, which are part of the first cache key that is looked up. */
  readonly identity: ReadonlyMap<CallerFieldName, unknown> | undefined;
}

const READ_FAILED_WARNING = "the cache cannot be read, so calls run the handler";
const WRITE_FAILED_WARNING = "a response cannot be cached";
const REPEATED_MISSES_WARNING =
  "the cache keeps missing, because calls with the same input differ in these fields. " +
  "If they do not change the response, say whose call it is with the option by of cached()";

/**
 * Whether a response must not be shared, whatever `by` returns: it sets a cookie, or its status is 206 (a range) or 304
 * (not modified), which depend on the headers of one request.
 */
function isForOneRequest({ header = [] }: StoredResponse): boolean {
  return header.some(([name, value]) =>
    name === SET_COOKIE || (name === CHOSEN_STATUS && (value === "206" || value === "304"))
  );
}

/** The cache of one method. */
class Cache {
  readonly #version: string;
  readonly #partition: Resource<CachePartition>;
  readonly #callerKeyOf: By | undefined;
  readonly #mayMissInvalidations: boolean;
  readonly #mayHaveMiddleware: boolean;
  readonly #state: Resource<CacheState>;

  /**
   * @param options `missesEvents`: whether invalidation events are lost until the node has subscribed. On the edge they
   *   are not lost, because they wait in a queue.
   */
  constructor(
    { definition, endpoint, edge, web = false }: ShortcutTarget,
    { partition, by, ttl, missesEvents }: {
      partition: Resource<CachePartition>;
      by: By | undefined;
      ttl: number;
      missesEvents: boolean;
    },
  ) {
    this.#mayMissInvalidations = missesEvents;
    this.#mayHaveMiddleware = edge || web;
    this.#version = definition.version;
    this.#partition = partition;
    this.#callerKeyOf = by;
    this.#state = {
      name: `loads of ${endpoint.name}`,
      lasting: true,
      open: ({ system, address }) => ({
        loads: new SharedLoads(system.clock, { polls: edge }),
        misses: new CacheMissTracker(system.clock, ttl),
        logged: new Set(),
        // A node subscribes before it registers its address, so a known address proves that it has subscribed.
        isSubscribed: () => address() !== undefined,
      }),
    };
  }

  /**
   * Responds from the cache, or runs the handler. The first cache key covers only the caller's identity and the input.
   * If the response under that key depends on fields in which this call differs, the next key is derived from this
   * call's values of those fields.
   */
  async respond(call: Invocation, handler: Handler): Promise<unknown> {
    const context = call.context!;
    const callerKey = await awaitOptionResult("by", this.#callerKeyOf?.(context));
    const callerFields = callerKey === undefined
      ? new CallerFields(context, CACHE_COMPARISON_RULES)
      : undefined;
    const request = exactDigest(
      ENTRY_FORMAT_VERSION,
      this.#version,
      callerKey,
      callerFields?.accountId,
      call.input,
    );
    const identity = callerFields?.identity({ mounted: this.#mayHaveMiddleware });
    let key = identity === undefined ? request : exactDigest(request, identity);
    for (let lookupCount = 0; lookupCount < MAX_LOOKUPS; lookupCount++) {
      const result = await this.#findOrLoad(key, { call, handler, request, caller: callerFields, identity });
      if ("output" in result) return result.output;
      if (result.varies !== undefined && callerFields?.differenceFrom(result.varies) !== undefined) {
        key = digest(key, callerFields.digestFor(result.varies));
        continue;
      }
      if ("error" in result) throw result.error;
      if (result.response === undefined) break;
      context.use(this.#state).misses.recordHit(request);
      return replayResponse(decodeStoredValue<StoredResponse>(result.response), context);
    }
    return await handler(call);
  }

  /**
   * Returns the result that another call has cached, or is loading, under a key. If there is none, runs the handler,
   * and returns its output or throws its error.
   */
  async #findOrLoad(
    key: string,
    lookup: CacheLookup,
  ): Promise<SharedLoadResult | { readonly output: unknown }> {
    const { call, handler, caller } = lookup;
    const context = call.context!;
    const lookupResult = await this.#tryCacheOperation(
      READ_FAILED_WARNING,
      context,
      () => this.#lookUp(key, context),
    );
    // Do not join a running load if the cache's generation is unknown, because that load may have begun before the last
    // invalidation.
    if (lookupResult === undefined) return {};
    if (lookupResult.response !== undefined) {
      return decodeStoredValue<SharedLoadResult>(lookupResult.response);
    }
    let handlerResult: Promise<unknown> | undefined;
    const load = async (): Promise<SharedLoadResult> => {
      try {
        const getAddedMetadata = watchMetadata(context);
        CallerReads.of(context).beginHandler(context);
        handlerResult = Promise.resolve(handler(call));
        return await this.#cacheResponse({ output: await handlerResult, ...getAddedMetadata() }, {
          ...lookupResult,
          key,
        }, lookup);
      } catch (error) {
        return { error, varies: caller?.varies() };
      }
    };
    const sharedResult = await context.use(this.#state).loads.share(
      `${lookupResult.generation} ${key}`,
      context,
      load,
      caller,
    );
    return handlerResult === undefined ? sharedResult : { output: await handlerResult };
  }

  /**
   * Reads the cache. If the node may have missed invalidations, its first call clears the cache. This is not done at
   * startup, so that a node that keeps restarting without serving calls drops no responses.
   */
  async #lookUp(key: string, context: Context): Promise<CacheLookupResult | undefined> {
    const partition = context.use(this.#partition);
    if (this.#mayMissInvalidations) {
      const state = context.use(this.#state);
      if (!state.isSubscribed()) return undefined;
      await (state.caughtUp ??= Promise.resolve(partition.clear(withCacheStoreTimeout(context))).catch(
        (error) => {
          state.caughtUp = undefined;
          throw error;
        },
      ));
    }
    return await partition.get(key, context);
  }

  async #cacheResponse(
    loaded: StoredResponse,
    { key, generation }: CacheLookupResult & { key: string },
    { call, request, caller, identity }: CacheLookup,
  ): Promise<SharedLoadResult> {
    const context = call.context!;
    if (isAbortedOrOutOfTime(context) || isForOneRequest(loaded)) return {};
    let sharedResult: SharedLoadResult = {};
    await this.#tryCacheOperation(WRITE_FAILED_WARNING, context, () => {
      // Encode before calling `varies()`. If the output contains the account or the metadata, their fields are first
      // read, and so recorded, during encoding.
      sharedResult = { response: encodeStoredValue(loaded), ...caller && { varies: caller.varies() } };
      return context.use(this.#partition).set(
        key,
        { generation, response: encodeStoredValue(sharedResult) },
        context,
      );
    });
    const fields = caller && identity &&
      context.use(this.#state).misses.recordMiss(request, { caller, identity, generation });
    if (fields !== undefined) {
      context.log.warn(REPEATED_MISSES_WARNING, { method: context.endpoint, fields: fields.join(", ") });
    }
    return sharedResult;
  }

  /**
   * Runs a cache operation, and returns `undefined` if it fails, because a cache failure must not fail the call. Each
   * problem is logged once, until the operation succeeds again.
   */
  async #tryCacheOperation<T>(
    problem: string,
    context: Context,
    operation: () => T | Promise<T>,
  ): Promise<T | undefined> {
    const { logged } = context.use(this.#state);
    try {
      const result = await operation();
      logged.delete(problem);
      return result;
    } catch (error) {
      if (!logged.has(problem)) context.log.warn(problem, { reason: messageOf(error) });
      logged.add(problem);
      return undefined;
    }
  }
}

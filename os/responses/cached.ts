/**
 * The interceptor `cached`, which caches the responses of a read-only method.
 *
 * @module
 */

import { issuerOf } from "../auth/account_issuer.ts";
import type { Context, Topic } from "../../runtime/base/model/context.ts";
import { checkTopicName } from "../../runtime/base/model/definition.ts";
import { messageOf, valueText } from "../../runtime/base/model/errors.ts";
import { CHOSEN_STATUS } from "../../runtime/base/model/http_response.ts";
import type { Handler, Interceptor, Invocation } from "../../runtime/base/model/interceptor.ts";
import { SET_COOKIE } from "../../runtime/base/model/metadata.ts";
import { checkNames } from "../../runtime/base/model/policy.ts";
import type { BuiltInResource, Resource } from "../../runtime/base/model/resource.ts";
import type { ShortcutTarget } from "../../runtime/server/guard.ts";
import { isUnavailable } from "../store/kv.ts";
import { stores } from "../kv/stores.ts";
import { exactDigest } from "./digest.ts";
import { isAbortedOrOutOfTime, type SharedLoadResult, SharedLoads } from "./internal/loads.ts";
import {
  decodeStoredValue,
  encodeStoredValue,
  replayResponse,
  type StoredResponse,
  watchMetadata,
} from "./internal/response.ts";
import {
  CACHE_BUCKET,
  type CacheLookupResult,
  type CachePartition,
  type CachePartitionLimits,
  MemoryCachePartition,
  StoreCachePartition,
  withCacheStoreTimeout,
} from "./internal/cache_partitions.ts";
import {
  awaitOptionResult,
  type By,
  callerExample,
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
   * Returns a string with all that the response depends on besides the input. Calls with the same result share cached
   * responses, so `() => "everyone"` shares them among all callers. If the result is `undefined`, the call runs the
   * handler, and its response is not cached.
   */
  readonly by: By;
}

/** The defaults of {@link cached}. */
export const CACHE_DEFAULTS = { maxBytes: 16_777_216 } as const;

const unknownCallersProblem = (): string =>
  "cached() must say who shares a response. Add by, and return all that the response depends on besides the input, " +
  "such as the user, the tenant and the language. Only for public data, return a fixed text. For a user's data, " +
  `write by: ${callerExample("accountOf(ctx)")}`;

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
    if (by === undefined) throw unsuitableMethodError(site, unknownCallersProblem());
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
      missesEvents: topics.length > 0 && !site.edge,
    });
    return {
      respond: (call, handler) => cache.respond(call, handler),
      uses: partition,
      events: { topics, handle: (_, context) => context.use(partition).clear(context) },
    };
  });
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
): Resource<CachePartition> & BuiltInResource {
  return {
    name: `cache of ${endpoint.name}`,
    isBuiltIn: true,
    open: ({ use, system }) =>
      new StoreCachePartition(use(stores).ofCache(CACHE_BUCKET), system, {
        ...limits,
        method: endpoint.name,
      }),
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

const READ_FAILED_WARNING = "the cache cannot be read, so calls run the handler";
const WRITE_FAILED_WARNING = "a response cannot be cached";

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
  readonly #callerKeyOf: By;
  readonly #mayMissInvalidations: boolean;
  readonly #state: Resource<CacheState>;

  /**
   * @param options `missesEvents`: whether invalidation events are lost until the node has subscribed. On the edge they
   *   are not lost, because they wait in a queue.
   */
  constructor(
    { definition, endpoint, edge }: ShortcutTarget,
    { partition, by, missesEvents }: {
      partition: Resource<CachePartition>;
      by: By;
      missesEvents: boolean;
    },
  ) {
    this.#mayMissInvalidations = missesEvents;
    this.#version = definition.version;
    this.#partition = partition;
    this.#callerKeyOf = by;
    this.#state = {
      name: `loads of ${endpoint.name}`,
      lasting: true,
      open: ({ system, address }) => ({
        loads: new SharedLoads(system.clock, { polls: edge }),
        logged: new Set(),
        // A node subscribes before it registers its address, so a known address proves that it has subscribed.
        isSubscribed: () => address() !== undefined,
      }),
    };
  }

  /** Responds from the cache, or runs the handler. */
  async respond(call: Invocation, handler: Handler): Promise<unknown> {
    const context = call.context!;
    const callerKey = await awaitOptionResult("by", this.#callerKeyOf(context));
    if (callerKey === undefined) return await handler(call);
    const key = exactDigest(ENTRY_FORMAT_VERSION, this.#version, callerKey, issuerOf(context), call.input);
    const result = await this.#findOrLoad(key, call, handler);
    if ("output" in result) return result.output;
    if ("error" in result) throw result.error;
    if (result.response === undefined) return await handler(call);
    return replayResponse(decodeStoredValue<StoredResponse>(result.response), context);
  }

  /**
   * Returns the result that another call has cached, or is loading, under a key. If there is none, runs the handler,
   * and returns its output or throws its error.
   */
  async #findOrLoad(
    key: string,
    call: Invocation,
    handler: Handler,
  ): Promise<SharedLoadResult | { readonly output: unknown }> {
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
        handlerResult = Promise.resolve(handler(call));
        return await this.#cacheResponse({ output: await handlerResult, ...getAddedMetadata() }, {
          ...lookupResult,
          key,
        }, context);
      } catch (error) {
        return { error };
      }
    };
    const sharedResult = await context.use(this.#state).loads.share(
      `${lookupResult.generation} ${key}`,
      context,
      load,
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
    context: Context,
  ): Promise<SharedLoadResult> {
    if (isAbortedOrOutOfTime(context) || isForOneRequest(loaded)) return {};
    let sharedResult: SharedLoadResult = {};
    await this.#tryCacheOperation(WRITE_FAILED_WARNING, context, () => {
      sharedResult = { response: encodeStoredValue(loaded) };
      return context.use(this.#partition).set(
        key,
        { generation, response: encodeStoredValue(sharedResult) },
        context,
      );
    });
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

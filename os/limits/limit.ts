/**
 * Rate and concurrency limits for methods and subscriptions.
 *
 * @module
 */

import type { Context } from "../../runtime/base/model/context.ts";
import { MuonError, valueText } from "../../runtime/base/model/errors.ts";
import type { Interceptor } from "../../runtime/base/model/interceptor.ts";
import { checkNames } from "../../runtime/base/model/policy.ts";
import type { Resource } from "../../runtime/base/model/resource.ts";
import { type InterceptorNeeds, interceptorsOf } from "../../runtime/server/guard.ts";
import { isPromise } from "../../runtime/base/util/async.ts";
import { type Rate, RateLimit } from "../../runtime/base/util/rate_limit.ts";
import type { LimitsPerKey } from "./internal/admission.ts";
import type { RateAndBurst } from "./time_slots.ts";
import { type LimitKeyFunction, limitKeyOf } from "./internal/key.ts";
import { LIMIT_ERROR_ID, sharedLimit } from "./internal/shared_limit.ts";
import { type LimitNumbers, limitNumbersOf, limitsOf, type PerKey } from "./numbers.ts";

/**
 * Options of {@link limit}. `I` is the type of the method's input or of the event. Each number may be a function with the
 * parameters of `by`, so that it can differ by key. `Infinity` as `rate` or `concurrency` limits nothing.
 */
export interface LimitOptions<I = unknown> {
  /** The number of calls per second, which may be a fraction, or a text such as `"50/s"`, `"1000/d"` or `"10/5m"`. */
  readonly rate: PerKey<number | string, I>;
  /** The number of calls that may arrive at once after a pause. @default {the number in `rate`, and at least 1} */
  readonly burst?: PerKey<number, I>;
  /**
   * Returns the key under which a call is counted, such as an account's id. Each key has its own limit, and all calls
   * with the key `undefined` share one. Without `shared`, a key has up to 256 characters. The input or event is passed
   * as it was sent: no schema has checked or changed it yet. If a key contains `ctx.peer.address`, the port is left
   * out. If `by` throws for an invalid input, the key is `undefined`.
   *
   * @default {all calls share one limit}
   */
  readonly by?: (ctx: Context, input: I) => string | undefined | Promise<string | undefined>;
  /**
   * Whether all nodes share the limit, through the store of `--kv`. A limit on a subscription needs it.
   * @default {false}
   */
  readonly shared?: boolean;
}

/** Options of a {@link limit} that all nodes share. It needs `rate`, `concurrency` or both. */
export interface SharedLimitOptions<I = unknown> extends Partial<LimitOptions<I>> {
  /** All nodes share the limit. */
  readonly shared: true;
  /** How many handlers of one key may run at a time, up to 1,000. @default {any number} */
  readonly concurrency?: PerKey<number, I>;
  /**
   * Limits with the same name share one count, even in different services. Give them the same numbers.
   *
   * @default {each service counts by itself}
   */
  readonly name?: string;
}

/** The maximum length of a key. Callers often choose the key, and up to 100,000 keys are held in memory. */
const MAX_KEY_LENGTH = 256;

/**
 * Limits the rate of calls on each node. With `shared`, limits calls and events on all nodes together. Calls over the
 * limit fail with `resource_exhausted`, and a `google.rpc.RetryInfo` with the time to wait. Events over the limit wait
 * for a free time slot, and use up no attempt. Methods with the same interceptor object share its limit. A stream
 * counts once.
 *
 * A waiting event does not count toward the `concurrency` of its subscription. In the option `interceptors` of `createService`, a
 * shared limit counts both calls and events.
 *
 * @throws {TypeError | RangeError} If an option is invalid.
 *
 * @example
 * ```ts
 * @Method({ interceptors: [allow("*"), limit({ rate: 5, by: (ctx) => accountOf(ctx)?.id })] })
 * ```
 */
export function limit<I = unknown>(options: LimitOptions<I> | SharedLimitOptions<I>): Interceptor {
  checkNames(options, { names: ["rate", "burst", "by", "shared", "concurrency", "name"], of: "limit" });
  const { by, shared = false } = options;
  const { concurrency, name } = options as SharedLimitOptions<I>;
  if (by !== undefined && typeof by !== "function") {
    throw new TypeError(`limit: by must be a function: current value is ${valueText(by)}`);
  }
  if (typeof shared !== "boolean") {
    throw new TypeError(`limit: shared must be true or false: current value is ${valueText(shared)}`);
  }
  if (!shared) {
    if (concurrency === undefined && name === undefined) return localLimit(limitNumbersOf(options), by);
    throw new TypeError("limit: concurrency and name need shared: true");
  }
  if (name !== undefined && (typeof name !== "string" || name === "")) {
    throw new TypeError(`limit: name must be a text that is not empty: current value is ${valueText(name)}`);
  }
  return sharedLimit({ numbers: limitNumbersOf(options), by, name });
}

function localLimit(numbers: LimitNumbers, by: LimitKeyFunction | undefined): Interceptor {
  const buckets: Resource<RateLimit> = {
    name: "rate limit",
    lasting: true,
    open: ({ system: { clock } }) =>
      new RateLimit({ clock, id: LIMIT_ERROR_ID, reason: by && "limit_of_key" }),
  };
  const interceptor: Interceptor = (next) => (call) => {
    // Let events pass: a refused event would use up its retries, and become a dead letter.
    if (call.kind === "event" && call.side === "server") return next(call);
    const admitCall = (key: string, { pace }: LimitsPerKey) => {
      checkKeyLength(key);
      if (pace !== undefined) call.use(buckets).take(key, ratePerPeriod(pace));
      return next(call);
    };
    const key = limitKeyOf(call, by);
    if (typeof numbers !== "function" && !isPromise(key)) return admitCall(key, numbers);
    return Promise.resolve(key).then(async (key) => admitCall(key, await limitsOf(call, numbers)));
  };
  const needs: InterceptorNeeds = {
    prepareFor({ name: service, subscriptions }) {
      const limited = subscriptions.find((subscription) =>
        interceptorsOf(subscription).includes(interceptor)
      );
      if (limited !== undefined) {
        throw new TypeError(
          `limit cannot count the events of "${limited.topic}" in the service "${service}" on one node: add shared: true`,
        );
      }
      return [];
    },
  };
  return Object.assign(interceptor, needs);
}

function ratePerPeriod({ rate, burst }: RateAndBurst): Rate {
  return rate >= 1 ? { requests: rate, period: 1_000, burst } : { requests: 1, period: 1_000 / rate, burst };
}

function checkKeyLength(key: string): void {
  if (key.length <= MAX_KEY_LENGTH) return;
  throw new MuonError(
    "invalid_argument",
    `The key of the rate limit has more than ${MAX_KEY_LENGTH} characters`,
    { id: LIMIT_ERROR_ID },
  );
}

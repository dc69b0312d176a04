/**
 * Finds the caller fields that cause repeated cache misses.
 *
 * @module
 */

import type { Clock } from "../../runtime/system/clock.ts";
import { type CallerFields, differingFields } from "./caller.ts";
import { exactDigest } from "./digest.ts";
import type { CallerFieldName } from "./reads.ts";

/**
 * How many consecutive cache misses a field must cause before it is reported. The number is high enough that the first
 * calls of a few visitors with different cookies do not reach it.
 */
export const CONSECUTIVE_MISSES_TO_REPORT = 20;
/** The maximum number of requests whose last cache miss is remembered. */
export const MAX_TRACKED_REQUESTS = 256;

/** The last miss of a request. */
interface Miss {
  readonly digests: ReadonlyMap<CallerFieldName, string>;
  /** For each field, the number of consecutive misses in which its value has changed. */
  readonly changes: ReadonlyMap<CallerFieldName, number>;
  readonly generation: string;
  /** When the response that was cached after this miss expires, in ms on the monotonic clock. */
  readonly expires: number;
}

/** Tracks the cache misses of one method. A request is identified by the digest of its account and input. */
export class CacheMissTracker {
  readonly #clock: Clock;
  readonly #ttl: number;
  /** The last miss of each request, oldest first. */
  readonly #lastMisses = new Map<string, Miss>();
  #hasReported = false;

  /** @param ttl How long a response stays in the cache, in ms. */
  constructor(clock: Clock, ttl: number) {
    this.#clock = clock;
    this.#ttl = ttl;
  }

  /** Records a cache hit, which resets the request's count of misses. */
  recordHit(request: string): void {
    this.#lastMisses.delete(request);
  }

  /** Records a cache miss. Returns the fields that keep causing misses, but only the first time that any are found. */
  recordMiss(
    request: string,
    { caller, identity, generation }: {
      readonly caller: CallerFields;
      readonly identity: ReadonlyMap<CallerFieldName, unknown>;
      readonly generation: string;
    },
  ): readonly CallerFieldName[] | undefined {
    if (this.#hasReported) return undefined;
    const now = this.#clock.now();
    const digests = new Map(caller.varies().fields);
    for (const [field, value] of identity) digests.set(field, exactDigest(value));
    const lastMiss = this.#lastMisses.get(request);
    const couldHaveHit = lastMiss?.generation === generation && now < lastMiss.expires;
    const changedFields = couldHaveHit ? differingFields(lastMiss.digests, digests) : [];
    const changeCountsByField = new Map(
      changedFields.map((field) => [field, (lastMiss?.changes.get(field) ?? 0) + 1]),
    );
    this.#lastMisses.delete(request);
    this.#lastMisses.set(request, {
      digests,
      changes: changeCountsByField,
      generation,
      expires: now + this.#ttl,
    });
    if (this.#lastMisses.size > MAX_TRACKED_REQUESTS) {
      this.#lastMisses.delete(this.#lastMisses.keys().next().value!);
    }
    const fieldsToReport = changedFields.filter((field) =>
      changeCountsByField.get(field) === CONSECUTIVE_MISSES_TO_REPORT
    );
    if (fieldsToReport.length === 0) return undefined;
    this.#hasReported = true;
    this.#lastMisses.clear();
    return fieldsToReport;
  }
}

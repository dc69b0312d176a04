/**
 * Finds the fields because of which a cache keeps missing.
 *
 * @module
 */

import type { Clock } from "../../runtime/system/clock.ts";
import { type CallerFields, differingFields } from "./caller.ts";
import { exactDigest } from "./digest.ts";
import type { Field } from "./reads.ts";

/** How many misses in a row a field must cause. The first calls of a few visitors, who differ in a cookie, stay below it. */
export const MISSES_IN_A_ROW = 20;
/** Most requests whose last miss is remembered. */
export const WATCHED_REQUESTS = 256;

/** The last miss of a request. */
interface Miss {
  readonly digests: ReadonlyMap<Field, string>;
  /** For each field, the number of misses in a row in which it has changed. */
  readonly changes: ReadonlyMap<Field, number>;
  readonly generation: string;
  /** When its response expires, in ms on the steady clock. */
  readonly expires: number;
}

/** The misses of one method. A request is the digest of an account and an input. */
export class Misses {
  readonly #clock: Clock;
  readonly #ttl: number;
  /** The oldest comes first. */
  readonly #last = new Map<string, Miss>();
  #hasReported = false;

  /** @param ttl How long a response is kept, in ms. */
  constructor(clock: Clock, ttl: number) {
    this.#clock = clock;
    this.#ttl = ttl;
  }

  /** Notes that a call has got the response of another call. */
  hit(request: string): void {
    this.#last.delete(request);
  }

  /** Notes that a call has run the handler. Returns the fields that keep causing misses, but only the first time. */
  missed(
    request: string,
    { caller, identity, generation }: {
      readonly caller: CallerFields;
      readonly identity: ReadonlyMap<Field, unknown>;
      readonly generation: string;
    },
  ): readonly Field[] | undefined {
    if (this.#hasReported) return undefined;
    const now = this.#clock.now();
    const digests = new Map(caller.varies().fields);
    for (const [field, value] of identity) digests.set(field, exactDigest(value));
    const last = this.#last.get(request);
    const couldHaveHit = last?.generation === generation && now < last.expires;
    const changed = couldHaveHit ? differingFields(last.digests, digests) : [];
    const changes = new Map(changed.map((field) => [field, (last?.changes.get(field) ?? 0) + 1]));
    this.#last.delete(request);
    this.#last.set(request, { digests, changes, generation, expires: now + this.#ttl });
    if (this.#last.size > WATCHED_REQUESTS) this.#last.delete(this.#last.keys().next().value!);
    const causes = changed.filter((field) => changes.get(field) === MISSES_IN_A_ROW);
    if (causes.length === 0) return undefined;
    this.#hasReported = true;
    this.#last.clear();
    return causes;
  }
}

/**
 * Idempotency keys in the store. A call claims its key before the handler runs, and then replaces the claim with how it
 * ended. `contributing/stored_formats.md` describes the entries.
 *
 * @module
 */

import type { Context } from "../../runtime/model/context.ts";
import { messageOf, MuonError, type Status, withReason } from "../../runtime/model/errors.ts";
import type { Resource } from "../../runtime/model/resource.ts";
import { sleep } from "../../runtime/system/clock.ts";
import { uuid } from "../../runtime/system/entropy.ts";
import type { System } from "../../runtime/system/platform.ts";
import { type Store, type StoreCall, stores } from "../kv/stores.ts";
import type { RepeatingCaller, StoredCaller } from "./repeats.ts";
import { decode, encode, type Response } from "./response.ts";

/** Id of the errors, and name of the bucket. */
export const ID = "muon.once";

/** Time after a handler's deadline in which repeats still wait for its response, in ms. */
export const GRACE = 5_000;
/** Longest time that a response waits until it is stored, in ms. It also waits at most half of the time that is left. */
const END_WAIT = 500;
/** First and longest pause of a repeat between two reads, in ms. */
const POLL = { first: 10, longest: 250 } as const;
/** Pauses between the attempts to store an ending, in ms. */
const RETRIES = [100, 1_000, 3_000] as const;

/** How a handler ended. After a `failure`, nobody knows whether it took effect. */
export type Ending = { readonly response: Response } | { readonly failure: Status } | "no effect";

/** What a call asks for. */
export interface Wanted {
  /** The key in the bucket. */
  readonly key: string;
  /** Digest of the method and the input. */
  readonly input: string;
  /** The same with the metadata of a caller without an account. Earlier releases store and compare only this digest. */
  readonly request: string;
  /** Who calls; `undefined` if the option `by` has decided that. */
  readonly caller: RepeatingCaller | undefined;
  /** Digest of the result of the option `compare`; `undefined` if there is none. */
  readonly compared: string | undefined;
  /** Time for the handler, in ms. It begins with the write of the claim. */
  readonly timeout: number;
  /** Whether the handler may run again after a failure. */
  readonly again: boolean;
  /** How long the entry is kept, in ms. */
  readonly ttl: number;
  /** Whether that time begins anew with each repeat. */
  readonly renews: boolean;
  /** Largest entry, in bytes. */
  readonly maxBytes: number;
}

/** One call's use of a key. */
export interface Attempt extends Wanted {
  /** The call. */
  readonly context: Context;
  /** Id of its claim. */
  readonly id: string;
}

/** The right to run the handler. */
export interface Claim extends Attempt {
  /** Revision of its entry. */
  readonly revision: number;
}

interface Entry extends StoredCaller {
  readonly request: string;
  /** Missing in the entries of earlier releases, as is `varies`. */
  readonly input?: string;
  /** As {@link Wanted.compared}, once the handler has ended. */
  readonly compared?: string;
  /** Id of a claim. */
  readonly claim?: string;
  /** When a claim's node counts as dead, in ms since 1970. */
  readonly until?: number;
  readonly response?: Response;
  readonly failure?: Status;
}

/** The keys of all methods. */
export class Claims {
  readonly store: Store;
  readonly #system: System;

  constructor(store: Store, system: System) {
    this.store = store;
    this.#system = system;
  }

  /**
   * Claims a key, or returns the response of the call that has. Waits while that call runs.
   *
   * @throws {MuonError} `invalid_argument` if it had another request or caller; `aborted` if it left no response.
   */
  async claim(context: Context, wanted: Wanted): Promise<Claim | { readonly response: Response }> {
    const { clock, entropy } = this.#system;
    const attempt = { ...wanted, key: `${ID}/${wanted.key}`, context, id: uuid(entropy) };
    for (let pause: number = POLL.first;; pause = Math.min(2 * pause, POLL.longest)) {
      const { entry, revision } = await this.#read(attempt, context);
      if (entry?.claim === attempt.id) return await this.#begin(attempt, revision, entry.until!);
      if (entry !== undefined) checkRepeat(entry, wanted);
      if (entry?.response !== undefined) {
        this.#renew(attempt, entry, revision);
        return { response: entry.response };
      }
      if (entry?.until !== undefined && clock.wall() < entry.until) {
        await sleep(clock, pause, { signal: context.signal });
        continue;
      }
      if (entry !== undefined && !wanted.again) {
        this.#renew(attempt, entry, revision);
        throw interrupted(entry);
      }
      const until = clock.wall() + Math.ceil(wanted.timeout) + GRACE;
      const claimed = await this.#take(attempt, revision, until);
      if (claimed !== undefined) return await this.#begin(attempt, claimed, until);
    }
  }

  /**
   * Stores how a handler ended. It never rejects, and a slow write goes on in the background: if the store is away, the
   * caller needs the response all the more.
   */
  async end(claim: Claim, ending: Ending): Promise<void> {
    const { context } = claim;
    const { promise, resolve } = Promise.withResolvers<void>();
    const wait = Math.floor(Math.min(END_WAIT, context.remaining() / 2));
    const timer = this.#system.clock.after(wait, resolve, { background: false });
    context.waitUntil(
      this.#valueOf(claim, ending).then(async (value) => {
        const written = await this.#write(claim, value, claim.revision).catch((): undefined => undefined);
        resolve();
        if (written === undefined) await this.#retry(claim, value);
      }),
    );
    await promise;
    timer.cancel();
  }

  async #read({ key }: Attempt, call?: StoreCall): Promise<{ entry: Entry | undefined; revision: number }> {
    const found = await this.store.use((kv) => kv.get(key), call, `get ${ID}`);
    return { entry: found && decode<Entry>(found.value), revision: found?.revision ?? 0 };
  }

  /** A blocked run repeats its call each hour for as long as its bug lasts, which may be longer than any `ttl`. */
  #renew(attempt: Attempt, entry: Entry, revision: number): void {
    if (!attempt.renews) return;
    const { context } = attempt;
    context.waitUntil(
      this.#write(attempt, encode(entry), revision).catch((error) => {
        context.log.warn("an idempotency key is not renewed, so it expires at its earlier time", { error });
      }),
    );
  }

  async #take(attempt: Attempt, revision: number, until: number): Promise<number | undefined> {
    const { request, input, id, context, timeout } = attempt;
    const time = Math.ceil(timeout) + GRACE;
    const value = encode({ request, input, claim: id, until } satisfies Entry);
    try {
      return await this.#write({ ...attempt, ttl: attempt.ttl + time }, value, revision);
    } catch (error) {
      // The claim may be written nevertheless.
      context.waitUntil(this.#retry(attempt, null));
      throw error;
    }
  }

  async #begin(attempt: Attempt, revision: number, until: number): Promise<Claim> {
    const claim = { ...attempt, revision, timeout: until - GRACE - this.#system.clock.wall() };
    if (claim.timeout > 0 && attempt.context.remaining() > 0) return claim;
    await this.end(claim, "no effect");
    throw new MuonError("deadline_exceeded", "The time for the call was over before its handler began", {
      id: ID,
    });
  }

  /** Returns what replaces a claim; `null`: nothing. */
  async #valueOf(attempt: Attempt, ending: Ending): Promise<Uint8Array | null> {
    const { request, input, caller, compared, again, maxBytes, context } = attempt;
    const compares = compared !== undefined;
    const entryWith = (end: Pick<Entry, "response" | "failure">): Uint8Array =>
      encode(
        {
          request,
          input,
          ...compares && { compared },
          ...caller?.toStored({ compares }),
          ...end,
        } satisfies Entry,
      );
    if (ending === "no effect" || (again && "failure" in ending)) return null;
    if ("failure" in ending) return entryWith(ending);
    try {
      // If the output contains the account or the metadata, only encoding it reads them.
      if (caller !== undefined) encode(ending);
      const value = entryWith(ending);
      const most = Math.min(maxBytes, (await this.store.open()).can.maxValue);
      if (value.length <= most) return value;
      throw new RangeError(`it has ${value.length} bytes, and the limit is ${most}`);
    } catch (error) {
      context.log.warn("the response is not kept, so a repeat of this call will fail", {
        reason: messageOf(error),
      });
      return again ? null : entryWith({ response: { error: NOT_KEPT } });
    }
  }

  /** The call's deadline does not apply: it would leave open whether the write has happened. */
  #write(
    { key, ttl, context }: Attempt,
    value: Uint8Array | null,
    revision: number,
  ): Promise<number | undefined> {
    const step = value === null ? { key, value, revision } : { key, value, revision, ttl };
    const { service, span } = context as StoreCall;
    const call = { service, span, remaining: () => Infinity };
    return this.store.use((kv, options) => kv.commit([step], options), call, `set ${ID}`);
  }

  /** Replaces the claim of a call, if the key still has it. */
  async #retry(attempt: Attempt, value: Uint8Array | null): Promise<void> {
    let error: unknown;
    for (const pause of RETRIES) {
      await sleep(this.#system.clock, pause);
      try {
        const { entry, revision } = await this.#read(attempt);
        if (entry?.claim === attempt.id) await this.#write(attempt, value, revision);
        return;
      } catch (thrown) {
        error = thrown;
      }
    }
    attempt.context.log.error("the end of a call is not stored, so its idempotency key may stay claimed", {
      error,
    });
  }
}

/** The keys, in the store that `--kv` chooses. */
export const idempotencyKeys: Resource<Claims> = {
  name: "idempotency keys",
  open: ({ use, system }) => new Claims(use(stores).of(ID), system),
  ready: ({ store }) => store.ready(ID),
  report: ({ store }) => [{ name: "store", value: store.url }],
};

const NOT_KEPT = {
  id: ID,
  code: 409,
  status: "already_exists",
  detail: "The first call with this Idempotency-Key has run, but its response could not be kept",
  own: true,
} as const;

const BY_ADVICE = "The service can say whose call it is with the option by of once()";
const COMPARE_ADVICE =
  `${BY_ADVICE}, or which values count with the option compare, which keeps the stored keys`;

/** @throws {MuonError} `invalid_argument` if a call is no repeat of the call that an entry belongs to. */
function checkRepeat(entry: Entry, { request, input, caller, compared }: Wanted): void {
  if (entry.input === undefined) {
    if (entry.request !== request) throw reused(`its method, input or metadata. ${BY_ADVICE}`);
    return;
  }
  if (entry.input !== input) throw reused("its method or input");
  const isCompared = compared !== undefined && entry.compared !== undefined;
  if (isCompared && entry.compared !== compared) throw reused("the result of the option compare of once()");
  const field = caller?.differenceFrom(entry, { compared: isCompared, request: entry.request === request });
  if (field !== undefined) throw reused(`the ${field}. ${isCompared ? BY_ADVICE : COMPARE_ADVICE}`);
}

/** It advises no new key, with which an honest retry would take effect twice. */
function reused(difference: string): MuonError {
  return refusedRepeat(
    "invalid_argument",
    `The first call with this Idempotency-Key may have taken effect, and this call differs from it in ${difference}`,
  );
}

function interrupted({ failure }: Entry): MuonError {
  const how = failure === undefined ? "has not ended in its time" : `failed with ${failure}`;
  return refusedRepeat(
    "aborted",
    `The first call with this Idempotency-Key ${how}, and may have taken effect. Find out whether it has`,
  );
}

function refusedRepeat(status: Status, detail: string): MuonError {
  return withReason(new MuonError(status, detail, { id: ID }), "outcome_unknown");
}

/**
 * Stores idempotency keys. A call claims its key before the handler runs, and afterwards replaces the claim with the
 * handler's outcome. `contributing/stored_formats.md` describes the entries.
 *
 * @module
 */

import type { Context } from "../../../runtime/base/model/context.ts";
import { messageOf, MuonError, type Status, withReason } from "../../../runtime/base/model/errors.ts";
import type { BuiltInResource, Resource } from "../../../runtime/base/model/resource.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { uuid } from "../../../runtime/base/system/entropy.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { backoff } from "../../../runtime/base/util/backoff.ts";
import { type Store, type StoreCall, stores } from "../../kv/stores.ts";
import { MAX_TTL } from "../../store/kv.ts";
import { decodeStoredValue, encodeStoredValue, type StoredResponse } from "./response.ts";

/** The `id` of the errors that `once` throws, and the name of its bucket in the store. */
export const ONCE_ID = "muon.once";

/** How long repeated calls still wait for the first call's response after its handler's deadline, in ms. */
export const CLAIM_GRACE_PERIOD = 5_000;
/**
 * The longest time that a response is held back while it is being stored, in ms. The wait is also limited to half of
 * the call's remaining time.
 */
const OUTCOME_WRITE_TIMEOUT = 500;
/**
 * The first and the longest delay between two polls of the store, while a repeated call waits for the first call, in
 * ms.
 */
const POLL_DELAY = { first: 10, longest: 250 } as const;
/** The delays between the attempts to store a handler's outcome, in ms. */
const WRITE_RETRY_DELAYS = [100, 1_000, 3_000] as const;

/** The outcome of a handler. After a `failure`, it is unknown whether the handler took effect. */
export type HandlerOutcome =
  | { readonly response: StoredResponse }
  | { readonly failure: Status }
  | "no effect";

/** A call's request to claim an idempotency key. */
export interface KeyClaimRequest {
  /** The key in the bucket. */
  readonly key: string;
  /** Digest of the method and the input. */
  readonly input: string;
  /** Digest of the issuer of the caller's account. @default {it is not known} */
  readonly issuer?: string | undefined;
  /** Whether a caller of another issuer may have the same key. @default {false} */
  readonly hasSeveralIssuers?: boolean;
  /** Whether the option `by` has named the caller, so that no other caller has this key. */
  readonly isKeyOfCaller: boolean;
  /** Digest of the result of the option `compare`; `undefined` if there is none. */
  readonly compared: string | undefined;
  /** How long the handler may run, in ms, counted from the write of the claim. */
  readonly timeout: number;
  /** Whether the handler may run again after a failure. */
  readonly mayRerun: boolean;
  /** How long the entry stays in the store after the last call, in ms. */
  readonly ttl: number;
  /** How long the caller may repeat its call, in ms. It applies if it is longer than `ttl`. @default {unknown} */
  readonly lifetime?: number | undefined;
  /** Whether the caller has first sent the key so long ago that its entry may have expired. @default {false} */
  readonly mayBeForgotten?: boolean;
  /** The maximum size of the entry, in bytes. */
  readonly maxBytes: number;
}

/** One call's attempt to claim an idempotency key. */
export interface KeyClaimAttempt extends KeyClaimRequest {
  /** The context of the call. */
  readonly context: Context;
  /** The id that marks the stored claim as belonging to this call. */
  readonly id: string;
}

/** A claimed idempotency key, which gives a call the right to run the handler. */
export interface IdempotencyKeyClaim extends KeyClaimAttempt {
  /** The revision of the claim's entry in the store. */
  readonly revision: number;
}

interface KeyEntry {
  /** Digest of the method and the input. */
  readonly input?: string;
  /**
   * Stands for `input` in the entries of 7c65f33. For a caller that had neither an account nor a result of `by`, it
   * also covers the metadata, and so matches no call.
   */
  readonly request?: string;
  /** The digest of the result of the option `compare`. It is stored once the handler has ended. */
  readonly compared?: string;
  /** Digest of the issuer of the first caller. Absent up to 0.1.0. */
  readonly issuer?: string;
  /** The id of the claim, while the handler runs. */
  readonly claim?: string;
  /** When the node that holds the claim is presumed dead, in ms since the epoch. */
  readonly until?: number;
  readonly response?: StoredResponse;
  readonly failure?: Status;
  /** The `lifetime` of the first call, so that the repeat of another caller does not shorten it. */
  readonly lifetime?: number | undefined;
}

/** Claims idempotency keys and stores their outcomes, for all methods of a process. */
export class IdempotencyKeyStore {
  readonly store: Store;
  readonly #system: System;

  constructor(store: Store, system: System) {
    this.store = store;
    this.#system = system;
  }

  /**
   * Claims a key, or returns the response of the call that claimed it first. Waits while that first call is running.
   *
   * @throws {MuonError} `invalid_argument` if the first call had another input or caller; `aborted` if the first call
   *   left no response, or may have had another caller.
   */
  async claim(
    context: Context,
    claimRequest: KeyClaimRequest,
  ): Promise<IdempotencyKeyClaim | { readonly response: StoredResponse }> {
    const { clock, entropy } = this.#system;
    const ttl = Math.max(claimRequest.ttl, claimRequest.lifetime ?? 0);
    const attempt = {
      ...claimRequest,
      ttl,
      key: claimRequest.hasSeveralIssuers
        ? await this.#keyForIssuer(context, claimRequest)
        : `${ONCE_ID}/${claimRequest.key}`,
      context,
      id: uuid(entropy),
    };
    for (let pollCount = 1;; pollCount++) {
      const { entry, revision } = await this.#readEntry(attempt, context);
      if (entry?.claim === attempt.id) return await this.#confirmClaim(attempt, revision, entry.until!);
      // Choose the key again if a caller of another issuer has just claimed this one.
      if (isOfOtherIssuer(entry, claimRequest)) return await this.claim(context, claimRequest);
      if (entry !== undefined) checkRepeat(entry, claimRequest);
      else if (claimRequest.mayBeForgotten && !claimRequest.mayRerun) {
        throw refusedRepeatError("aborted", FORGOTTEN_KEY_DETAIL);
      }
      if (entry !== undefined && entry.claim === undefined && !isSameCaller(entry, claimRequest)) {
        this.#renewTtl(attempt, entry, revision);
        throw refusedRepeatError("aborted", UNKNOWN_CALLER_DETAIL);
      }
      if (entry?.response !== undefined) {
        this.#renewTtl(attempt, entry, revision);
        return { response: entry.response };
      }
      if (entry?.until !== undefined && clock.wall() < entry.until) {
        await sleep(clock, backoff(POLL_DELAY, pollCount), { signal: context.signal });
        continue;
      }
      if (entry !== undefined && !claimRequest.mayRerun) {
        this.#renewTtl(attempt, entry, revision);
        throw firstCallInterruptedError(entry);
      }
      const expiresAt = clock.wall() + Math.ceil(claimRequest.timeout) + CLAIM_GRACE_PERIOD;
      const claimRevision = await this.#writeClaim(attempt, revision, expiresAt);
      if (claimRevision !== undefined) return await this.#confirmClaim(attempt, claimRevision, expiresAt);
    }
  }

  /**
   * Stores a handler's outcome. This never rejects, and a slow write continues in the background: if the store is
   * unreachable, the caller cannot get the response from a retry, so it must get it now.
   */
  async end(claim: IdempotencyKeyClaim, outcome: HandlerOutcome): Promise<void> {
    const { context } = claim;
    const { promise, resolve } = Promise.withResolvers<void>();
    const maxWait = Math.floor(Math.min(OUTCOME_WRITE_TIMEOUT, context.remaining() / 2));
    const timer = this.#system.clock.after(maxWait, resolve, { background: false });
    context.waitUntil(
      this.#encodeOutcome(claim, outcome).then(async (value) => {
        const writtenRevision = await this.#writeEntry(claim, value, claim.revision).catch((): undefined =>
          undefined
        );
        resolve();
        if (writtenRevision === undefined) await this.#retryReplacingClaim(claim, value);
      }),
    );
    await promise;
    timer.cancel();
  }

  /**
   * Returns the stored key for a caller of one of several issuers. The first caller gets the plain key, which every
   * release reads. A caller of another issuer gets a key with that issuer, and keeps it after the plain one has expired.
   */
  async #keyForIssuer(context: Context, claimRequest: KeyClaimRequest): Promise<string> {
    const plainKey = `${ONCE_ID}/${claimRequest.key}`;
    const ownKey = `${plainKey}-${claimRequest.issuer}`;
    const [plain, own] = await Promise.all(
      [plainKey, ownKey].map((key) => this.#readEntry({ key }, context)),
    );
    return own!.entry !== undefined || isOfOtherIssuer(plain!.entry, claimRequest) ? ownKey : plainKey;
  }

  async #readEntry(
    { key }: Pick<KeyClaimAttempt, "key">,
    call?: StoreCall,
  ): Promise<{ entry: KeyEntry | undefined; revision: number }> {
    const storedEntry = await this.store.use((kv) => kv.get(key), call, `get ${ONCE_ID}`);
    return {
      entry: storedEntry && decodeStoredValue<KeyEntry>(storedEntry.value),
      revision: storedEntry?.revision ?? 0,
    };
  }

  /**
   * Restarts the entry's `ttl` in the background. A blocked workflow run repeats its call every hour until its bug is
   * fixed, which may take longer than any `ttl`.
   */
  #renewTtl(attempt: KeyClaimAttempt, entry: KeyEntry, revision: number): void {
    const { context } = attempt;
    const ttl = Math.max(attempt.ttl, entry.lifetime ?? 0);
    context.waitUntil(
      this.#writeEntry({ ...attempt, ttl }, encodeStoredValue(entry), revision).catch((error) => {
        context.log.warn("an idempotency key is not renewed, so it expires at its earlier time", { error });
      }),
    );
  }

  async #writeClaim(
    attempt: KeyClaimAttempt,
    revision: number,
    expiresAt: number,
  ): Promise<number | undefined> {
    const { input, issuer, id, context, timeout } = attempt;
    const claimDuration = Math.ceil(timeout) + CLAIM_GRACE_PERIOD;
    const value = encodeStoredValue(
      { input, ...issuer && { issuer }, claim: id, until: expiresAt } satisfies KeyEntry,
    );
    try {
      return await this.#writeEntry({ ...attempt, ttl: attempt.ttl + claimDuration }, value, revision);
    } catch (error) {
      // Remove the claim in the background, because the failed write may have been applied.
      context.waitUntil(this.#retryReplacingClaim(attempt, null));
      throw error;
    }
  }

  async #confirmClaim(
    attempt: KeyClaimAttempt,
    revision: number,
    expiresAt: number,
  ): Promise<IdempotencyKeyClaim> {
    const claim = {
      ...attempt,
      revision,
      timeout: expiresAt - CLAIM_GRACE_PERIOD - this.#system.clock.wall(),
    };
    if (claim.timeout > 0 && attempt.context.remaining() > 0) return claim;
    await this.end(claim, "no effect");
    throw new MuonError("deadline_exceeded", "The time for the call was over before its handler began", {
      id: ONCE_ID,
    });
  }

  /** Returns the encoded entry that replaces a claim, or `null` if the claim is to be deleted. */
  async #encodeOutcome(attempt: KeyClaimAttempt, outcome: HandlerOutcome): Promise<Uint8Array | null> {
    const { input, issuer, compared, lifetime, mayRerun, maxBytes, context } = attempt;
    const entryWith = (outcomeFields: Pick<KeyEntry, "response" | "failure">): Uint8Array =>
      encodeStoredValue(
        {
          input,
          ...issuer && { issuer },
          ...compared !== undefined && { compared },
          ...lifetime !== undefined && { lifetime },
          ...outcomeFields,
        } satisfies KeyEntry,
      );
    if (outcome === "no effect" || (mayRerun && "failure" in outcome)) return null;
    if ("failure" in outcome) return entryWith(outcome);
    try {
      const value = entryWith(outcome);
      const sizeLimit = Math.min(maxBytes, (await this.store.open()).can.maxValue);
      if (value.length <= sizeLimit) return value;
      throw new RangeError(`it has ${value.length} bytes, and the limit is ${sizeLimit}`);
    } catch (error) {
      context.log.warn("the response is not kept, so a repeat of this call will fail", {
        reason: messageOf(error),
      });
      return mayRerun ? null : entryWith({ response: { error: RESPONSE_NOT_STORED_ERROR } });
    }
  }

  /**
   * Writes or deletes the entry of a key. The call's deadline does not apply, because after a timeout it would be
   * unknown whether the write has happened.
   */
  #writeEntry(
    { key, ttl, context }: KeyClaimAttempt,
    value: Uint8Array | null,
    revision: number,
  ): Promise<number | undefined> {
    const step = value === null
      ? { key, value, revision }
      : { key, value, revision, ttl: Math.min(ttl, MAX_TTL) };
    const { service, span } = context as StoreCall;
    const call = { service, span, remaining: () => Infinity };
    return this.store.use((kv, options) => kv.commit([step], options), call, `set ${ONCE_ID}`);
  }

  /** Retries the replacement of a call's claim with `value`, as long as the key still holds that claim. */
  async #retryReplacingClaim(attempt: KeyClaimAttempt, value: Uint8Array | null): Promise<void> {
    let error: unknown;
    for (const delay of WRITE_RETRY_DELAYS) {
      await sleep(this.#system.clock, delay);
      try {
        const { entry, revision } = await this.#readEntry(attempt);
        if (entry?.claim === attempt.id) await this.#writeEntry(attempt, value, revision);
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

/** The resource that stores idempotency keys, in the store that `--kv` chooses. */
export const idempotencyKeys: Resource<IdempotencyKeyStore> & BuiltInResource = {
  name: "idempotency keys",
  isBuiltIn: true,
  open: ({ use, system }) => new IdempotencyKeyStore(use(stores).of(ONCE_ID), system),
  ready: ({ store }) => store.ready(ONCE_ID),
  report: ({ store }) => [{ name: "store", value: store.url }],
};

const RESPONSE_NOT_STORED_ERROR = {
  id: ONCE_ID,
  code: 409,
  status: "already_exists",
  detail: "The first call with this Idempotency-Key has run, but its response could not be kept",
  own: true,
} as const;

const UNKNOWN_CALLER_DETAIL =
  "The first call with this Idempotency-Key may have taken effect, and the service cannot tell whether it came from " +
  "this caller. Find out whether it has. The option by or compare of once() must return a text for both calls";

const FORGOTTEN_KEY_DETAIL =
  "The first call with this Idempotency-Key was so long ago that the key has expired, and it may have taken effect. " +
  "Find out whether it has";

/** @throws {MuonError} `invalid_argument` if a call differs from the first call that used its idempotency key. */
function checkRepeat(entry: KeyEntry, { input, compared }: KeyClaimRequest): void {
  if ((entry.input ?? entry.request) !== input) throw keyReusedError("its method or input");
  if (compared !== undefined && entry.compared !== undefined && entry.compared !== compared) {
    throw keyReusedError("the result of the option compare of once()");
  }
}

function isOfOtherIssuer(
  entry: KeyEntry | undefined,
  { issuer, hasSeveralIssuers }: KeyClaimRequest,
): boolean {
  return hasSeveralIssuers === true && entry?.issuer !== undefined && entry.issuer !== issuer;
}

/** Whether a call is known to come from the caller of a first call that has ended. */
function isSameCaller(entry: KeyEntry, { isKeyOfCaller, compared }: KeyClaimRequest): boolean {
  return isKeyOfCaller || (compared !== undefined && compared === entry.compared);
}

/**
 * Returns the error for a key that is reused by a different call. The message must not suggest a new key: with one, a
 * genuine retry would take effect twice.
 */
function keyReusedError(difference: string): MuonError {
  return refusedRepeatError(
    "invalid_argument",
    `The first call with this Idempotency-Key may have taken effect, and this call differs from it in ${difference}`,
  );
}

function firstCallInterruptedError({ failure }: KeyEntry): MuonError {
  const outcomeText = failure === undefined ? "has not ended in its time" : `failed with ${failure}`;
  return refusedRepeatError(
    "aborted",
    `The first call with this Idempotency-Key ${outcomeText}, and may have taken effect. Find out whether it has`,
  );
}

function refusedRepeatError(status: Status, detail: string): MuonError {
  return withReason(new MuonError(status, detail, { id: ONCE_ID }), "outcome_unknown");
}

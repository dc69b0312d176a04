/**
 * Records what the interceptors and the handler of a call read about its caller. Only methods with `once` or `cached`
 * get a context that records reads.
 *
 * @module
 */

import { ACCOUNT, type VerifiedAccount } from "../../runtime/events/event_credentials.ts";
import { type Context, type ValueKey, Values } from "../../runtime/model/context.ts";
import type { Interceptor, Invocation } from "../../runtime/model/interceptor.ts";
import { Metadata, type MetadataInit } from "../../runtime/model/metadata.ts";
import type { Parent } from "../../runtime/server/server_call.ts";
import { ORIGINAL_PEER, type WatchedPeer } from "../../runtime/server/shortcuts.ts";
import { isPlainObject } from "../freeze.ts";

/** The name of something that a handler can read about its caller. These names appear in errors and in stored entries. */
export type CallerFieldName =
  | `${"metadata" | "credential" | "claim" | "value"} ${string}`
  | "account"
  | "scopes"
  | "certificate"
  | "host"
  | "address";

/** Records which of the caller's fields were read during one call. */
export class CallerReads {
  /** The fields that were read, each with whether the handler itself has asked for it by name. */
  readonly fields: Map<CallerFieldName, boolean> = new Map();
  /**
   * The metadata keys that OpenTelemetry's propagator has read. The handler may get their values through
   * OpenTelemetry's own API.
   */
  readonly extracted: readonly string[];
  /** The metadata as the caller sent it, before any interceptor could replace it. */
  readonly sent: Metadata;
  /** The peer. Reading it here is not recorded. */
  readonly peer: Context["peer"];
  /** The account that a guard has verified. Reading it here is not recorded. */
  account: VerifiedAccount | undefined;
  /** The entries of `ctx.values` other than the account. Reading them here is not recorded. */
  readonly values: Map<ValueKey<unknown>, unknown> = new Map();
  /** Whether the metadata was read as a whole. The response then also depends on which keys are absent. */
  allMetadata = false;
  #isInHandler = false;
  #isPaused = false;

  constructor({ metadata, peer, span }: Context & Pick<Parent, "span">) {
    this.extracted = span?.extracted ?? [];
    this.sent = metadata;
    this.peer = peer;
  }

  /** Returns the recorded reads of a call. The interceptor {@link recordReads} must have run for the call. */
  static of({ values }: Pick<Context, "values">): CallerReads {
    return (values as WatchedValues).reads;
  }

  /** Attributes all further reads to the handler. */
  beginHandler(context: Context): void {
    // Wrap the metadata again, because an interceptor may have replaced it.
    (context as Context & Invocation).metadata = new WatchedMetadata(
      unwatchedMetadataOf(context.metadata),
      this,
    );
    this.#isInHandler = true;
  }

  /**
   * Runs a function without recording what it reads before its first `await`. Recording resumes there, because other
   * code may run while the function waits.
   */
  unrecorded<T>(read: () => T): T {
    this.#isPaused = true;
    try {
      return read();
    } finally {
      this.#isPaused = false;
    }
  }

  /** Records a read of a field. `byName` is false if the field is only forwarded. */
  add(field: CallerFieldName, byName = true): void {
    if (this.#isPaused) return;
    if (this.fields.get(field) !== true) this.fields.set(field, byName && this.#isInHandler);
    if (field === "metadata authorization" && this.#isInHandler) this.addAccount();
  }

  /**
   * Records a read of the scopes and all claims, because code whose reads cannot be observed has received the token or
   * its account.
   */
  addAccount(): void {
    this.add("scopes", false);
    for (const name of Object.keys(this.account?.claims ?? {})) this.add(`claim ${name}`, false);
  }

  /** Records a read of all metadata. */
  addAllMetadata(): void {
    if (this.#isPaused) return;
    this.allMetadata = true;
    this.add("metadata authorization", false);
  }
}

/**
 * The interceptor that starts recording reads. It runs before all other interceptors, because a guard can pass what it
 * reads to the handler in any way.
 */
export const recordReads: Interceptor = (next) => (call) => {
  const reads = new CallerReads(call.context!);
  // Record the baggage as read, because OpenTelemetry has already extracted it, and gives it to the handler through its
  // own API.
  if ((call as Invocation & Parent).span?.within !== undefined) reads.add("metadata baggage");
  call.metadata = new WatchedMetadata(reads.sent, reads);
  Object.defineProperties(call, {
    values: { value: new WatchedValues(call.values, reads) },
    peer: { value: watchedPeer(reads) },
  });
  return next(call);
};

/** Returns the underlying metadata, which can be read without the reads being recorded. */
export function unwatchedMetadataOf(metadata: Metadata): Metadata {
  return WatchedMetadata.plainOf(metadata);
}

class WatchedMetadata extends Metadata {
  readonly #underlying: Metadata;
  readonly #reads: CallerReads;
  readonly #isReadByName: boolean;

  constructor(underlying: Metadata, reads: CallerReads, byName = true) {
    super(underlying.pairs);
    this.#underlying = underlying;
    this.#reads = reads;
    this.#isReadByName = byName;
  }

  static plainOf(metadata: Metadata): Metadata {
    return #underlying in metadata ? metadata.#underlying : metadata;
  }

  override get(key: string): string | undefined {
    this.#reads.add(`metadata ${key.toLowerCase()}`, this.#isReadByName);
    return this.#underlying.get(key);
  }

  /**
   * Reads through this view do not count as reads by name, because muon uses it to copy the keys that a service
   * forwards.
   */
  override get bare(): Metadata {
    return new WatchedMetadata(this.#underlying, this.#reads, false);
  }

  override get size(): number {
    return (this.#isReadByName ? this.#readAsWhole : this.#underlying).size;
  }

  override get pairs(): readonly string[] {
    return this.#readAsWhole.pairs;
  }

  override get byteLength(): number {
    return this.#readAsWhole.byteLength;
  }

  override with(init: MetadataInit | undefined): Metadata {
    return new WatchedMetadata(this.#underlying.with(init), this.#reads);
  }

  override without(key: string): Metadata {
    return new WatchedMetadata(this.#underlying.without(key), this.#reads);
  }

  override [Symbol.iterator](): IterableIterator<[string, string]> {
    return this.#readAsWhole[Symbol.iterator]();
  }

  override toJSON(): Record<string, string> {
    return this.#readAsWhole.toJSON();
  }

  get #readAsWhole(): Metadata {
    this.#reads.addAllMetadata();
    return this.#underlying;
  }
}

class WatchedValues extends Values {
  readonly reads: CallerReads;
  readonly #underlying: Values;

  constructor(underlying: Values, reads: CallerReads) {
    super();
    this.#underlying = underlying;
    this.reads = reads;
  }

  override get<T>(key: ValueKey<T>): T {
    if (key !== ACCOUNT) this.reads.add(`value ${key.name}`);
    else if (!isPlainObject(this.reads.account)) this.reads.addAccount();
    return this.#underlying.get(key);
  }

  override set<T>(key: ValueKey<T>, value: T): void {
    if (key === ACCOUNT) this.reads.account = value as VerifiedAccount | undefined;
    else {
      // If the account is also stored under another key, record only a placeholder. The account records its own reads,
      // so a renewed token must not make this value differ.
      const isAccount = isPlainObject(value) && Object.is(value, this.#underlying.get(ACCOUNT));
      this.reads.values.set(key, isAccount ? Symbol("account") : value);
    }
    this.#underlying.set(
      key,
      key === ACCOUNT && isPlainObject(value) ? watchedAccount(this.reads) as T : value,
    );
  }
}

/**
 * Returns a copy of the account that records reads of its claims and scopes. It uses getters, because `structuredClone`
 * refuses a Proxy.
 */
function watchedAccount(reads: CallerReads): VerifiedAccount {
  const account = reads.account!;
  const claims = {};
  for (const [name, value] of Object.entries(account.claims ?? {})) {
    const get = (): unknown => {
      reads.add(`claim ${name}`);
      return value;
    };
    Object.defineProperty(claims, name, { enumerable: true, get });
  }
  return Object.freeze({
    ...account,
    claims: Object.freeze(claims),
    get scopes(): readonly string[] {
      reads.add("scopes");
      return account.scopes;
    },
  });
}

function watchedPeer(reads: CallerReads): WatchedPeer {
  const { peer } = reads;
  return {
    [ORIGINAL_PEER]: peer,
    get address(): string {
      reads.add("address");
      return peer.address;
    },
    get identity(): string | undefined {
      reads.add("certificate");
      return peer.identity;
    },
  };
}

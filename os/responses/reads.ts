/**
 * Records what the interceptors and the handler of a call read about its caller. Only methods with `once` or `cached` get
 * a context that does so.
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

/** Something that a handler can know about its caller. Errors show these names, and stored entries have them. */
export type Field =
  | `${"metadata" | "credential" | "claim" | "value"} ${string}`
  | "account"
  | "scopes"
  | "certificate"
  | "host"
  | "address";

/** What was read during one call. */
export class Reads {
  /** The fields that were read, each with whether the handler itself has asked for it by name. */
  readonly fields: Map<Field, boolean> = new Map();
  /** The keys of the metadata that OpenTelemetry's propagator has read, and may give to the handler through its own API. */
  readonly extracted: readonly string[];
  /** The metadata before any interceptor could replace it. */
  readonly sent: Metadata;
  /** The peer. Reading it here is not recorded. */
  readonly peer: Context["peer"];
  /** The account that a guard has verified. Reading it here is not recorded. */
  account: VerifiedAccount | undefined;
  /** The other values of the call. Reading them here is not recorded. */
  readonly values: Map<ValueKey<unknown>, unknown> = new Map();
  /** Whether the metadata was read as a whole, so that a missing key counts, too. */
  allMetadata = false;
  #inHandler = false;
  #isPaused = false;

  constructor({ metadata, peer, span }: Context & Pick<Parent, "span">) {
    this.extracted = span?.extracted ?? [];
    this.sent = metadata;
    this.peer = peer;
  }

  /** Returns the reads of a call that has passed {@link recordReads}. */
  static of({ values }: Pick<Context, "values">): Reads {
    return (values as WatchedValues).reads;
  }

  /** Attributes all further reads to the handler. */
  beginHandler(context: Context): void {
    // An interceptor may have put metadata of its own in place.
    (context as Context & Invocation).metadata = new WatchedMetadata(unwatched(context.metadata), this);
    this.#inHandler = true;
  }

  /** Runs a function without recording what it reads before its first `await`. Other code may run after that. */
  unrecorded<T>(read: () => T): T {
    this.#isPaused = true;
    try {
      return read();
    } finally {
      this.#isPaused = false;
    }
  }

  /** Records a read. `byName` is false if the field is only passed on. */
  add(field: Field, byName = true): void {
    if (this.#isPaused) return;
    if (this.fields.get(field) !== true) this.fields.set(field, byName && this.#inHandler);
    if (field === "metadata authorization" && this.#inHandler) this.addAccount();
  }

  /** Records that code which is not watched has got the token or its account. */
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

/** Begins to record. It runs before all other interceptors, as a guard can hand what it reads to the handler in any way. */
export const recordReads: Interceptor = (next) => (call) => {
  const reads = new Reads(call.context!);
  // OpenTelemetry has taken the baggage already, and gives it to the handler through its own API.
  if ((call as Invocation & Parent).span?.within !== undefined) reads.add("metadata baggage");
  call.metadata = new WatchedMetadata(reads.sent, reads);
  Object.defineProperties(call, {
    values: { value: new WatchedValues(call.values, reads) },
    peer: { value: watchedPeer(reads) },
  });
  return next(call);
};

/** Returns the same metadata, whose reads are not recorded. */
export function unwatched(metadata: Metadata): Metadata {
  return WatchedMetadata.plainOf(metadata);
}

class WatchedMetadata extends Metadata {
  readonly #plain: Metadata;
  readonly #reads: Reads;
  readonly #byName: boolean;

  constructor(plain: Metadata, reads: Reads, byName = true) {
    super(plain.pairs);
    this.#plain = plain;
    this.#reads = reads;
    this.#byName = byName;
  }

  static plainOf(metadata: Metadata): Metadata {
    return #plain in metadata ? metadata.#plain : metadata;
  }

  override get(key: string): string | undefined {
    this.#reads.add(`metadata ${key.toLowerCase()}`, this.#byName);
    return this.#plain.get(key);
  }

  /** muon takes the keys that a service forwards from here. */
  override get bare(): Metadata {
    return new WatchedMetadata(this.#plain, this.#reads, false);
  }

  override get size(): number {
    return (this.#byName ? this.#whole : this.#plain).size;
  }

  override get pairs(): readonly string[] {
    return this.#whole.pairs;
  }

  override get byteLength(): number {
    return this.#whole.byteLength;
  }

  override with(init: MetadataInit | undefined): Metadata {
    return new WatchedMetadata(this.#plain.with(init), this.#reads);
  }

  override without(key: string): Metadata {
    return new WatchedMetadata(this.#plain.without(key), this.#reads);
  }

  override [Symbol.iterator](): IterableIterator<[string, string]> {
    return this.#whole[Symbol.iterator]();
  }

  override toJSON(): Record<string, string> {
    return this.#whole.toJSON();
  }

  get #whole(): Metadata {
    this.#reads.addAllMetadata();
    return this.#plain;
  }
}

class WatchedValues extends Values {
  readonly reads: Reads;
  readonly #plain: Values;

  constructor(plain: Values, reads: Reads) {
    super();
    this.#plain = plain;
    this.reads = reads;
  }

  override get<T>(key: ValueKey<T>): T {
    if (key !== ACCOUNT) this.reads.add(`value ${key.name}`);
    else if (!isPlainObject(this.reads.account)) this.reads.addAccount();
    return this.#plain.get(key);
  }

  override set<T>(key: ValueKey<T>, value: T): void {
    if (key === ACCOUNT) this.reads.account = value as VerifiedAccount | undefined;
    else {
      // The account records its own reads, so a renewed token makes no difference here.
      const isAccount = isPlainObject(value) && Object.is(value, this.#plain.get(ACCOUNT));
      this.reads.values.set(key, isAccount ? Symbol("account") : value);
    }
    this.#plain.set(key, key === ACCOUNT && isPlainObject(value) ? watchedAccount(this.reads) as T : value);
  }
}

/** It has getters, because `structuredClone` refuses a Proxy. */
function watchedAccount(reads: Reads): VerifiedAccount {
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

function watchedPeer(reads: Reads): WatchedPeer {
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

/**
 * The stores of a process, which `--kv` chooses: one URL for all buckets, or one for some of them.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import type { Resource, ResourceContext } from "../../runtime/model/resource.ts";
import { redact } from "../../runtime/system/log.ts";
import { TimerWheel, WheelTimer } from "../../runtime/util/timer_wheel.ts";
import type { Context } from "../../runtime/model/context.ts";
import { createCodecs } from "../../runtime/codec/default_codecs.ts";
import type { Codecs } from "../../runtime/codec/codecs.ts";
import { LIMITS } from "../../runtime/model/policy.ts";
import type { Parent } from "../../runtime/server/server_call.ts";
import { uuid } from "../../runtime/system/entropy.ts";
import { Relay } from "../event/relay.ts";
import { encodeWaiting, type EventToPublish } from "../event/waiting_event.ts";
import { KvOutbox } from "./kv_outbox.ts";
import { type Kv, KV_METHODS, type KvOptions, type KvStep } from "./kv.ts";

/** muon's own stores. */
const BUILT_IN = {
  memory: () => import("./memory.ts"),
  sqlite: () => import("./sqlite.ts"),
  redis: () => import("./redis.ts"),
  etcd: () => import("./etcd.ts"),
  muon: () => import("./service.ts"),
};

const DEFAULT = "sqlite:";
/** How long an operation waits for the store if nobody sets a limit, in ms. */
const PATIENCE = 5_000;

/** What publishes the events of a store. */
interface Publishing {
  readonly events: KvOutbox;
  readonly relay: Relay;
  readonly codecs: Codecs;
}

/** The call whose handler uses a store. */
export type StoreCall = Context & Partial<Parent>;

/** The deadline of an operation. */
class Operation extends WheelTimer implements KvOptions {
  #controller: AbortController | undefined;
  readonly #limit: number;
  readonly #late: (error: MuonError) => void;
  readonly #url: string;

  constructor(limit: number, late: (error: MuonError) => void, url: string) {
    super();
    this.#limit = limit;
    this.#late = late;
    this.#url = url;
  }

  /** Created when it is first read: a signal costs as much as a read from a local store. */
  get signal(): AbortSignal {
    return (this.#controller ??= new AbortController()).signal;
  }

  fire(): void {
    const message = `The store ${this.#url} has not responded within ${Math.round(this.#limit)} ms`;
    const error = new MuonError("unavailable", message, { id: "muon.kv" });
    this.#late(error);
    (this.#controller ??= new AbortController()).abort(error);
  }
}

/** A store that is opened when it is first used. If that fails, the next use tries again. */
export class Store {
  /** Its URL without the password. */
  readonly url: string;
  readonly #context: ResourceContext;
  readonly #given: string;
  readonly #wheel: TimerWheel;
  #opening: Promise<Kv> | undefined;
  #kv: Kv | undefined;
  #outbox: Publishing | undefined;

  constructor(context: ResourceContext, url: string) {
    this.#context = context;
    this.#given = url;
    this.url = redact(url);
    this.#wheel = new TimerWheel(context.system.clock);
  }

  /** Returns the open store. */
  open(): Promise<Kv> {
    return this.#opening ??= this.#open().catch((error) => {
      this.#opening = undefined;
      throw error;
    });
  }

  /** Returns the step that adds an event to a commit. Call {@link Store.committed} after it. */
  publication(event: EventToPublish, parent: Parent | undefined): KvStep {
    const { entropy } = this.#context.system;
    const { codecs } = this.#publishing();
    return KvOutbox.step(encodeWaiting(event, { codecs, newId: () => uuid(entropy), parent }));
  }

  /** Publishes committed events now. */
  committed(): void {
    this.#outbox?.relay.wake();
  }

  async #open(): Promise<Kv> {
    const kv = await this.#context.plugin<Kv>("kv", {
      url: this.#given,
      builtIn: BUILT_IN,
      methods: KV_METHODS,
    });
    // A process may have died before it published its events.
    KvOutbox.hasEvents(kv).then((some) => some && this.#publishing()).catch((error) => {
      this.#context.log.debug("the outbox cannot be read", { store: this.url, error });
    });
    return this.#kv = kv;
  }

  #publishing(): Publishing {
    if (this.#outbox !== undefined) return this.#outbox;
    const { caller, log, system: { clock } } = this.#context;
    const codecs = createCodecs([], LIMITS);
    const events = new KvOutbox(() => this.open(), clock);
    const relay = new Relay({ store: events, caller, codecs, clock, log });
    return this.#outbox = { events, relay, codecs };
  }

  /**
   * Uses the store. Waits for 5 seconds at most, and not longer than the call allows whose handler needs it.
   *
   * @throws {MuonError} `unavailable`, if the store does not respond in time.
   */
  use<T>(work: (kv: Kv, options: KvOptions) => Promise<T>, call?: Pick<Context, "remaining">): Promise<T> {
    return new Promise((resolve, reject) => {
      const limit = Math.min(PATIENCE, call?.remaining() ?? PATIENCE);
      const operation = new Operation(limit, (error) => reject(error), this.url);
      this.#wheel.set(operation, this.#context.system.clock.now() + limit);
      (this.#kv === undefined ? this.open().then((kv) => work(kv, operation)) : work(this.#kv, operation))
        .then((result) => {
          this.#wheel.cancel(operation);
          resolve(result);
        }, (error) => {
          this.#wheel.cancel(operation);
          reject(error);
        });
    });
  }

  /** Resolves if the store responds. */
  async ready(): Promise<void> {
    await this.use((kv, options) => kv.get("muon.ready", options));
  }

  async close(): Promise<void> {
    await this.#outbox?.relay[Symbol.asyncDispose]();
    await this.#outbox?.events[Symbol.asyncDispose]();
    const kv = await this.#opening?.catch((): undefined => undefined);
    await kv?.[Symbol.asyncDispose]();
  }
}

/** The stores of a mesh or a service. */
export class Stores implements AsyncDisposable {
  readonly #context: ResourceContext;
  readonly #urls = new Map<string, string>();
  readonly #stores = new Map<string, Store>();

  /** @throws {TypeError} If the setting is invalid. */
  constructor(context: ResourceContext) {
    this.#context = context;
    for (const part of context.setting("kv", DEFAULT).split(",")) {
      const [, bucket = "", url = ""] = /^(?:([\w.-]+)=)?(.*)$/s.exec(part.trim())!;
      if (url === "" || this.#urls.has(bucket)) {
        const problem = url === "" ? "has no URL" : "is set twice";
        throw new TypeError(
          `--kv must be a URL, or BUCKET=URL for some buckets: "${redact(part)}" ${problem}`,
        );
      }
      this.#urls.set(bucket, url);
    }
  }

  /** Returns the store of a bucket. Buckets with the same URL share one. */
  of(bucket: string): Store {
    const url = this.#urls.get(bucket) ?? this.#urls.get("") ?? DEFAULT;
    let store = this.#stores.get(url);
    if (store === undefined) this.#stores.set(url, store = new Store(this.#context, url));
    return store;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#stores.values()].map((store) => store.close()));
  }
}

/** The stores, as a resource that other resources use. */
export const stores: Resource<Stores> = {
  name: "kv",
  open: (context) => new Stores(context),
  ready: (all) => all.of("").use((kv) => kv.get("muon.kv/ready")),
};

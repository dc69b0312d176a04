/**
 * The stores of a process, which `--kv` chooses: one URL for all buckets, or one for some of them.
 *
 * @module
 */

import { PackageLoads } from "../../runtime/system/package_loads.ts";
import { FairLoop } from "../../runtime/broker/fair_loop.ts";
import { partsOf } from "../../runtime/mesh/own_parts.ts";
import { endedContext } from "../../runtime/model/ended_context.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import type { BuiltIn, Resource, ResourceContext } from "../../runtime/model/resource.ts";
import { localStore } from "../../runtime/service/one_host.ts";
import { captureContext, type RunInContext } from "../../runtime/system/async_context.ts";
import { redact } from "../../runtime/system/log.ts";
import { TimerWheel, WheelTimer } from "../../runtime/util/timer_wheel.ts";
import type { Context } from "../../runtime/model/context.ts";
import type { Parent } from "../../runtime/server/server_call.ts";
import { Closing } from "../../runtime/util/closing.ts";
import type { EventToPublish, TakenEvent } from "../outbox/waiting_event.ts";
import { type Recent, recent } from "../recent.ts";
import { checkKeeps, withAbilityChecks } from "../store/abilities.ts";
import { withFormatChecks } from "../store/formats.ts";
import {
  bucketOf,
  isUnavailable,
  type Kv,
  type KvEntry,
  type KvOptions,
  type KvRange,
  type KvStep,
} from "../store/kv.ts";
import { OriginCheck, READ_ORIGIN, type WithOrigin } from "../store/origin.ts";
import { IsolateCopies } from "./isolate_copies.ts";
import { KV, type StoreKind } from "./kinds.ts";
import type { EventName } from "../outbox/outbox_entries.ts";
import { StoreOutbox } from "../outbox/store_outbox.ts";
import { Turns } from "./turns.ts";
import { parseUrls } from "./urls.ts";

/** How long an operation waits for the store if nobody sets a limit, in ms. */
const PATIENCE = 5_000;
/** The names of operations that write no entry. */
const READS = /^(get|list|find|count|index) /;
/** The URLs of the stores that bill each call of an isolate. */
const BILLED = /^cloudflare(:|$)/;

/** An operation that succeeds after this many ms has waited in a queue. So may those that began up to as much before it. */
const QUEUED = 1_000;

/** The call whose handler uses a store. */
export type StoreCall = Context & Partial<Parent>;

/** What the operations of one store share. */
interface Waiting {
  readonly url: string;
  readonly wheel: TimerWheel;
  readonly now: () => number;
  /** The last operation that has succeeded after waiting in a queue. */
  served: { readonly began: number; readonly ended: number } | undefined;
  /** The packages that were loaded while the store opened. */
  loads?: PackageLoads;
}

/** The deadline of an operation. It moves while the store serves the operations before it, as those wait for connections. */
class Operation extends WheelTimer implements KvOptions {
  #controller: AbortController | undefined;
  readonly #store: Waiting;
  readonly #began: number;
  readonly #remaining: number;
  readonly #late: (error: MuonError) => void;
  #progressedAt = -Infinity;
  /** As in {@link Store.use}. */
  name: string | undefined;

  /** @param time `remaining`: what its call has left, in ms. */
  constructor(
    store: Waiting,
    time: Readonly<Record<"now" | "remaining", number>>,
    late: (error: MuonError) => void,
  ) {
    super();
    this.#store = store;
    this.#began = time.now;
    this.#remaining = time.remaining;
    this.#late = late;
  }

  succeeded(now: number): void {
    this.#store.wheel.cancel(this);
    if (now - this.#began >= QUEUED) this.#store.served = { began: this.#began, ended: now };
  }

  /** Created when it is first read: a signal costs as much as a read from a local store. */
  get signal(): AbortSignal {
    return (this.#controller ??= new AbortController()).signal;
  }

  get aborted(): boolean {
    return this.#controller?.signal.aborted === true;
  }

  get progressed(): () => void {
    return () => void (this.#progressedAt = this.#store.now());
  }

  fire(): void {
    const { url, wheel, served, loads } = this.#store;
    // For an operation in a queue, the timeout starts again with each response to an earlier operation.
    const isQueued = served !== undefined && served.began <= this.#began + QUEUED;
    const heard = Math.max(
      this.#progressedAt,
      isQueued ? served.ended : -Infinity,
      loads?.lastActive ?? -Infinity,
    );
    const later = Math.min(heard + PATIENCE, this.#began + this.#remaining);
    if (later > this.at) return wheel.set(this, later);
    const doubt = READS.test(this.name ?? "") ? "" : ". If this was a write, it may still happen";
    const message = `The store ${url} has not responded within ${
      Math.round(this.at - this.#began)
    } ms${doubt}`;
    const error = new MuonError("unavailable", message, { id: "muon.kv" });
    this.#late(error);
    (this.#controller ??= new AbortController()).abort(error);
  }
}

/** A store that is opened when it is first used. If that fails, the next use tries again. */
export class Store {
  /** Its URL without the password. */
  readonly url: string;
  /** Orders this process's loops that read, compare and write. */
  readonly turns: Turns;
  /** Call `next` for each entry of a long loop, so that timers and other calls run meanwhile. */
  readonly loop: FairLoop;
  /** Whether each call to the store is billed, and this store is open for only one request. */
  readonly isBilled: boolean;
  readonly #context: ResourceContext;
  readonly #given: string;
  readonly #kind: StoreKind;
  readonly #closing = new Closing();
  readonly #waiting: Waiting;
  /** Starts what outlives the call that first needs it. */
  readonly #run: RunInContext;
  #opening: Promise<Kv> | undefined;
  #kv: Kv | undefined;
  #origin: OriginCheck | undefined;
  #copies: IsolateCopies | undefined;
  readonly #outbox: StoreOutbox;

  constructor(context: ResourceContext, url: string, kind: StoreKind = KV) {
    this.#kind = kind;
    this.#context = context;
    this.#given = url;
    this.url = redact(url);
    this.isBilled = context.isolate !== undefined && BILLED.test(url);
    this.turns = new Turns(context.system, () => this.#kv?.can.durable === true, context.isolate);
    this.loop = new FairLoop(context.system.platform);
    this.#waiting = {
      url: this.url,
      wheel: new TimerWheel(context.system.clock),
      now: () => context.system.clock.now(),
      served: undefined,
    };
    this.#run = captureContext(context.system.platform);
    this.#outbox = new StoreOutbox(context, this);
  }

  /** Returns the open store. */
  open(): Promise<Kv> {
    return this.#opening ??= this.#run(() => this.#open()).catch((error) => {
      this.#opening = undefined;
      throw error;
    });
  }

  /** On the edge, returns the place for something that was read from this store. */
  recent<T>(name: string, lifetime?: number): Recent<T> | undefined {
    return recent(this.#context, `${this.#kind.kind} ${this.#given} ${name}`, lifetime);
  }

  /** Where mirrors keep their entries, if the store is billed. */
  get copies(): IsolateCopies | undefined {
    if (!this.isBilled) return undefined;
    return this.#copies ??= new IsolateCopies({
      isolate: this.#context.isolate!,
      clock: this.#context.system.clock,
      name: `${this.#kind.kind} ${this.#given}`,
      use: (work) => this.use(work),
    });
  }

  /**
   * Whether a readiness check must not call the store now. An isolate starts often, so its start checks only the settings
   * and bindings of a billed store.
   */
  get defersChecks(): boolean {
    return this.isBilled && partsOf(this.#context).isStarting?.() === true;
  }

  /**
   * Leaves the events in the outbox to other processes. A tool calls this before it uses the store: it may have another
   * broker than the services, and their events would be lost there.
   */
  leaveEvents(): void {
    this.#outbox.leavesEvents = true;
  }

  /** The log of its mesh or service. */
  get log(): ResourceContext["log"] {
    return this.#context.log;
  }

  /** The system of its mesh or service. */
  get system(): ResourceContext["system"] {
    return this.#context.system;
  }

  /** Whether {@link Store.close} was called. */
  get closed(): boolean {
    return this.#closing.aborted;
  }

  /** Takes an event over from the caller of a write, for {@link Store.publication}. */
  take(event: EventToPublish, parent?: Parent): TakenEvent {
    return this.#outbox.take(event, parent);
  }

  /** Returns the step that adds an event to a commit. Call {@link Store.committed} after it. */
  publication(event: EventToPublish | TakenEvent, parent: Parent | undefined): KvStep {
    return this.#outbox.step(event, parent);
  }

  /** Publishes the event of {@link Store.publication} now. `revision`: that of its commit. */
  committed(publication: KvStep, revision: number): void {
    this.#outbox.committed(publication, revision);
  }

  /**
   * Commits steps, of which one is a {@link Store.publication}, and publishes its event. A store without transactions gets
   * the steps one by one. Returns `false` if a condition does not hold.
   *
   * @param stepsWith Returns all steps, in their order.
   */
  commitWithEvent(event: EventToPublish, stepsWith: (publication: KvStep) => KvStep[]): Promise<boolean> {
    return this.use(async (kv, options) => {
      const publication = this.publication(event, undefined);
      for (const steps = stepsWith(publication); steps.length > 0;) {
        const batch = steps.splice(0, kv.can.steps);
        const revision = await kv.commit(batch, options);
        if (revision === undefined) return false;
        if (batch.includes(publication)) this.committed(publication, revision);
      }
      return true;
    });
  }

  /** Deletes an event in the outbox that is not due yet. Returns whether there was one. */
  cancelEvent(name: EventName, call: StoreCall | undefined): Promise<boolean> {
    return this.use(() => this.#outbox.cancel(name), call);
  }

  async #open(): Promise<Kv> {
    const { kind, ...choice } = this.#kind;
    const { unsharedFiles } = partsOf(this.#context);
    using _loads = this.#waiting.loads = new PackageLoads(this.#context.system.clock);
    if (/^sqlite:?$/.test(this.#given)) {
      this.#context.use(localStore);
      unsharedFiles?.use("store");
    }
    const opened = await this.#context.plugin<Kv>(kind, { ...choice, url: this.#given }).catch((error) => {
      // A server that is down is no wrong setting, so it must not end the start.
      throw isUnavailable(error?.cause) ? error.cause : error;
    });
    const { clock } = this.#context.system;
    // On the edge, a store is open for only one request.
    if (READ_ORIGIN in opened && this.#context.isolate === undefined) {
      this.#origin = new OriginCheck(opened as Kv & WithOrigin, {
        url: this.url,
        clock,
        log: this.#context.log,
        closing: this.#closing.signal,
      });
    }
    // Only durable entries outlast the version that wrote them.
    const checked = opened.can.durable
      ? withFormatChecks(opened, {
        url: this.url,
        clock,
        closing: this.#closing,
        recent: this.recent.bind(this),
        isBilled: this.isBilled,
      })
      : opened;
    const kv = withAbilityChecks(checked);
    for (const part of [opened, checked, kv]) unsharedFiles?.attachTo(part);
    this.#outbox.opened(kv);
    return this.#kv = kv;
  }

  /**
   * Uses the store. Waits until it has been silent for 5 seconds, and not longer than the call allows whose handler needs it.
   *
   * @param work Pass `options` to the store, so that it sends nothing after the timeout.
   * @param name Name of the span, if the call is traced: `get orders`. Without a key, which may be a secret.
   * @throws {MuonError} `unavailable`, if the store does not respond in time.
   */
  use<T>(
    work: (kv: Kv, options: KvOptions) => Promise<T>,
    call?: Pick<StoreCall, "remaining" | "service" | "span">,
    name?: string,
  ): Promise<T> {
    const result = new Promise<T>((resolve, reject) => {
      const { clock } = this.#context.system;
      const { wheel } = this.#waiting;
      const time = { now: clock.now(), remaining: call?.remaining() ?? Infinity };
      if (time.remaining <= 0) return reject(endedContext(undefined, "muon.kv"));
      const operation = new Operation(this.#waiting, time, reject);
      operation.name = name;
      const working = this.#kv === undefined
        ? this.open().then((kv) => work(kv, operation))
        : work(this.#kv, operation);
      wheel.set(operation, time.now + Math.min(PATIENCE, time.remaining));
      working.then((result) => {
        operation.succeeded(clock.now());
        resolve(result);
      }, (error) => {
        wheel.cancel(operation);
        reject(error);
      });
    });
    if (call?.span?.child === undefined || name === undefined) return result;
    const service = this.url.split(":", 1)[0]!;
    const span = call.span.child({
      kind: "client",
      store: true,
      service,
      endpoint: name,
      from: call.service,
    });
    result.then(() => span.end(), (error) => {
      const { status, detail } = MuonError.from(error);
      // A condition that does not hold is a normal response.
      span.end(status === "aborted" ? {} : { status, detail });
    });
    return result;
  }

  /** Lists entries. Each one must arrive within the time that {@link Store.use} allows. */
  async *list(
    prefix: string,
    { after, before, limit, call }: KvRange & { readonly call?: StoreCall | undefined } = {},
  ): AsyncGenerator<KvEntry, void> {
    let entries: AsyncIterator<KvEntry> | undefined;
    let current: KvOptions | undefined;
    const progressed = (): void => current?.progressed?.();
    const next = (kv: Kv, operation: KvOptions) => {
      current = operation;
      entries ??= kv.list(prefix, { after, before, limit, signal: call?.signal, progressed })
        [Symbol.asyncIterator]();
      return entries.next();
    };
    try {
      let result = await this.use(next, call, `list ${bucketOf(prefix)}`);
      for (; !result.done; result = await this.use(next, call)) {
        yield result.value;
        await this.loop.next();
      }
    } finally {
      entries?.return?.().catch(() => {});
    }
  }

  /** Resolves if the store responds, is fit to keep a bucket, and has not lost its entries. */
  async ready(bucket = ""): Promise<void> {
    await this.use(async (kv, options) => {
      checkKeeps(kv, `${bucket}/`);
      if (this.defersChecks) return;
      // A program's own store may have another member of this name.
      const responding = kv.can.evicts && kv.ready !== undefined
        ? kv.ready()
        : kv.get("muon.ready", { signal: options.signal, poll: true });
      await Promise.all([responding, this.#origin?.refresh()]);
    });
    this.throwIfEmptied();
  }

  /**
   * For readiness checks. It does not ask the store, so it passes while the store is only away.
   *
   * @throws {MuonError} `data_loss`, if the store's tables were emptied or dropped while this process ran.
   */
  throwIfEmptied(): void {
    this.#origin?.throwIfLost();
  }

  async close(): Promise<void> {
    this.#closing.abort();
    try {
      await this.#outbox[Symbol.asyncDispose]();
    } finally {
      const kv = await this.#opening?.catch((): undefined => undefined);
      await kv?.[Symbol.asyncDispose]();
    }
  }
}

/** The stores of a mesh or a service. */
export class Stores implements AsyncDisposable {
  readonly #context: ResourceContext;
  readonly #urls: ReadonlyMap<string, string>;
  readonly #stores = new Map<string, Store>();
  readonly #run: RunInContext;

  /** @throws {TypeError} If the setting is invalid. */
  constructor(context: ResourceContext) {
    this.#context = context;
    this.#urls = parseUrls(context, "kv");
    this.#run = captureContext(context.system.platform);
  }

  /** Returns the URL of a bucket's store, with its password. */
  urlOf(bucket: string): string {
    const { openDatabase, openDenoKv } = this.#context.system.platform;
    return this.#urls.get(bucket) ?? this.#urls.get("") ??
      (openDatabase === undefined && openDenoKv !== undefined ? "deno:" : "sqlite:");
  }

  /** Returns the store of a bucket. Buckets with the same URL share one. */
  of(bucket: string): Store {
    const url = this.urlOf(bucket);
    let store = this.#stores.get(url);
    if (store === undefined) this.#stores.set(url, store = this.create(url, KV));
    return store;
  }

  /** Creates a store, which its caller must close. */
  create(url: string, kind: StoreKind): Store {
    return this.#run(() => new Store(this.#context, url, kind));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#stores.values()].map((store) => store.close()));
  }
}

/** The stores, as a resource that other resources use. */
export const stores: Resource<Stores> & BuiltIn = {
  name: "kv",
  isBuiltIn: true,
  open: (context) => new Stores(context),
  ready: (all) => all.of("").ready(),
};

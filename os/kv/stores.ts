/**
 * The stores of a process, as `--kv` chooses them: one URL for all buckets, or separate URLs for some buckets.
 *
 * @module
 */

import { PackageLoads } from "../../runtime/base/system/package_loads.ts";
import { FairLoop } from "../../runtime/base/util/fair_loop.ts";
import { outboxes } from "../../runtime/events/outboxes.ts";
import { processOf } from "../../runtime/mesh/process.ts";
import { endedContext } from "../../runtime/base/model/ended_context.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import type { BuiltInResource, Resource, ResourceContext } from "../../runtime/base/model/resource.ts";
import {
  checkDefaultFile,
  losesDefaultFiles,
  markMultiHost,
} from "../../runtime/base/system/unshared_files.ts";
import { localStore } from "../../runtime/service/local_store.ts";
import { captureContext, type RunInContext } from "../../runtime/base/system/async_context.ts";
import { redactCredentials } from "../../runtime/base/log/redact.ts";
import { TimerWheel } from "../../runtime/base/util/timer_wheel.ts";
import type { Context } from "../../runtime/base/model/context.ts";
import type { Parent } from "../../runtime/server/server_call.ts";
import { Closing } from "../../runtime/base/util/closing.ts";
import type { CapturedEvent, EventToPublish } from "../outbox/waiting_event.ts";
import { type IsolateCacheSlot, isolateCacheSlot } from "../shared/recent.ts";
import { checkStoreCanHold, withAbilityChecks } from "../store/abilities.ts";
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
import { StoreOriginCheck, type WithOrigin } from "../store/driver.ts";
import { IsolateCopies } from "./internal/isolate_copies.ts";
import { OPERATION_TIMEOUT, TimedOperation, type TimeoutState } from "./internal/timed_operation.ts";
import { KV_STORE_KIND, type StoreKind } from "./kinds.ts";
import type { EventName } from "../outbox/outbox_entries.ts";
import { type CheckedEvent, checkEvent } from "../outbox/check_event.ts";
import { StoreOutbox } from "../outbox/store_outbox.ts";
import { KeyMutexes } from "./key_mutexes.ts";
import { OpenLoops } from "./open_loops.ts";
import { isMissingFile, parseStoreUrls } from "./urls.ts";
import { splitUrl } from "../../runtime/plugin/plugin.ts";
import { getOrCreate } from "../../runtime/base/util/maps.ts";

/** Matches the URLs of the stores that bill each call from an isolate. */
const BILLED_STORE_URLS = /^cloudflare(:|$)/;

/** The context of the call whose handler uses a store. */
export type StoreCall = Context & Partial<Parent>;

/** Options of {@link Store}. */
interface StoreOptions {
  /** @default {KV_STORE_KIND} */
  readonly kind?: StoreKind;
  /** The error with which each use fails. @default {the process may open the store} */
  readonly refusal?: MuonError;
  /** Whether its user only reads, so that a check of the start may open its file. @default {false} */
  readonly isOnlyRead?: boolean;
}

/** A store that is opened when it is first used. If opening fails, the next use tries again. */
export class Store {
  /** The store's URL, without the password. */
  readonly url: string;
  /** Per-key mutexes that serialize this process's read-modify-write loops. */
  readonly keyMutexes: KeyMutexes;
  /** The running loops of `list` and `find`, from which the writes of buckets hide their new entries. */
  readonly openLoops: OpenLoops;
  /** Yields to the event loop. Call `next` for each entry of a long loop, so that timers and other calls run meanwhile. */
  readonly loop: FairLoop;
  /** Whether each call to the store is billed, and this store is open for only one request. */
  readonly isBilled: boolean;
  /** For each bucket, the time of the last warning about conflicts of transactions, in ms on the monotonic clock. */
  readonly conflictWarningTimes: Map<string, number> = new Map();
  readonly #context: ResourceContext;
  readonly #urlWithPassword: string;
  readonly #kind: StoreKind;
  readonly #closing = new Closing();
  readonly #timeoutState: TimeoutState;
  /**
   * Runs a function in the async context in which the store was created. Use it for work that outlives the call that
   * starts it.
   */
  readonly #runInOwnContext: RunInContext;
  #kvPromise: Promise<Kv> | undefined;
  #kv: Kv | undefined;
  #originCheck: StoreOriginCheck | undefined;
  #isolateCopies: IsolateCopies | undefined;
  readonly #outbox: StoreOutbox;
  readonly #options: StoreOptions;
  #timersRegistration: Disposable | undefined;

  constructor(context: ResourceContext, url: string, options: StoreOptions = {}) {
    this.#kind = options.kind ?? KV_STORE_KIND;
    this.#options = options;
    this.#context = context;
    this.#urlWithPassword = url;
    this.url = redactCredentials(url);
    this.isBilled = context.isolate !== undefined && BILLED_STORE_URLS.test(url);
    this.keyMutexes = new KeyMutexes(context.system, () => this.#kv?.can.durable === true, context.isolate);
    this.openLoops = new OpenLoops(context, url);
    this.loop = new FairLoop(context.system.platform);
    this.#timeoutState = {
      url: this.url,
      wheel: new TimerWheel(context.system.clock),
      now: () => context.system.clock.now(),
      lastQueuedSuccess: undefined,
    };
    this.#runInOwnContext = captureContext(context.system.platform);
    this.#outbox = new StoreOutbox(context, this);
    if (processOf(context).isOffline) this.leaveEvents();
  }

  /** Opens the store if necessary, and returns its driver. */
  open(): Promise<Kv> {
    return this.#kvPromise ??= this.#runInOwnContext(() => this.#openKv()).catch((error) => {
      this.#kvPromise = undefined;
      throw error;
    });
  }

  /**
   * Returns the isolate's cache slot with this name, for a value that was read from this store. Returns `undefined`
   * outside the edge.
   */
  recent<T>(name: string, lifetime?: number): IsolateCacheSlot<T> | undefined {
    return isolateCacheSlot(this.#context, `${this.#kind.kind} ${this.#urlWithPassword} ${name}`, lifetime);
  }

  /** The isolate's cache for the entries of mirrors. It exists only if each call to the store is billed. */
  get copies(): IsolateCopies | undefined {
    if (!this.isBilled) return undefined;
    return this.#isolateCopies ??= new IsolateCopies({
      isolate: this.#context.isolate!,
      clock: this.#context.system.clock,
      name: `${this.#kind.kind} ${this.#urlWithPassword}`,
      use: (work) => this.use(work),
    });
  }

  /**
   * Whether a readiness check must not call the store now. Isolates start often, so during the start only the settings
   * and bindings of a billed store are checked.
   */
  get defersChecks(): boolean {
    return this.isBilled && processOf(this.#context).isStarting?.() === true;
  }

  /**
   * Stops this process from publishing the events in the outbox, and leaves them to other processes. A tool calls this
   * before it uses the store: the tool may have a different broker than the services, and their events would be lost
   * there.
   */
  leaveEvents(): void {
    this.#outbox.leavesEvents = true;
  }

  /** The logger of the mesh or service that owns the store. */
  get log(): ResourceContext["log"] {
    return this.#context.log;
  }

  /** The system of the mesh or service that owns the store. */
  get system(): ResourceContext["system"] {
    return this.#context.system;
  }

  /** Whether {@link Store.close} was called. */
  get closed(): boolean {
    return this.#closing.aborted;
  }

  /** Captures the event of a write from its caller, so that it can later be passed to {@link Store.publication}. */
  take(event: EventToPublish): CapturedEvent {
    return this.#outbox.captureEvent(event);
  }

  /** Runs the interceptors for a captured event, and checks it. The result is `undefined` if they have dropped it. */
  checkEvent(event: CapturedEvent, parent: Parent | undefined): CheckedEvent | Promise<CheckedEvent> {
    return checkEvent(event, { context: this.#context, parent });
  }

  /** Returns the commit step that adds an event to the outbox. Call {@link Store.committed} after the commit. */
  publication(event: CapturedEvent, parent: Parent | undefined): KvStep {
    return this.#outbox.step(event, parent);
  }

  /**
   * Publishes the event of a step from {@link Store.publication}, after that step was committed at `revision`. Await the
   * result outside of {@link Store.use}, whose timeout would fail a write that has succeeded.
   */
  committed(publication: KvStep, revision: number, call?: StoreCall): Promise<void> | undefined {
    return this.#outbox.committed(publication, revision, call?.remaining());
  }

  /**
   * Commits steps together with an event, and then publishes the event. A store without transactions gets the steps one
   * by one. Returns `false` if a condition does not hold.
   *
   * @param stepsWith Receives the event's step, and returns all steps in their order.
   */
  commitWithEvent(event: EventToPublish, stepsWith: (publication: KvStep) => KvStep[]): Promise<boolean> {
    return this.use(async (kv, options) => {
      const publication = this.publication(this.take(event), undefined);
      for (const steps = stepsWith(publication); steps.length > 0;) {
        const batch = steps.splice(0, kv.can.steps);
        const revision = await kv.commit(batch, options);
        if (revision === undefined) return false;
        if (batch.includes(publication)) void this.committed(publication, revision);
      }
      return true;
    });
  }

  /** Deletes a timer as `ctx.cancelEvent` does, also in this store. Returns whether there was one. */
  cancelEvent({ topic, id }: EventName): Promise<boolean> {
    this.offerTimers();
    return this.#context.caller.cancelEvent(topic, id);
  }

  /** Lets `ctx.cancelEvent` and `ctx.publish` find the timers of this store. A bucket or table calls this, because its writes may set timers. */
  offerTimers(): void {
    this.#timersRegistration ??= this.#context.use(outboxes).addTimers(async (topic, id, options) => {
      const entries = await this.use(async (kv) =>
        kv.can.steps > 1 ? await this.#outbox.findTimer({ topic, id }, options) : undefined
      );
      return entries?.map((entry) => ({
        delete: () => this.use(entry.delete),
        replace: (timer) => this.use(() => entry.replace(timer)),
      }));
    });
  }

  async #openKv(): Promise<Kv> {
    if (this.#options.refusal !== undefined) throw this.#options.refusal;
    const { kind, ...choice } = this.#kind;
    const { isMultiHost, isOffline } = processOf(this.#context);
    using _loads = this.#timeoutState.loads = new PackageLoads(this.#context.system.clock);
    if (/^sqlite:?$/.test(this.#urlWithPassword)) {
      if (isMultiHost) checkDefaultFile("store", this.#context.system.platform);
      this.#context.use(localStore);
    }
    const url = isOffline ? await this.#offlineUrl() : this.#urlWithPassword;
    const openedKv = await this.#context.plugin<Kv>(kind, { ...choice, url }).catch(
      (error) => {
        // Rethrow the underlying `unavailable` error: a server that is down is not a wrong setting, so it must not abort
        // the start.
        throw isUnavailable(error?.cause) ? error.cause : error;
      },
    );
    if (isMultiHost) markMultiHost(openedKv);
    const { clock } = this.#context.system;
    // Check for lost entries only in a long-lived process. On the edge, a store is open for only one request.
    if (openedKv.readOrigin !== undefined && this.#context.isolate === undefined) {
      this.#originCheck = new StoreOriginCheck(openedKv as Kv & WithOrigin, {
        url: this.url,
        clock,
        log: this.#context.log,
        closing: this.#closing.signal,
      });
    }
    // Check formats only in a durable store, because only durable entries outlast the version of muon that wrote them.
    const formatCheckedKv = openedKv.can.durable
      ? withFormatChecks(openedKv, {
        url: this.url,
        clock,
        closing: this.#closing,
        recent: this.recent.bind(this),
        isBilled: this.isBilled,
      })
      : openedKv;
    const kv = withAbilityChecks(formatCheckedKv);
    this.#outbox.opened(kv);
    return this.#kv = kv;
  }

  /** Returns the URL for a check of the start. A check creates and changes no file, so it gets an empty store instead. */
  async #offlineUrl(): Promise<string> {
    const url = this.#urlWithPassword;
    const needsStandIn = this.#options.isOnlyRead
      ? await isMissingFile(url, this.#context)
      : splitUrl(url).name === "sqlite";
    return needsStandIn ? "memory:" : url;
  }

  /**
   * Runs an operation on the store, with a timeout. The operation fails when the store has been silent for 5 seconds,
   * or when the deadline of `call` has passed.
   *
   * @param work The operation. It should pass `options` to the store, so that nothing is sent after the timeout.
   * @param name The name of the span if the call is traced, such as `get orders`. It must not contain a key, which may
   *   be a secret.
   * @throws {MuonError} `unavailable`, if the store does not respond in time.
   */
  use<T>(
    work: (kv: Kv, options: KvOptions) => Promise<T>,
    call?: Pick<StoreCall, "remaining" | "service" | "span">,
    name?: string,
  ): Promise<T> {
    const result = new Promise<T>((resolve, reject) => {
      const { clock } = this.#context.system;
      const { wheel } = this.#timeoutState;
      const time = { now: clock.now(), remaining: call?.remaining() ?? Infinity };
      if (time.remaining <= 0) return reject(endedContext(undefined, "muon.kv"));
      const operation = new TimedOperation(this.#timeoutState, time, reject);
      operation.name = name;
      const pendingResult = this.#kv === undefined
        ? this.open().then((kv) => work(kv, operation))
        : work(this.#kv, operation);
      wheel.set(operation, time.now + Math.min(OPERATION_TIMEOUT, time.remaining));
      pendingResult.then((result) => {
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
      // Do not mark the span as failed for `aborted`: a condition that does not hold is a normal response.
      span.end(status === "aborted" ? {} : { status, detail });
    });
    return result;
  }

  /** Lists the entries with a prefix. Each entry must arrive within the timeout of {@link Store.use}. */
  async *list(
    prefix: string,
    { after, before, limit, call }: KvRange & { readonly call?: StoreCall | undefined } = {},
  ): AsyncGenerator<KvEntry, void> {
    let entries: AsyncIterator<KvEntry> | undefined;
    let currentOptions: KvOptions | undefined;
    const reportProgress = (): void => currentOptions?.progressed?.();
    const readNextEntry = (kv: Kv, operation: KvOptions) => {
      currentOptions = operation;
      entries ??= kv.list(prefix, { after, before, limit, signal: call?.signal, progressed: reportProgress })
        [Symbol.asyncIterator]();
      return entries.next();
    };
    try {
      let result = await this.use(readNextEntry, call, `list ${bucketOf(prefix)}`);
      for (; !result.done; result = await this.use(readNextEntry, call)) {
        yield result.value;
        await this.loop.next();
      }
    } finally {
      entries?.return?.().catch(() => {});
    }
  }

  /** Resolves if the store responds, is suitable for holding the bucket, and has not lost its entries. */
  async ready(bucket = ""): Promise<void> {
    await this.use(async (kv, options) => {
      checkStoreCanHold(kv, `${bucket}/`);
      if (this.defersChecks) return;
      // Call `ready` only on a store that evicts entries, because a program's own store may have an unrelated member of
      // that name.
      const pendingProbe = kv.can.evicts && kv.ready !== undefined
        ? kv.ready()
        : kv.get("muon.ready", { signal: options.signal, poll: true });
      await Promise.all([pendingProbe, this.#originCheck?.refresh()]);
    });
    this.throwIfEmptied();
  }

  /**
   * Throws if the store is known to have lost its entries, for readiness checks. It does not query the store, so it
   * passes while the store is merely unreachable.
   *
   * @throws {MuonError} `data_loss`, if the store's tables were emptied or dropped while this process ran.
   */
  throwIfEmptied(): void {
    this.#originCheck?.throwIfLost();
  }

  async close(): Promise<void> {
    this.#closing.abort();
    this.#timersRegistration?.[Symbol.dispose]();
    try {
      await this.#outbox[Symbol.asyncDispose]();
    } finally {
      const kv = await this.#kvPromise?.catch((): undefined => undefined);
      await kv?.[Symbol.asyncDispose]();
    }
  }
}

/** The stores of a mesh or a service. */
export class Stores implements AsyncDisposable {
  readonly #context: ResourceContext;
  readonly #urls: ReadonlyMap<string, string>;
  readonly #stores = new Map<string, Store>();
  readonly #runInOwnContext: RunInContext;

  /** @throws {TypeError} If the setting `kv` is invalid. */
  constructor(context: ResourceContext) {
    this.#context = context;
    this.#urls = parseStoreUrls(context, "kv");
    this.#runInOwnContext = captureContext(context.system.platform);
  }

  /** Returns the URL of a bucket's store, including its password. */
  urlOf(bucket: string): string {
    const { openDatabase, openDenoKv } = this.#context.system.platform;
    return this.#urls.get(bucket) ?? this.#urls.get("") ??
      (openDatabase === undefined && openDenoKv !== undefined ? "deno:" : "sqlite:");
  }

  /** Whether a bucket has no store: the process has named none, and runs where the default file would be lost. */
  lacksStoreFor(bucket: string): boolean {
    return this.#isInUnnamedFile(bucket) && losesDefaultFiles(this.#context.system.platform);
  }

  /** Whether the process may not use the store of a bucket, because other machines may reach it and it has named none. */
  mustNameStoreFor(bucket: string): boolean {
    return processOf(this.#context).exposure !== undefined && this.#isInUnnamedFile(bucket) &&
      !this.lacksStoreFor(bucket);
  }

  #isInUnnamedFile(bucket: string): boolean {
    return !this.#urls.has(bucket) && !this.#urls.has("") && this.urlOf(bucket) === "sqlite:";
  }

  /** Returns the store of a bucket. Buckets with the same URL share a store. */
  of(bucket: string): Store {
    const url = this.urlOf(bucket);
    if (!this.mustNameStoreFor(bucket)) {
      return getOrCreate(this.#stores, url, () => this.create(url, KV_STORE_KIND));
    }
    // Keep this store apart, because another bucket may name the same file.
    return getOrCreate(this.#stores, "", () => {
      const refusal = unnamedStoreError(processOf(this.#context).exposure!);
      return this.#runInOwnContext(() => new Store(this.#context, url, { refusal }));
    });
  }

  /**
   * Returns the store of a bucket whose entries may be lost. If the store holds nothing else, its server is not checked.
   * A Redis is often set up as a cache, so there the bucket always gets a connection of its own, and the server is
   * checked only if the process uses it for another bucket, too.
   */
  ofCache(bucket: string): Store {
    const url = this.urlOf(bucket);
    const isShared = url === this.urlOf("") ||
      this.#urls.entries().some(([name, other]) => name !== bucket && other === url);
    if (isShared && !/^redis\b/.test(url)) return this.of(bucket);
    return getOrCreate(
      this.#stores,
      `cache ${url}`,
      () => this.create(url, { ...KV_STORE_KIND, isCache: true }),
    );
  }

  /** Like {@link Stores.of}, for a user that only reads. In a check of the start, that user sees the entries of a file. */
  toRead(bucket: string): Store {
    if (!processOf(this.#context).isOffline || this.mustNameStoreFor(bucket)) return this.of(bucket);
    const url = this.urlOf(bucket);
    return getOrCreate(
      this.#stores,
      `read ${url}`,
      () => new Store(this.#context, url, { isOnlyRead: true }),
    );
  }

  /** Creates a store that is not shared. The caller must close it. */
  create(url: string, kind: StoreKind): Store {
    return this.#runInOwnContext(() => new Store(this.#context, url, { kind }));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#stores.values()].map((store) => store.close()));
  }
}

/** The stores, as a resource that other resources use. */
export const stores: Resource<Stores> & BuiltInResource = {
  name: "kv",
  isBuiltIn: true,
  open: (context) => new Stores(context),
  ready: (allStores) => allStores.of("").ready(),
};

/** Returns a resource that opens no store, but fails if the process must name the store of a bucket. */
export function namedStoreCheck(name: string, bucket: string): Resource<void> & BuiltInResource {
  return {
    name,
    isBuiltIn: true,
    open(context): void {
      const { exposure } = processOf(context);
      if (exposure !== undefined && context.use(stores).mustNameStoreFor(bucket)) {
        throw unnamedStoreError(exposure);
      }
    },
  };
}

/** Returns the error for a use of the store by an exposed process that has named none. */
function unnamedStoreError(exposure: string): MuonError {
  return new MuonError(
    "failed_precondition",
    `This process ${exposure}, so it must name its store. Set MUON_KV or --kv to a server that all replicas share, ` +
      "such as postgres://HOST/DATABASE. For a single replica on a disk that lasts, MUON_KV=sqlite: keeps the default " +
      "file and its data",
    { id: "muon.service", notProcessed: true },
  );
}

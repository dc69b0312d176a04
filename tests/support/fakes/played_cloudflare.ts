/** Cloudflare's queues and Durable Objects on a virtual clock, for what miniflare cannot show: hours, and failures. */
import { openSqlite } from "../../../adapters/machine/sqlite.ts";
import { system } from "../../../edge/mod.ts";
import { cloudflare, type CloudflareWorker } from "../../../edge/cloudflare/mod.ts";
import type { Timer } from "../../../runtime/base/system/clock.ts";
import type { SqlDatabase, SqlValue } from "../../../runtime/base/system/database.ts";
import type { Platform } from "../../../runtime/base/system/platform.ts";
import { recordedLog, SteppedClock } from "../stepped_time.ts";

export const OPERATOR_TOKEN = "the token of the operator";
const CONTEXT = { waitUntil(): void {} };

/** The producer of a queue. */
class PlayedQueue {
  /** Whether it refuses messages. */
  isFull = false;
  /** Delays the response to `send`. */
  slowness: Promise<unknown> | undefined;
  tries = 0;
  taken = 0;
  deliver: (body: unknown, delaySeconds: number) => void = () => {};

  async send(body: unknown, { delaySeconds = 0 } = {}): Promise<void> {
    this.tries++;
    await this.slowness;
    if (this.isFull) throw new Error("Storage Limit Exceeded");
    this.taken++;
    this.deliver(body, delaySeconds);
  }
}

interface StoredObject {
  readonly database: SqlDatabase;
  alarm?: { readonly time: number; readonly timer: Timer };
  instance?: InstanceType<CloudflareWorker["MuonObject"]>;
}

/** One Worker, with its own queue and the queue of another Worker. */
export class PlayedCloudflare implements Disposable {
  readonly clock: SteppedClock = new SteppedClock(Date.UTC(2026, 0));
  readonly own: PlayedQueue = new PlayedQueue();
  readonly other: PlayedQueue = new PlayedQueue();
  /** The operations that objects were asked for, and their alarms. */
  readonly calls: string[] = [];
  /** The delays of the retries that the Worker has asked its queue for, in seconds. */
  readonly retries: number[] = [];
  /** What calls to objects are rejected with. */
  failure: Error | undefined;
  /** Delays the responses of objects. */
  slowness: Promise<unknown> | undefined;
  environment: Record<string, unknown> = {};
  app!: CloudflareWorker;
  readonly #logged = recordedLog();
  readonly #objects = new Map<string, StoredObject>();
  readonly #opening = new Map<string, Promise<SqlDatabase>>();

  readonly #wrap: (app: CloudflareWorker) => CloudflareWorker;

  constructor(service: object, variables: object = {}, wrap = (app: CloudflareWorker) => app) {
    this.#wrap = wrap;
    this.own.deliver = (body, delay) =>
      this.#deliver({ body, timestamp: new Date(this.clock.wall()) }, delay, 1);
    this.deploy(service, variables);
  }

  /** Replaces the Worker and the instances of its objects. */
  deploy(service: object, variables: object = {}): void {
    const get = (name: string) => ({
      fetch: (url: string, init: RequestInit) => this.#call(name, url, init),
    });
    this.environment = {
      MUON: { idFromName: String, get },
      MUON_QUEUE: this.own,
      MUON_QUEUE_OTHER: this.other,
      MUON_OPERATOR_TOKEN: OPERATOR_TOKEN,
      ...variables,
    };
    this.evict();
    this.newIsolate(service);
  }

  /** Replaces the isolate of the Worker, and keeps the objects in memory. */
  newIsolate(service: object): void {
    const endOfTurn: Platform["endOfTurn"] = (work, ...args) => queueMicrotask(() => work(...args));
    const platform = { ...system().platform, bindings: this.environment, endOfTurn, routesByHost: true };
    this.app = this.#wrap(cloudflare(service, {
      system: { ...system(), clock: this.clock, platform },
      log: this.#logged.log,
    }));
  }

  /** Removes the objects from memory. */
  evict(): void {
    for (const object of this.#objects.values()) object.instance = undefined;
  }

  /** The database of the default store. */
  get database(): SqlDatabase {
    return this.#objects.get("store/main")!.database;
  }

  /** Counts the log lines whose message matches. */
  logged(pattern: RegExp): number {
    return this.#logged.lines.filter(({ message }) => pattern.test(String(message))).length;
  }

  fetch(
    path: string,
    { token, asStranger, ...init }: RequestInit & { token?: string; asStranger?: boolean } = {},
  ): Promise<Response> {
    const headers = { "content-type": "application/json", ...token && { authorization: `Bearer ${token}` } };
    // Call as another Worker does, unless the path is a route or belongs to `withAdmin`.
    return (!asStranger && /^\/(?:shop\.|readyz)/.test(path) ? this.app.internal! : this.app).fetch(
      new Request(`https://shop.example${path}`, { headers, ...init }),
      this.environment,
      CONTEXT,
    );
  }

  /** Calls a method of the service `shop`. Returns its output, or the code of its error. */
  async call(method: string, input: unknown = null, token?: string): Promise<unknown> {
    const response = await this.fetch(`/shop.Shop/${method}`, {
      method: "POST",
      body: JSON.stringify(input),
      token,
    });
    const output = await response.json();
    return response.ok ? output : output.code;
  }

  [Symbol.dispose](): void {
    for (const { database } of this.#objects.values()) database.close();
  }

  #deliver(message: object, delay: number, attempts: number): void {
    this.clock.after(delay * 1_000, () => {
      const retry = ({ delaySeconds = 0 } = {}): void => {
        this.retries.push(delaySeconds);
        if (attempts <= 100) this.#deliver(message, delaySeconds, attempts + 1);
      };
      const messages = [{ ...message, id: "message", attempts, ack() {}, retry }];
      this.app.queue({ messages }, this.environment, CONTEXT).catch(() => retry());
    });
  }

  async #call(name: string, url: string, { method, body }: RequestInit): Promise<Response> {
    const { failure, slowness } = this;
    this.calls.push(new URL(url).pathname.slice(1));
    if (!this.#opening.has(name)) this.#opening.set(name, Promise.resolve(openSqlite(":memory:")));
    const database = await this.#opening.get(name)!;
    if (!this.#objects.has(name)) this.#objects.set(name, { database });
    const response = failure ??
      await (await this.#instanceOf(name)).fetch(new Request(url, { method, body }));
    await slowness;
    if (response instanceof Error) throw response;
    return response;
  }

  async #instanceOf(name: string): Promise<NonNullable<StoredObject["instance"]>> {
    const object = this.#objects.get(name)!;
    const { database } = object;
    const ring = async (): Promise<void> => {
      object.alarm = undefined;
      this.calls.push("alarm");
      await (await this.#instanceOf(name)).alarm();
    };
    const storage = {
      sql: {
        exec(sql: string, ...values: SqlValue[]) {
          if (!sql.trimStart().startsWith("CREATE")) return database.prepare(sql).all(...values);
          database.exec(sql);
          return [];
        },
      },
      transactionSync: (work: () => unknown) => work(),
      getAlarm: () => object.alarm?.time ?? null,
      setAlarm: (time: number) => {
        object.alarm?.timer.cancel();
        object.alarm = { time, timer: this.clock.after(time - this.clock.wall(), ring) };
      },
    };
    let constructed: unknown;
    const state = {
      ...CONTEXT,
      storage,
      blockConcurrencyWhile: (work: () => unknown) => constructed = work(),
    };
    const instance = object.instance ??= new this.app.MuonObject(state, this.environment);
    await constructed;
    return instance;
  }
}

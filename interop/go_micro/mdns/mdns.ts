/**
 * The `mdns` registry: processes on one link find each other, and those of Go Micro, without a server. Its format is that
 * of Go Micro's default registry; see `form.ts`.
 *
 * @module
 */

import { sleep, type Timer } from "../../../runtime/base/system/clock.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { type Logger, SILENT } from "../../../runtime/base/log/log.ts";
import type { Datagrams, DatagramSource, System } from "../../../runtime/base/system/platform.ts";
import { below } from "../../../runtime/base/system/random.ts";
import { mergeRecords } from "../../../runtime/base/model/record/record_set.ts";
import { sameRecord, type ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import { checkOptionNames } from "../../../runtime/base/util/unknown_options.ts";
import {
  checkDeregistration,
  checkRegistration,
  RecordHub,
  SHARED_ID,
} from "../../../runtime/registry/driver.ts";
import type { Registry, RegistryEvent, WatchOptions } from "../../../runtime/registry/registry.ts";
import { formatSocketAddress } from "./address.ts";
import type { DnsMessage } from "../../../runtime/base/util/dns_message.ts";
import { backoff } from "../../../runtime/base/util/backoff.ts";
import {
  checkEntry,
  type Entry,
  hostName,
  isServiceName,
  keyOf,
  LIST,
  query,
  serviceName,
  sizeOf,
} from "./form.ts";
import { type Inquiry, Listener } from "./listener.ts";
import { Neighbours } from "./neighbours.ts";
import { encodePayload, LARGE, webZlib, type Zlib } from "./payload.ts";
import { type Outgoing, Responder } from "./responder.ts";
import { openSockets, type Sockets } from "./sockets.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";

/** Time before the first poll of a watch, in ms. It doubles with each poll, up to the watch's interval. */
const FIRST_POLL = 1_000;
/** Shortest time between two polls, in ms, however short the nodes' time to live is. */
const MIN_POLL = 500;

/** Options of {@link createMdnsRegistry}. */
export interface MdnsRegistryOptions {
  /** Clock, random numbers and the machine. */
  readonly system: Pick<System, "clock" | "random" | "platform">;
  /** Keeps its nodes apart from those of other namespaces. @default {none} */
  readonly namespace?: string | undefined;
  /** How long a lookup waits for responses, in ms. It always waits as long, since any node may respond. @default {100} */
  readonly timeout?: number;
  /** Time between two polls of a watch, in ms, ± 20 %. Go Micro announces nodes only once. @default {10000} */
  readonly poll?: number;
  /** Logs messages that cannot be sent, and large records. @default {no log} */
  readonly log?: Logger;
  /** Deflates and inflates. @default {the web platform's CompressionStream} */
  readonly zlib?: Zlib;
}

/**
 * Creates a registry over multicast DNS and IPv4. It announces a node when it registers, and responds to queries while
 * the node is renewed. A lookup sends a query and waits 100 ms for responses; `listServices` and a watch of all services
 * wait twice as long.
 *
 * A node that listens on loopback is visible only on its own machine. Names that DNS cannot carry are rejected when they
 * are registered. There is no authentication: every machine on the link can register nodes.
 *
 * Disposing it deregisters its nodes and ends its watches.
 *
 * @throws {MuonError} `unimplemented`, where the runtime has no datagrams.
 * @throws {RangeError} If `timeout` or `poll` is not above 0 and finite.
 *
 * @example
 * ```ts
 * await using registry = createMdnsRegistry({ system });
 * await registry.register(record, { ttl: 60_000 });
 * await registry.getService("greeter"); // of muon and Go Micro alike
 * ```
 */
export function createMdnsRegistry(options: MdnsRegistryOptions): Registry {
  checkOptionNames(options, {
    names: ["system", "namespace", "timeout", "poll", "log", "zlib"],
    of: "createMdnsRegistry",
    takesMore: true,
  });
  return new MdnsRegistry(options);
}

type Abortable = { readonly signal?: AbortSignal | undefined };

class MdnsRegistry implements Registry {
  readonly name = "mdns";
  readonly namespace: string | undefined;
  readonly #system: MdnsRegistryOptions["system"];
  readonly #datagrams: Datagrams;
  readonly #timeout: number;
  readonly #poll: number;
  readonly #log: Logger;
  readonly #zlib: Zlib;
  readonly #host: string;
  readonly #responder: Responder;
  readonly #listener: Listener;
  readonly #neighbours: Neighbours;
  readonly #hub: RecordHub;
  /** Names of the services that were registered here. */
  readonly #registered = new Set<string>();
  /** Keys of this process's nodes whose id another process uses as well. */
  readonly #rivals = new Set<string>();
  #sockets: Promise<Sockets> | undefined;
  readonly #ending = new AbortController();
  #timer: Timer | undefined;
  /** When the timer is due, on the steady clock. */
  #armed = Infinity;
  /** The watches' inquiry, while there is one. */
  #watching: (Inquiry & { readonly end: Disposable }) | undefined;
  #polls = 0;
  #lastPoll = -Infinity;
  #nextPoll = Infinity;
  #full = false;

  constructor(options: MdnsRegistryOptions) {
    const { platform, random } = options.system;
    if (platform.datagrams === undefined) {
      throw new MuonError(
        "unimplemented",
        `The mdns registry needs datagrams (UDP), and ${platform.runtime} has none: choose another with --registry`,
        { id: "muon.registry" },
      );
    }
    this.namespace = options.namespace;
    this.#datagrams = platform.datagrams;
    this.#timeout = above0("Timeout", options.timeout ?? 100);
    this.#poll = above0("Poll interval", options.poll ?? 10_000);
    this.#system = options.system;
    this.#log = options.log ?? SILENT;
    this.#zlib = options.zlib ?? webZlib;
    this.#host = hostName(platform.hostname);
    this.#responder = new Responder({ host: this.#host, random });
    this.#listener = new Listener({
      zlib: this.#zlib,
      ask: (service) => this.#askQuietly(serviceName(service)),
    });
    this.#hub = new RecordHub({ watched: () => this.#begin(), unwatched: () => this.#end() });
    this.#neighbours = new Neighbours((name, version, record) => this.#hub.set(name, version, record));
  }

  async register(service: ServiceRecord, { ttl }: { readonly ttl: number }): Promise<void> {
    this.#open("register");
    const record = checkRegistration(service, ttl);
    const entries = await Promise.all(record.nodes.map((node) => this.#entry({ ...record, nodes: [node] })));
    await this.#opened();
    this.#open("register");
    const now = this.#system.clock.now();
    for (const entry of entries) this.#responder.put(entry, { ttl, now });
    if (this.#registered.size === 0) {
      const hear = (heard: ServiceRecord, ttl: number) => this.#warnOfSharedId(heard, ttl);
      this.#listener.add({ all: false, services: this.#registered, hear });
    }
    this.#registered.add(record.name);
    await this.#tick();
  }

  /** Sends nothing: others query a node again before its time to live ends. */
  async renew(service: ServiceRecord, { ttl }: { readonly ttl: number }): Promise<boolean> {
    this.#open("renew");
    const record = checkRegistration(service, ttl);
    const entries: Entry[] = [];
    for (const node of record.nodes) {
      const one = { ...record, nodes: [node] };
      const entry = this.#responder.get(keyOf(one));
      if (entry === undefined || !sameRecord(entry.record, one)) return false;
      entries.push(entry);
    }
    await this.#opened();
    const now = this.#system.clock.now();
    for (const entry of entries) this.#responder.put(entry, { ttl, now });
    this.#arm();
    return true;
  }

  async deregister(service: ServiceRecord): Promise<void> {
    this.#open("deregister");
    const record = checkDeregistration(service);
    await this.#say(
      record.nodes.flatMap((node) => this.#responder.remove(keyOf({ ...record, nodes: [node] }))),
    );
    this.#arm();
  }

  async getService(name: string, options: Abortable = {}): Promise<ServiceRecord[]> {
    this.#open("getService");
    options.signal?.throwIfAborted();
    return isServiceName(name, this.namespace) ? await this.#inquire(name, options.signal) : [];
  }

  async listServices(
    options: Abortable = {},
  ): Promise<{ readonly name: string; readonly version: string }[]> {
    this.#open("listServices");
    options.signal?.throwIfAborted();
    const records = await this.#inquire(undefined, options.signal);
    return records.map(({ name, version }) => ({ name, version }));
  }

  watch(options: WatchOptions = {}): AsyncIterable<RegistryEvent> {
    return this.#hub.watch(options, async () => {
      const { service } = options;
      this.#want(service);
      if (service === undefined || isServiceName(service, this.namespace)) {
        await this.#inquire(service, options.signal);
      }
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#closed) return;
    this.#hub.close();
    this.#ending.abort(
      new MuonError("failed_precondition", "The mdns registry is closed", { id: "muon.registry" }),
    );
    const goodbyes = this.#responder.clear();
    this.#timer?.cancel();
    const sockets = await this.#sockets?.catch((): undefined => undefined);
    if (sockets === undefined) return;
    await Promise.all(goodbyes.map((goodbye) => sockets.say(goodbye)));
    await sockets[Symbol.asyncDispose]();
  }

  get #closed(): boolean {
    return this.#ending.signal.aborted;
  }

  #open(doing: string): void {
    if (!this.#closed) return;
    throw new MuonError("failed_precondition", `The mdns registry is closed: ${doing} cannot be done`, {
      id: "muon.registry",
    });
  }

  /** Opens the sockets when they are first needed, and again if that failed. */
  #opened(): Promise<Sockets> {
    if (this.#closed) return Promise.reject(this.#ending.signal.reason);
    return this.#sockets ??= openSockets({
      datagrams: this.#datagrams,
      namespace: this.namespace,
      log: this.#log,
      receive: (message, from) => this.#receive(message, from),
    }).catch((error) => {
      this.#sockets = undefined;
      throw error;
    });
  }

  #receive(message: DnsMessage, from: DatagramSource): void {
    if (this.#closed) return;
    if (message.response) this.#listener.hear(message, from);
    else void this.#say(this.#responder.answer(message, { from }));
  }

  /** Makes the DNS records of a node; returns the same object if the node has not changed. */
  async #entry(record: ServiceRecord): Promise<Entry> {
    const parts = checkEntry(record, this.namespace);
    const before = this.#responder.get(keyOf(record));
    if (before !== undefined && sameRecord(before.record, record)) return before;
    const texts = await encodePayload(record, this.#zlib);
    const entry: Entry = { record, host: this.#host, texts, ...parts };
    let size: number;
    try {
      size = sizeOf(entry, this.namespace);
    } catch (cause) {
      throw new RangeError(
        `Record of service "${record.name}" does not fit into a datagram: shorten its metadata, split its endpoints ` +
          `into several services, or choose another --registry`,
        { cause },
      );
    }
    if (size > LARGE) {
      this.#log.warn("mdns record is large, and some networks may not carry it", {
        service: record.name,
        bytes: size,
        advised: LARGE,
      });
    }
    return entry;
  }

  /** Warns once if another process uses a node id of this one, and announces the own node so that it warns as well. */
  #warnOfSharedId(heard: ServiceRecord, ttl: number): void {
    const key = keyOf(heard);
    const own = this.#responder.get(key);
    if (own === undefined || ttl === 0 || this.#rivals.has(key)) return;
    const { id, address } = heard.nodes[0]!;
    if (address === formatSocketAddress(own)) return;
    this.#rivals.add(key);
    this.#log.warn(SHARED_ID, { service: heard.name, id, address });
    this.#responder.repeat(key, this.#system.clock.now());
    this.#arm();
  }

  /** Queries one service or all, and returns the nodes that respond in time. */
  async #inquire(service: string | undefined, signal: AbortSignal | undefined): Promise<ServiceRecord[]> {
    const { clock } = this.#system;
    const found = new Map<string, ServiceRecord>();
    const end = this.#listener.add({
      all: service === undefined,
      services: new Set(service === undefined ? [] : [service]),
      hear: (record, ttl) => {
        if (ttl > 0) found.set(keyOf(record), record);
        else found.delete(keyOf(record));
      },
    });
    try {
      await (await this.#opened()).ask(this.#question(service === undefined ? LIST : serviceName(service)));
      // Of all: the list first, then each service on it.
      await sleep(clock, service === undefined ? 2 * this.#timeout : this.#timeout, {
        signal: signal === undefined ? this.#ending.signal : AbortSignal.any([signal, this.#ending.signal]),
      });
      await this.#listener.settled;
      return mergeRecords(found.values());
    } finally {
      end[Symbol.dispose]();
    }
  }

  #question(name: string): DnsMessage {
    return query(name, below(this.#system.random, 0x10000));
  }

  /** Sends a query whose failure does not matter, as it is repeated later. */
  #askQuietly(name: string): void {
    if (this.#closed) return;
    this.#opened().then((sockets) => sockets.ask(this.#question(name))).catch((error) =>
      this.#log.debug("mdns registry cannot ask", { name, error })
    );
  }

  async #say(outgoing: readonly Outgoing[]): Promise<void> {
    if (outgoing.length === 0) return;
    const sockets = await this.#opened().catch((): undefined => undefined);
    await Promise.all(outgoing.map((each) => sockets?.say(each)));
  }

  /** The first watch begins. */
  #begin(): void {
    this.#polls = 0;
    this.#lastPoll = this.#system.clock.now();
    this.#nextPoll = this.#lastPoll + FIRST_POLL;
    this.#full = false;
    this.#arm();
  }

  /** The last watch is over. */
  #end(): void {
    this.#watching?.end[Symbol.dispose]();
    this.#watching = undefined;
    this.#nextPoll = Infinity;
    this.#neighbours.retain(() => false);
    this.#arm();
  }

  /** Listens for nodes of a service, or of all, on behalf of the watches. */
  #want(service: string | undefined): void {
    const { services = new Set<string>(), all = false, end } = this.#watching ?? {};
    end?.[Symbol.dispose]();
    if (service !== undefined) services.add(service);
    const inquiry: Inquiry = {
      all: all || service === undefined,
      services,
      hear: (record, ttl) => this.#hear(record, ttl),
    };
    this.#watching = { ...inquiry, end: this.#listener.add(inquiry) };
  }

  #hear(record: ServiceRecord, ttl: number): void {
    const now = this.#system.clock.now();
    const kept = this.#neighbours.hear(record, { ttl, now });
    if (!kept && !this.#full) {
      this.#full = true;
      this.#log.warn("mdns registry knows too many nodes; more are passed over", { service: record.name });
    }
    if (now + ttl < this.#armed) this.#arm();
  }

  /** Queries all watched services, and forgets the others. */
  #pollNow(now: number): void {
    const watched = this.#hub.watched();
    const all = watched.has(undefined);
    this.#neighbours.poll(now);
    this.#neighbours.retain((service) => all || watched.has(service));
    this.#watching?.end[Symbol.dispose]();
    this.#watching = undefined;
    for (const service of new Set([...watched, ...this.#neighbours.services])) {
      this.#want(service);
      if (service === undefined) this.#askQuietly(LIST);
      else if (isServiceName(service, this.namespace)) this.#askQuietly(serviceName(service));
    }
    this.#polls++;
    this.#lastPoll = now;
    const interval = backoff({ first: FIRST_POLL, longest: this.#poll }, Math.min(this.#polls, 20) + 1);
    this.#nextPoll = now + interval * (0.8 + 0.4 * this.#system.random.next());
  }

  /** When to poll next: at the interval, or before a node would expire. */
  #pollDue(): number {
    if (this.#nextPoll === Infinity) return Infinity;
    return Math.min(this.#nextPoll, Math.max(this.#neighbours.stale, this.#lastPoll + MIN_POLL));
  }

  /** Runs everything that is due. */
  async #tick(): Promise<void> {
    const now = this.#system.clock.now();
    this.#neighbours.expire(now);
    if (this.#pollDue() <= now) this.#pollNow(now);
    const outgoing = this.#responder.tick(now);
    this.#arm();
    await this.#say(outgoing);
  }

  #arm(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#armed = Infinity;
    if (this.#closed) return;
    const { clock } = this.#system;
    const due = Math.min(this.#responder.due, this.#neighbours.due, this.#pollDue());
    if (due === Infinity) return;
    const delay = Math.min(2 ** 31 - 1, Math.max(0, due - clock.now()));
    this.#armed = due;
    this.#timer = clock.after(delay, () => void this.#tick());
  }
}

function above0(what: string, value: number): number {
  if (value > 0 && Number.isFinite(value)) return value;
  throw new RangeError(`${what} must be above 0 ms and finite: current value is ${value}`);
}

/** `--registry mdns`. */
export default definePlugin({
  kind: "registry",
  name: "mdns",
  namespaces: true,
  takesAddress: false,
  create: ({ system, log, namespace }) => createMdnsRegistry({ system, log, namespace }),
}) as Plugin<"registry", Record<never, never>>;

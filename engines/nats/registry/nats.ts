/**
 * The `nats` registry: processes that are connected to the same NATS server find each other, and those of Go Micro. The
 * server stores nothing. Every process responds for its own services.
 *
 * @module
 */

import type { Subscription } from "@nats-io/transport-node";
import { parseRecord, sameRecord, type ServiceRecord } from "../../../runtime/model/record/record.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import { type Clock, sleep } from "../../../runtime/system/clock.ts";
import { type Logger, SILENT } from "../../../runtime/system/log.ts";
import { text } from "../../../runtime/util/bytes.ts";
import { warnOfNames } from "../../../runtime/util/unknown_options.ts";
import { connectNats, type Nats } from "../client/nats.ts";
import { createPolledRegistry, type PolledBackend } from "../../../runtime/registry/polled.ts";
import type { Registry } from "../../../runtime/registry/registry.ts";
import { byNode, keyOf } from "../../../runtime/registry/registration.ts";
import { decodeResult, encodeResult, inOrder, type Subjects, subjectsOf } from "./messages.ts";
import { Responder } from "./responder.ts";

/** How long a query waits for responses, in ms. */
const RESPONSES = 100;
/** How long it waits for the first node of a service, in ms, if there are processes that may respond. */
const FIRST_RESPONSE = 500;
/** How long it waits for nodes that responded before, in ms: they may be busy. */
const BUSY = 1_000;
/** A watch that knows no nodes yet begins after so long without another response, in ms. */
const QUIET = 20;
/** Time between two queries while somebody watches, in ms. They find nodes whose process was killed. */
const POLL = 10_000;

/** Options of {@link createNatsRegistry}. */
export interface NatsRegistryOptions {
  /** The connection. The registry disposes it. */
  readonly nats: Nats;
  /** Keeps its nodes apart from those of other namespaces. @default {none} */
  readonly namespace?: string | undefined;
  /** Clock. */
  readonly clock: Clock;
  /** Logs records that cannot be read, and when the server is away. @default {SILENT} */
  readonly log?: Logger;
  /** Time between two queries of a watch, in ms. @default {10000} */
  readonly poll?: number;
}

/**
 * Creates a registry over a NATS server. A lookup sends a query and waits 100 ms for responses, or 500
 * ms for the first one. A watch gets every change
 * as a message, and finds nodes whose process was killed with its next query.
 *
 * Anybody who may connect to the server can register nodes.
 *
 * @example The module's default export opens the connection, and calls this function.
 * ```ts
 * import nats from "@muon/muon/registry/nats";
 *
 * await using mesh = await connect({ registry: nats({ address: "10.0.0.2:4222" }) });
 * ```
 */
export function createNatsRegistry(options: NatsRegistryOptions): Registry {
  warnOfNames(options, {
    names: ["nats", "namespace", "clock", "log", "poll"],
    of: "createNatsRegistry",
    takesMore: true,
  });
  const { namespace, clock, log = SILENT, poll = POLL } = options;
  return createPolledRegistry(new NatsBackend({ ...options, log, poll }), { namespace, clock, log, poll });
}

class NatsBackend implements PolledBackend {
  readonly name = "nats";
  readonly #nats: Nats;
  readonly #clock: Clock;
  readonly #subjects: Subjects;
  readonly #log: Logger;
  readonly #poll: number;
  readonly #responder: Responder;
  readonly #inbox: string;
  readonly #responses: Subscription;
  readonly #forget: () => void;
  /** Nodes that have responded or were announced, by key. */
  readonly #nodes = new Map<string, ServiceRecord>();
  /** Keys of the nodes that have responded to the current query. */
  #heard = new Set<string>();
  /** Services whose nodes are complete. `undefined`: all. */
  #complete: ReadonlySet<string> | undefined = new Set();
  /** Services of the latest query, which may not have ended. `undefined`: all. */
  #asked: ReadonlySet<string> | undefined = new Set();
  #changes: Subscription | undefined;
  #changed: () => void = () => {};
  #wake: () => void = () => {};
  #queried = -Infinity;
  #anew = false;
  #reconnected = false;
  #alone = false;
  #warned = false;

  constructor(
    { nats, namespace, clock, log, poll }: NatsRegistryOptions & {
      readonly log: Logger;
      readonly poll: number;
    },
  ) {
    this.#nats = nats;
    this.#clock = clock;
    this.#log = log;
    this.#poll = poll;
    this.#subjects = subjectsOf(namespace);
    this.#responder = new Responder(nats, clock, this.#subjects);
    this.#inbox = nats.createInbox();
    this.#responses = nats.connection.subscribe(this.#inbox, {
      callback: (error, { data, headers }) => {
        if (error !== null) return;
        if (data.length > 0) this.#hearResponse(data);
        // The server reports that no process listens for queries.
        else if (headers?.code === 503) this.#alone = true;
      },
    });
    // Changes may have been missed, and other processes may need longer to connect again.
    this.#forget = nats.onReconnect(() => {
      this.#queried = -Infinity;
      this.#reconnected = true;
      this.#responder.announce();
      this.#changed();
    });
  }

  get address(): string {
    return this.#nats.servers;
  }

  /** Whether the latest look was the first one after the connection was lost. */
  get anew(): boolean {
    return this.#anew;
  }

  async look(services?: ReadonlySet<string>): Promise<readonly ServiceRecord[]> {
    this.#anew = this.#reconnected;
    this.#reconnected = false;
    const now = this.#clock.now();
    const known = this.#complete === undefined ||
      (services !== undefined && services.isSubsetOf(this.#complete));
    // While somebody watches, changes arrive by themselves, and those of before now arrive before the response of `flush`.
    if (this.#changes === undefined || !known || now - this.#queried >= 0.9 * this.#poll) {
      await this.#query(services);
    } else await this.#flush();
    return inOrder(this.#nodes);
  }

  async put(record: ServiceRecord, ttl: number): Promise<void> {
    this.#responder.put(record, ttl);
    await this.#flush();
  }

  renew(record: ServiceRecord, ttl: number): Promise<boolean> {
    return Promise.resolve(this.#responder.renew(record, ttl));
  }

  async remove(record: ServiceRecord): Promise<void> {
    this.#responder.remove(record);
    await this.#flush();
  }

  watched(changed: () => void): void {
    this.#changed = changed;
    this.#queried = -Infinity;
    this.#changes = this.#nats.connection.subscribe(this.#subjects.changes, {
      callback: (error, { data }) => {
        if (error === null) this.#hearChange(data);
      },
    });
  }

  unwatched(): void {
    this.#changed = () => {};
    this.#changes?.unsubscribe();
    this.#changes = undefined;
  }

  async close(): Promise<void> {
    this.#forget();
    this.#responder.stop();
    this.#responses.unsubscribe();
    await this.#nats[Symbol.asyncDispose]();
  }

  /** Waits until the server has what was published. */
  async #flush(): Promise<void> {
    try {
      await this.#nats.connection.flush();
    } catch (error) {
      throw this.#nats.error("be used as a registry", error, true);
    }
  }

  /** Asks for the nodes of some services or all, and forgets those that do not respond. */
  async #query(services: ReadonlySet<string> | undefined): Promise<void> {
    const began = this.#clock.now();
    const asked = ({ name }: ServiceRecord) => services === undefined || services.has(name);
    const before = new Set([...this.#nodes].filter(([, record]) => asked(record)).map(([key]) => key));
    this.#asked = services;
    this.#heard = new Set();
    this.#alone = false;
    const queries = services === undefined
      ? [encodeResult("list", null)]
      : Array.from(services, (name) => encodeResult("get", { name }));
    for (const query of queries) {
      this.#nats.connection.publish(this.#subjects.query, query, { reply: this.#inbox });
    }
    await this.#flush();
    const watching = this.#changes !== undefined;
    for (let quiet = false; !this.#alone;) {
      const known = before.isSubsetOf(this.#heard);
      const all = known && this.#hasResponses(services);
      // A watch also gets the nodes that respond later.
      if (watching && all && quiet) break;
      const patience = !watching && all ? RESPONSES : known ? FIRST_RESPONSE : BUSY;
      if (this.#clock.now() - began >= patience) break;
      const count = this.#heard.size;
      await sleep(this.#clock, QUIET);
      quiet = this.#heard.size === count;
    }
    // Otherwise a missing right would look like a mesh without services.
    this.#nats.checkAllowed("be used as a registry", [this.#subjects.query, this.#inbox]);
    for (const [key, record] of this.#nodes) {
      if (asked(record) ? !this.#heard.has(key) : !watching) this.#nodes.delete(key);
    }
    this.#complete = services;
    this.#queried = began;
  }

  /** Whether a node of each service has responded. */
  #hasResponses(services: ReadonlySet<string> | undefined): boolean {
    if (services === undefined) return this.#heard.size > 0;
    const names = new Set(Array.from(this.#heard, (key) => this.#nodes.get(key)?.name));
    return services.isSubsetOf(names);
  }

  #hearResponse(data: Uint8Array): void {
    const record = this.#read(() => parseRecord(JSON.parse(text(data))));
    if (record !== undefined) this.#add(record);
  }

  #hearChange(data: Uint8Array): void {
    const { action, service } = this.#read(() => decodeResult(data)) ?? {};
    if (service === undefined) return;
    // A query does not find what changes after its responses.
    if (this.#asked?.has(service.name) === false && this.#complete?.has(service.name) === false) return;
    if (action === "delete") this.#delete(service);
    else this.#add(service);
  }

  #add(service: ServiceRecord): void {
    for (const record of byNode(service)) {
      const key = keyOf(record);
      const known = this.#nodes.get(key);
      this.#heard.add(key);
      // The same object shows the caller of `look` that nothing has changed.
      if (known !== undefined && sameRecord(known, record)) continue;
      this.#nodes.set(key, record);
      this.#changed();
    }
  }

  #delete(service: ServiceRecord): void {
    for (const record of byNode(service)) {
      const [known] = this.#nodes.get(keyOf(record))?.nodes ?? [];
      // Another process may have registered a node with this id.
      if (known?.address !== record.nodes[0]!.address) continue;
      this.#nodes.delete(keyOf(record));
      this.#changed();
    }
  }

  /** Anybody can publish anything. What is no record is logged once. */
  #read<T>(parse: () => T): T | undefined {
    try {
      return parse();
    } catch (error) {
      if (this.#warned) return undefined;
      this.#warned = true;
      this.#log.warn("registry messages are skipped: they cannot be read", { registry: "nats", error });
      return undefined;
    }
  }
}

/** The plugin for `--registry nats`. The address is that of the NATS server. */
export default definePlugin({
  kind: "registry",
  name: "nats",
  namespaces: true,
  create: async ({ address, namespace, system: { clock, platform }, log, tls }) =>
    createNatsRegistry({
      nats: await connectNats({ address, clock, log, tls, platform }),
      namespace,
      clock,
      log,
    }),
}) as Plugin<"registry", Record<never, never>>;

// Declaration files need these names for inferred types.
export type { Nats } from "../client/nats.ts";

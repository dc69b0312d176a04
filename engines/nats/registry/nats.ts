/**
 * The `nats` registry: processes that are connected to the same NATS server find each other, including Go Micro
 * processes. The server stores nothing. Every process responds to queries for its own services.
 *
 * @module
 */

import type { Subscription } from "@nats-io/transport-node";
import { parseRecord, sameRecord, type ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import { type Logger, SILENT } from "../../../runtime/base/log/log.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import { checkOptionNames } from "../../../runtime/base/util/unknown_options.ts";
import { connectNats, type Nats } from "../client/nats.ts";
import { byNode, createPolledRegistry, keyOf, type PolledBackend } from "../../../runtime/registry/driver.ts";
import type { Registry } from "../../../runtime/registry/registry.ts";
import {
  decodeRegistryMessage,
  encodeRegistryMessage,
  recordsSortedByKey,
  type RegistrySubjects,
  subjectsOf,
} from "./messages.ts";
import { Responder } from "./responder.ts";

/** How long a query waits for responses, in ms. */
const RESPONSE_WAIT = 100;
/** How long a query waits for the first node of a service, in ms, if any process is listening for queries. */
const FIRST_RESPONSE_TIMEOUT = 500;
/** How long a query waits for nodes that responded to an earlier query, in ms. Those nodes may just be busy. */
const KNOWN_NODE_TIMEOUT = 1_000;
/** A watch that knows no nodes yet ends its query when no further response has arrived for this long, in ms. */
const QUIET_PERIOD = 20;
/** The interval between queries while a watch is active, in ms. These queries detect nodes whose process was killed. */
const DEFAULT_POLL_INTERVAL = 10_000;

/** Options of {@link createNatsRegistry}. */
export interface NatsRegistryOptions {
  /** The NATS connection. The registry disposes it. */
  readonly nats: Nats;
  /** A namespace that separates this registry's nodes from the nodes of other namespaces. @default {none} */
  readonly namespace?: string | undefined;
  /** The clock for timeouts and polling. */
  readonly clock: Clock;
  /** Logs records that cannot be read, and when the server is unreachable. @default {SILENT} */
  readonly log?: Logger;
  /** Time between two queries of a watch, in ms. @default {10000} */
  readonly poll?: number;
}

/**
 * Creates a registry over a NATS server. A lookup sends a query and waits 100 ms for responses, or up to 500 ms for the
 * first response. A watch gets every change as a message, and its next query detects nodes whose process was killed.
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
  checkOptionNames(options, {
    names: ["nats", "namespace", "clock", "log", "poll"],
    of: "createNatsRegistry",
    takesMore: true,
  });
  const { namespace, clock, log = SILENT, poll = DEFAULT_POLL_INTERVAL } = options;
  return createPolledRegistry(new NatsBackend({ ...options, log, poll }), { namespace, clock, log, poll });
}

class NatsBackend implements PolledBackend {
  readonly name = "nats";
  readonly #nats: Nats;
  readonly #clock: Clock;
  readonly #subjects: RegistrySubjects;
  readonly #log: Logger;
  readonly #pollInterval: number;
  readonly #responder: Responder;
  readonly #inbox: string;
  readonly #responseSubscription: Subscription;
  readonly #removeReconnectListener: () => void;
  /** Nodes that have responded or were announced, by key. */
  readonly #nodes = new Map<string, ServiceRecord>();
  /** Keys of the nodes that have responded to the current query. */
  #respondedKeys = new Set<string>();
  /** The services for which all nodes are known. `undefined` means all services. */
  #completeServices: ReadonlySet<string> | undefined = new Set();
  /** The services that the latest query has requested. That query may still be running. `undefined` means all services. */
  #queriedServices: ReadonlySet<string> | undefined = new Set();
  #changeSubscription: Subscription | undefined;
  #onChange: () => void = () => {};
  #wake: () => void = () => {};
  #lastQueryAt = -Infinity;
  #isFirstPollAfterReconnect = false;
  #hasReconnected = false;
  #hasNoResponders = false;
  #hasWarned = false;

  constructor(
    { nats, namespace, clock, log, poll }: NatsRegistryOptions & {
      readonly log: Logger;
      readonly poll: number;
    },
  ) {
    this.#nats = nats;
    this.#clock = clock;
    this.#log = log;
    this.#pollInterval = poll;
    this.#subjects = subjectsOf(namespace);
    this.#responder = new Responder(nats, clock, this.#subjects);
    this.#inbox = nats.createInbox();
    this.#responseSubscription = nats.connection.subscribe(this.#inbox, {
      callback: (error, { data, headers }) => {
        if (error !== null) return;
        if (data.length > 0) this.#onResponse(data);
        // Status 503 means that no process listens for queries.
        else if (headers?.code === 503) this.#hasNoResponders = true;
      },
    });
    // After a reconnect, query again and announce this process's nodes: changes may have been missed, and other
    // processes may take longer to reconnect.
    this.#removeReconnectListener = nats.onReconnect(() => {
      this.#lastQueryAt = -Infinity;
      this.#hasReconnected = true;
      this.#responder.announce();
      this.#onChange();
    });
  }

  get address(): string {
    return this.#nats.servers;
  }

  /** Whether the latest call of {@link look} was the first call after a reconnect. */
  get anew(): boolean {
    return this.#isFirstPollAfterReconnect;
  }

  async look(services?: ReadonlySet<string>): Promise<readonly ServiceRecord[]> {
    this.#isFirstPollAfterReconnect = this.#hasReconnected;
    this.#hasReconnected = false;
    const now = this.#clock.now();
    const areServicesKnown = this.#completeServices === undefined ||
      (services !== undefined && services.isSubsetOf(this.#completeServices));
    // During a watch, a flush can replace the query: changes arrive as messages, and all earlier changes arrive before
    // the response to `flush`.
    if (
      this.#changeSubscription === undefined || !areServicesKnown ||
      now - this.#lastQueryAt >= 0.9 * this.#pollInterval
    ) {
      await this.#query(services);
    } else await this.#flush();
    return recordsSortedByKey(this.#nodes);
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

  watched(onChange: () => void): void {
    this.#onChange = onChange;
    this.#lastQueryAt = -Infinity;
    this.#changeSubscription = this.#nats.connection.subscribe(this.#subjects.changes, {
      callback: (error, { data }) => {
        if (error === null) this.#onChangeMessage(data);
      },
    });
  }

  unwatched(): void {
    this.#onChange = () => {};
    this.#changeSubscription?.unsubscribe();
    this.#changeSubscription = undefined;
  }

  async close(): Promise<void> {
    this.#removeReconnectListener();
    this.#responder.stop();
    this.#responseSubscription.unsubscribe();
    await this.#nats[Symbol.asyncDispose]();
  }

  /** Waits until the server has received everything that was published. */
  async #flush(): Promise<void> {
    try {
      await this.#nats.connection.flush();
    } catch (error) {
      throw this.#nats.error("be used as a registry", error, true);
    }
  }

  /** Queries the nodes of some or all services, and removes the known nodes that do not respond. */
  async #query(services: ReadonlySet<string> | undefined): Promise<void> {
    const startedAt = this.#clock.now();
    const isQueried = ({ name }: ServiceRecord) => services === undefined || services.has(name);
    const previousKeys = new Set(
      [...this.#nodes].filter(([, record]) => isQueried(record)).map(([key]) => key),
    );
    this.#queriedServices = services;
    this.#respondedKeys = new Set();
    this.#hasNoResponders = false;
    const queryMessages = services === undefined
      ? [encodeRegistryMessage("list", null)]
      : Array.from(services, (name) => encodeRegistryMessage("get", { name }));
    for (const query of queryMessages) {
      this.#nats.connection.publish(this.#subjects.query, query, { reply: this.#inbox });
    }
    await this.#flush();
    const isWatching = this.#changeSubscription !== undefined;
    for (let isQuiet = false; !this.#hasNoResponders;) {
      const haveKnownNodesResponded = previousKeys.isSubsetOf(this.#respondedKeys);
      const haveAllResponded = haveKnownNodesResponded && this.#hasResponses(services);
      // Stop early during a watch, because a watch also receives the nodes that respond later.
      if (isWatching && haveAllResponded && isQuiet) break;
      const timeout = !isWatching && haveAllResponded
        ? RESPONSE_WAIT
        : haveKnownNodesResponded
        ? FIRST_RESPONSE_TIMEOUT
        : KNOWN_NODE_TIMEOUT;
      if (this.#clock.now() - startedAt >= timeout) break;
      const respondedCount = this.#respondedKeys.size;
      await sleep(this.#clock, QUIET_PERIOD);
      isQuiet = this.#respondedKeys.size === respondedCount;
    }
    // Check for denied subjects, because a missing permission would otherwise look like a mesh without services.
    this.#nats.checkAllowed("be used as a registry", [this.#subjects.query, this.#inbox]);
    for (const [key, record] of this.#nodes) {
      if (isQueried(record) ? !this.#respondedKeys.has(key) : !isWatching) this.#nodes.delete(key);
    }
    this.#completeServices = services;
    this.#lastQueryAt = startedAt;
  }

  /** Whether at least one node of each requested service has responded. */
  #hasResponses(services: ReadonlySet<string> | undefined): boolean {
    if (services === undefined) return this.#respondedKeys.size > 0;
    const names = new Set(Array.from(this.#respondedKeys, (key) => this.#nodes.get(key)?.name));
    return services.isSubsetOf(names);
  }

  #onResponse(data: Uint8Array): void {
    const record = this.#tryParse(() => parseRecord(JSON.parse(text(data))));
    if (record !== undefined) this.#add(record);
  }

  #onChangeMessage(data: Uint8Array): void {
    const { action, service } = this.#tryParse(() => decodeRegistryMessage(data)) ?? {};
    if (service === undefined) return;
    // Ignore a change only if its service is neither known nor being queried. A running query would miss a change that
    // happens after its responses.
    if (
      this.#queriedServices?.has(service.name) === false &&
      this.#completeServices?.has(service.name) === false
    ) return;
    if (action === "delete") this.#delete(service);
    else this.#add(service);
  }

  #add(service: ServiceRecord): void {
    for (const record of byNode(service)) {
      const key = keyOf(record);
      const knownRecord = this.#nodes.get(key);
      this.#respondedKeys.add(key);
      // Keep the existing object if the record is equal, because the same object shows the caller of `look` that
      // nothing has changed.
      if (knownRecord !== undefined && sameRecord(knownRecord, record)) continue;
      this.#nodes.set(key, record);
      this.#onChange();
    }
  }

  #delete(service: ServiceRecord): void {
    for (const record of byNode(service)) {
      const [knownNode] = this.#nodes.get(keyOf(record))?.nodes ?? [];
      // Delete the node only if its address matches, because another process may have registered a node with the same
      // id.
      if (knownNode?.address !== record.nodes[0]!.address) continue;
      this.#nodes.delete(keyOf(record));
      this.#onChange();
    }
  }

  /**
   * Parses a message, or returns `undefined` if it is invalid, because any client can publish anything on these
   * subjects. Only the first invalid message is logged.
   */
  #tryParse<T>(parse: () => T): T | undefined {
    try {
      return parse();
    } catch (error) {
      if (this.#hasWarned) return undefined;
      this.#hasWarned = true;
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

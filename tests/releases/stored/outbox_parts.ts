/**
 * What outboxes keep, in a program's own database and in a key-value store. The setting `sql` names the database.
 *
 * @module
 */

import assert from "node:assert/strict";
import { createPool, type Pool } from "mysql2/promise";
import postgres from "postgres";
import { z } from "zod";
import type { Context, Mesh, MeshOptions, Resource } from "../../../mod.ts";
import type { FirstOptions, Outbox, OutboxPublishOptions } from "../../../os/mod.ts";
import type { Broker } from "../../../runtime/broker/broker.ts";
import type { OutboxState } from "../../../runtime/base/model/event.ts";
import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { transaction } from "../../fixtures/mysql_orders.ts";
import { LONG, Order, order, type Part } from "./part.ts";
import { DAY, type Release } from "./release.ts";

type AnyOutbox = Outbox<unknown, string | Promise<string>, boolean | Promise<boolean>>;

/** Runs work with the outbox of a database, in one transaction. */
type Transact = <T>(work: (events: AnyOutbox, sql: unknown) => T | Promise<T>) => Promise<T>;

/** The outbox of a program's database. */
interface Database {
  /** What a service lists in `uses`. */
  readonly outbox: Resource<unknown>;
  open(mesh: Pick<Mesh, "use">): Transact;
}

/** @param how The second argument of `outbox`, which releases before 793fbd99 lack. */
async function databaseAt(muon: Release, url: string, how?: { readonly lane: "service" }): Promise<Database> {
  if (url.startsWith("postgres")) {
    const pool: Resource<postgres.Sql> = {
      name: "sql",
      open: () => postgres(url, { onnotice() {} }),
      close: (sql) => sql.end(),
    };
    const outbox = muon.outbox(pool, how);
    return {
      outbox,
      open(mesh) {
        const events = mesh.use(outbox);
        return (work) => mesh.use(pool).begin(async (sql) => await work(events, sql)) as never;
      },
    };
  }
  if (!url.startsWith("sqlite")) {
    const pool: Resource<Pool> = { name: "sql", open: () => createPool(url), close: (sql) => sql.end() };
    const outbox = muon.outbox(pool, how);
    return {
      outbox,
      open(mesh) {
        const events = mesh.use(outbox);
        return (work) => transaction(mesh.use(pool), async (sql) => await work(events, sql));
      },
    };
  }
  const sql = new (await import("node:sqlite")).DatabaseSync(url.replace("sqlite://", ""));
  const outbox = muon.outbox({ name: "sql", open: () => sql, close: () => sql.close() }, how);
  return {
    outbox,
    open(mesh) {
      const events = mesh.use(outbox);
      // Nothing may interrupt a transaction of SQLite, so the work must be done when it returns.
      return (work) => {
        sql.exec("BEGIN");
        try {
          return Promise.resolve(work(events, sql));
        } finally {
          sql.exec("COMMIT");
        }
      };
    },
  };
}

/** Returns the argument of `first` for a key that is stored without a scope: a text, or what the changelog makes of it. */
function withoutScope(muon: Release, key: string, service = "client"): FirstOptions {
  return muon.takesOldForms ? key as never : { key, scope: `keys of ${service}`, adopt: true };
}

/** The id of an event that was handled, and a waiting event that any process may publish. */
export const HANDLED: Part = {
  since: "d510b07",
  async write(muon, options) {
    const down = (): Promise<never> =>
      Promise.reject(new muon.MuonError("unavailable", "The broker is down"));
    const broker = Object.assign(muon.createMemoryBroker({ system: options.system! }), {
      publish: down,
      namespace: options.namespace,
    });
    await using mesh = await muon.connect({ ...options, broker });
    const transact = (await databaseAt(muon, options.settings!.sql!)).open(mesh);
    assert.equal(await transact((events, sql) => events.first(sql, withoutScope(muon, "paid"))), true);
    await transact((events, sql) => events.publish(sql, muon.topic("placed", Order), order(1)));
    // As before a rollback: d510b07 publishes only the events that name no broker.
    if (muon.outboxes !== undefined) await mesh.use(muon.outboxes).reassign("memory", "any");
    return {};
  },
  async check(muon, options) {
    assert.equal(await isFirstFor(muon, options, { key: "paid" }), false);
    const placed: unknown[] = [];
    await using service = muon.createService({ ...options, name: "mailer" })
      .subscribe("placed", (event) => void placed.push(event), { everyNode: true });
    await service.start();
    (await databaseAt(muon, options.settings!.sql!)).open(service);
    await until(() => placed.length > 0, { what: "the event in the outbox" });
    assert.deepEqual(placed[0], order(1));
  },
};

/** The id that {@link HANDLED} has written without a service. These releases have one record for all callers. */
export const HANDLED_FOR_ALL: Part = {
  since: "d510b07",
  before: "793fbd99",
  write: () => Promise.resolve({}),
  async check(muon, options) {
    assert.equal(await isFirstFor(muon, options, { service: "mailer", key: "paid" }), false);
  },
};

/** A key that counts for one service, and a key that counts for all services with its scope. */
export const HANDLED_BY_SERVICE: Part = {
  since: "793fbd99",
  async write(muon, options) {
    for (const asked of [{ key: "mailed" }, { key: "refunded", scope: "money" }]) {
      assert.equal(await isFirstFor(muon, options, { service: "mailer", ...asked }), true);
    }
    return {};
  },
  async check(muon, options) {
    assert.equal(await isFirstFor(muon, options, { service: "mailer", key: "mailed" }), false);
    assert.equal(await isFirstFor(muon, options, { service: "bank", key: "mailed" }), true);
    assert.equal(
      await isFirstFor(muon, options, { service: "bank", key: "refunded", scope: "money" }),
      false,
    );
  },
};

/** Returns what `first` tells a service outside of its handlers, or a process without a service. */
async function isFirstFor(
  muon: Release,
  options: MeshOptions,
  { service: name, key, scope }: { readonly service?: string; readonly key: string; readonly scope?: string },
): Promise<boolean> {
  // This process must not publish the events that other parts have left.
  const own = { ...options, broker: failingBroker(muon, options) };
  await using service = name === undefined ? undefined : muon.createService({ ...own, name });
  await service?.start();
  await using client = service === undefined ? await muon.connect(own) : undefined;
  const transact = (await databaseAt(muon, options.settings!.sql!)).open((service ?? client)!);
  return await transact((events, sql) =>
    events.first(sql, scope === undefined ? withoutScope(muon, key, name) : { key, scope })
  );
}

/** An event that a subscriber has handled. Its id counts once for each topic. */
export const HANDLED_IN_TOPIC: Part = {
  since: "eefecb9",
  async write(muon, options) {
    assert.equal(await isFirstIn(muon, options, "invoice.sent"), true);
    return {};
  },
  async check(muon, options) {
    assert.equal(await isFirstIn(muon, options, "invoice.sent"), false);
    assert.equal(await isFirstIn(muon, options, "invoice.paid"), true);
  },
};

/** Publishes an event with a fixed id, and returns what `first` tells its subscriber. */
async function isFirstIn(muon: Release, options: MeshOptions, topic: string): Promise<boolean> {
  const { promise, resolve, reject } = Promise.withResolvers<boolean>();
  const handle = async (context: Context): Promise<boolean> => {
    const transact = (await databaseAt(muon, options.settings!.sql!)).open(context);
    return await transact((events, sql) =>
      muon.takesOldForms ? events.first(sql, context.eventId as never) : events.first(sql)
    );
  };
  // The subscriber's outbox must not publish the events that other parts have left.
  const [working, failing] = [namedBroker(muon, options), failingBroker(muon, options)];
  const broker: Broker = {
    ...working,
    publish: (to, message, how) => (to === topic ? working : failing).publish(to, message, how),
  };
  await using service = muon.createService({ ...options, name: "ledger", broker })
    .subscribe(topic, (_, context) => handle(context).then(resolve, reject), {
      queue: "ledger",
      durable: false,
    });
  await service.start();
  await service.publish(topic, {}, { id: "7" });
  return await promise;
}

/** What both kinds of outbox do. */
interface OpenOutbox {
  add(topic: string, event: Order, options: OutboxPublishOptions): Promise<unknown>;
  /** Adds an event without a schema, such as bytes. */
  addAny(topic: string, event: unknown, options: OutboxPublishOptions): Promise<unknown>;
  cancel(topic: string, id: string): Promise<boolean>;
}

async function openOutbox(muon: Release, mesh: Pick<Mesh, "use">, url?: string): Promise<OpenOutbox> {
  if (url !== undefined) {
    const transact = (await databaseAt(muon, url)).open(mesh);
    return {
      add: (topic, event, options) =>
        transact((events, sql) => events.publish(sql, muon.topic(topic, Order), event, options)),
      addAny: (topic, event, options) =>
        transact((events, sql) => events.publish(sql, topic, event, options)),
      cancel: (topic, id) => transact((events, sql) => events.cancelEvent(sql, topic, id)),
    };
  }
  const orders = mesh.use(muon.kv("orders", z.number()));
  await orders.get("last");
  return {
    add: (topic, event, options) =>
      orders.set("last", event.cents, { publish: muon.event(muon.topic(topic, Order), event, options) }),
    addAny: (topic, event, options) => orders.set("last", 0, { publish: muon.event(topic, event, options) }),
    cancel: (topic, id) => orders.cancelEvent(topic, id),
  };
}

/**
 * Returns a broker in memory with the name and address of a server, which an outbox stores with each event. So no process
 * of another part publishes these events.
 */
function namedBroker(muon: Release, { system, namespace }: MeshOptions): Broker {
  const memory = muon.createMemoryBroker({ system: system! });
  return {
    name: "redis",
    address: "redis://Events.invalid/2",
    namespace,
    // A write checks that the broker keeps the order of an event with a key.
    can: { ...memory.can, ordered: true },
    publish: (topic, message, options) => memory.publish(topic, message, options),
    subscribe: (topic, handle, options) => memory.subscribe(topic, handle, options),
    [Symbol.asyncDispose]: () => memory[Symbol.asyncDispose](),
  };
}

/** Returns such a broker that publishes nothing. It refuses the topic `oversized`, and is down for all others. */
export function failingBroker(muon: Release, options: MeshOptions): Broker {
  const publish = (topic: string): Promise<never> =>
    Promise.reject(
      topic === "oversized"
        ? new muon.RefusedMessage("too large")
        : new muon.MuonError("unavailable", "The broker is down"),
    );
  return { ...namedBroker(muon, options), publish };
}

async function stateOf(muon: Release, mesh: Pick<Mesh, "use">): Promise<OutboxState> {
  return (await mesh.use(muon.outboxes).states())[0]!;
}

/** An event whose queue is on another broker. It comes before {@link REFUSED}, which counts the refused events. */
export const MISDIRECTED: Part = {
  since: "8b1e632b",
  async write(muon, options) {
    await using mesh = await muon.connect({ ...options, broker: namedBroker(muon, options) });
    const metadata = { subscriber: "true", topic: "shipped", durable_on: "redis://elsewhere.invalid" };
    const endpoints = [{ name: "Shipping.Ship", request: null, response: null, metadata }];
    const nodes = [{ id: "1", address: "shipping:1", metadata: {} }];
    const record = { name: "shipping", version: "1", metadata: {}, endpoints, nodes };
    await mesh.registry.register(record, { ttl: DAY });
    await (await openOutbox(muon, mesh, options.settings!.sql)).add("shipped", order(1), {});
    await until(async () => (await stateOf(muon, mesh)).misdirected !== undefined, { what: "the refusal" });
    await mesh.registry.deregister(record);
    return {};
  },
  async check(muon, options) {
    await using mesh = await muon.connect({ ...options, broker: failingBroker(muon, options) });
    await openOutbox(muon, mesh, options.settings!.sql);
    const { misdirected = [], problem } = await stateOf(muon, mesh);
    assert.ok(
      misdirected.some(({ broker, events }) => broker.includes("events.invalid") && events === 1),
      problem,
    );
  },
};

/** An event that the broker has refused. It must precede the parts whose events wait: they would delay its turn by seconds. */
export const REFUSED: Part = {
  since: "7c65f33",
  async write(muon, options) {
    await using mesh = await muon.connect({ ...options, broker: failingBroker(muon, options) });
    const outbox = await openOutbox(muon, mesh, options.settings!.sql);
    // In a database, this number includes the events of other namespaces.
    const before = (await stateOf(muon, mesh)).refused;
    await outbox.add("oversized", order(1), {});
    await until(async () => (await stateOf(muon, mesh)).refused > before, { what: "the refusal" });
    return { refusedBefore: String(before) };
  },
  async check(muon, options, { refusedBefore = "0" }) {
    await using mesh = await muon.connect({ ...options, broker: failingBroker(muon, options) });
    await openOutbox(muon, mesh, options.settings!.sql);
    const { refused, problem } = await stateOf(muon, mesh);
    assert.equal(refused, Number(refusedBefore) + 1, problem);
  },
};

/** Events for one broker: one that waits, and two for later, of which the reader finds one due. */
export const FOR_ONE_BROKER: Part = {
  since: "7c65f33",
  async write(muon, options) {
    await using mesh = await muon.connect({ ...options, broker: failingBroker(muon, options) });
    const outbox = await openOutbox(muon, mesh, options.settings!.sql);
    const metadata = { tenant: "beta" };
    await outbox.add("reminded", order(2), { id: "tomorrow", delay: DAY, metadata });
    await outbox.add("reminded", order(3), { id: "far", delay: LONG });
    await outbox.add("packed", order(4), { id: "now", key: "ada", metadata });
    return {};
  },
  async check(muon, options) {
    const received = new Map<unknown, unknown>();
    const receive = (event: unknown, { eventId, metadata }: Context): void =>
      void received.set(eventId, [event, metadata.get("tenant")]);
    await using service = muon.createService({
      ...options,
      name: "mailer",
      broker: namedBroker(muon, options),
    });
    for (const topic of ["oversized", "reminded", "packed"]) {
      service.subscribe(topic, receive, { everyNode: true });
    }
    await service.start();
    const outbox = await openOutbox(muon, service, options.settings!.sql);
    await until(() => received.size >= 2, { what: "the events in the outbox" });
    assert.equal(await outbox.cancel("reminded", "far"), true);
    assert.deepEqual(received, new Map([["tomorrow", [order(2), "beta"]], ["now", [order(4), "beta"]]]));
  },
};

/** With this address, the processes of other parts leave a withdrawal alone. */
const TIMER_BROKER = "redis://Events.invalid/6";

/** A timer that has not yet deleted the broker's timer with its topic and id. */
export const WITHDRAWAL: Part = {
  since: "8b1e632b",
  async write(muon, options) {
    const cancel = (): Promise<never> =>
      Promise.reject(new muon.MuonError("unavailable", "The broker is down"));
    const broker = { ...failingBroker(muon, options), address: TIMER_BROKER, cancel };
    await using mesh = await muon.connect({ ...options, broker });
    const outbox = await openOutbox(muon, mesh, options.settings!.sql);
    await outbox.add("lapsed", order(5), { id: "trial", delay: LONG });
    return {};
  },
  async check(muon, options) {
    const withdrawn: string[][] = [];
    const cancel = (topic: string, id: string): Promise<boolean> => {
      withdrawn.push([topic, id]);
      return Promise.resolve(false);
    };
    const broker = { ...namedBroker(muon, options), address: TIMER_BROKER, cancel };
    await using service = muon.createService({ ...options, name: "trials", broker });
    await service.start();
    const outbox = await openOutbox(muon, service, options.settings!.sql);
    await until(() => withdrawn.length > 0, { what: "the withdrawal" });
    assert.deepEqual(withdrawn[0], ["lapsed", "trial"]);
    assert.equal(await outbox.cancel("lapsed", "trial"), true);
  },
};

/** With this address, the processes of other parts leave a replaced timer alone. */
const REPLACED_TIMER_BROKER = "redis://Events.invalid/7";

/** A timer of `publish` that has replaced the timer of a write, and so waits in its outbox. */
export const REPLACED_TIMER: Part = {
  since: "next",
  async write(muon, options) {
    const broker = { ...namedBroker(muon, options), address: REPLACED_TIMER_BROKER };
    await using mesh = await muon.connect({ ...options, broker });
    const outbox = await openOutbox(muon, mesh, options.settings!.sql);
    await outbox.add("renewed", order(6), { id: "plan", delay: LONG });
    await mesh.publish("renewed", "new", { id: "plan", delay: LONG, metadata: { tenant: "beta" } });
    return {};
  },
  async check(muon, options) {
    const published: unknown[] = [];
    const publish: Broker["publish"] = (topic, { id, header, body }) => {
      published.push([topic, id, header.tenant, JSON.parse(text(body))]);
      return Promise.resolve({ id, accepted: 1 });
    };
    const broker = { ...namedBroker(muon, options), address: REPLACED_TIMER_BROKER, publish };
    await using service = muon.createService({ ...options, name: "plans", broker });
    await service.start();
    await openOutbox(muon, service, options.settings!.sql);
    await until(async () => {
      for (const { messages } of service.use(muon.outboxes!).keepers) {
        await messages.deliverNow!("renewed", "plan");
      }
      return published.length > 0;
    }, { what: "the timer" });
    assert.deepEqual(published, [["renewed", "plan", "beta", "new"]]);
  },
};

/** The topics of a transaction's events. Their order is not that of the alphabet. */
const TRANSFER: readonly string[] = ["withdrawn", "deposited", "notified"];

/** With this address, the processes of other parts leave a transaction's events alone. */
const TRANSFER_BROKER = "redis://Events.invalid/4";

/** The entries and events of one transaction in a store: three events that wait in their order, and one for later. */
export const TRANSACTION_EVENTS: Part = {
  since: "e686ddfc",
  async write(muon, options) {
    const broker = { ...failingBroker(muon, options), address: TRANSFER_BROKER };
    await using mesh = await muon.connect({ ...options, broker });
    await muon.transaction(mesh, async (tx) => {
      const ledger = tx.use(muon.kv("ledger", z.number()));
      for (const [at, topic] of TRANSFER.entries()) {
        await ledger.set(topic, at, {
          publish: muon.event(muon.topic(topic, z.number()), at, { key: "ada" }),
        });
      }
      const publish = muon.event(muon.topic("audited", z.number()), 3, { id: "far", delay: LONG });
      await ledger.set("audited", 3, { publish });
    });
    return {};
  },
  async check(muon, options) {
    const published: [number, string][] = [];
    const working = namedBroker(muon, options);
    const publish: Broker["publish"] = (topic, message, how) => {
      published.push([Number(new TextDecoder().decode(message.body)), topic]);
      return working.publish(topic, message, how);
    };
    const broker = { ...working, address: TRANSFER_BROKER, publish };
    await using service = muon.createService({ ...options, name: "bank", broker });
    await service.start();
    const ledger = service.use(muon.kv("ledger", z.number()));
    for (const [at, key] of [...TRANSFER, "audited"].entries()) assert.equal(await ledger.get(key), at);
    await until(() => published.length >= TRANSFER.length, { what: "the events of the transaction" });
    assert.equal(await ledger.cancelEvent("audited", "far"), true);
    assert.deepEqual(published, [...TRANSFER.entries()]);
  },
};

/**
 * Returns the options of a process with the external topic `invoices`. In a sandbox, the process's own broker carries that
 * topic. With another address, the processes of other parts leave its events alone.
 */
function withExternalTopic(options: MeshOptions, broker: Broker): MeshOptions {
  return {
    ...options,
    broker: { ...broker, address: "redis://Events.invalid/5" },
    externalTopics: { invoices: "kafka://company.invalid" },
    sandbox: (system) => system,
  };
}

/** Events of format 2: one for an external topic, bytes with headers, and a tombstone. */
export const RECORDS: Part = {
  since: "fca51196",
  async write(muon, options) {
    await using mesh = await muon.connect(withExternalTopic(options, failingBroker(muon, options)));
    const outbox = await openOutbox(muon, mesh, options.settings!.sql);
    const headers = { "Content-Type": "text/xml", Team: "Größe" };
    await outbox.add("invoices", order(1), { id: "external" });
    await outbox.addAny("scans", utf8("<a/>"), { id: "raw", raw: true, headers });
    await outbox.addAny("scans", null, { id: "tombstone", key: "ada", tombstone: true });
    return {};
  },
  async check(muon, options) {
    const published: Record<string, unknown> = {};
    const working = namedBroker(muon, options);
    const publish: Broker["publish"] = (topic, message, how) => {
      const own = Object.entries(message.header).filter(([name]) =>
        !/^(traceparent|Micro-(Id|Topic|Time))$/.test(name)
      );
      published[message.id] = [topic, message.key, text(message.body), Object.fromEntries(own)];
      return working.publish(topic, message, how);
    };
    await using service = muon.createService({
      ...withExternalTopic(options, { ...working, publish }),
      name: "billing",
    });
    await service.start();
    await openOutbox(muon, service, options.settings!.sql);
    await until(() => Object.keys(published).length >= 3, { what: "the events of format 2" });
    assert.deepEqual(published, {
      external: ["invoices", undefined, JSON.stringify(order(1)), { "Content-Type": "application/json" }],
      raw: ["scans", undefined, "<a/>", { "Content-Type": "text/xml", Team: "Größe" }],
      tombstone: ["scans", "ada", "", { "Micro-Tombstone": "true" }],
    });
  },
};

/** Events in the lanes of two services. Those with the key `ada` were written to both lanes by turns. */
export const LANES: Part = {
  since: "793fbd99",
  async write(muon, options) {
    await using billing = await startInLane(muon, options, { name: "billing" });
    await using accounts = await startInLane(muon, options, { name: "accounts" });
    await accounts.add("cleo", 1);
    await billing.add("ada", 2);
    await accounts.add("ada", 3);
    await billing.add("ada", 4);
    await billing.add("bob", 5);
    return {};
  },
  async check(muon, options) {
    const published: number[] = [];
    await using _billing = await startInLane(muon, options, { name: "billing", published });
    await until(() => published.length >= 2, { what: "the events of billing" });
    // The service knows its lane: it passes the older event 1 of the other lane, and 4 waits for 3.
    assert.deepEqual(published.slice(0, 2), [2, 5]);
    await using _accounts = await startInLane(muon, options, { name: "accounts", published });
    await until(() => published.length >= 5, { what: "the events of both lanes" });
    assert.deepEqual(published, [2, 5, 1, 3, 4]);
  },
};

/** Starts a service with a lane of its own. Its broker adds each event to `published`, and is down without that list. */
async function startInLane(
  muon: Release,
  options: MeshOptions,
  { name, published }: { readonly name: string; readonly published?: number[] },
): Promise<{ add(key: string, event: number): Promise<unknown> } & AsyncDisposable> {
  const working = namedBroker(muon, options);
  const record: Broker["publish"] = (topic, message, how) => {
    published!.push(Number(new TextDecoder().decode(message.body)));
    return working.publish(topic, message, how);
  };
  // With another address, the processes of other parts leave these events alone.
  const broker: Broker = {
    ...working,
    address: "redis://Events.invalid/3",
    publish: published === undefined ? failingBroker(muon, options).publish : record,
  };
  const database = await databaseAt(muon, options.settings!.sql!, { lane: "service" });
  const service = muon.createService({ ...options, name, broker, uses: [database.outbox] });
  await service.start();
  const transact = database.open(service);
  return {
    add: (key, event) =>
      transact((events, sql) => events.publish(sql, muon.topic("booked", z.number()), event, { key })),
    [Symbol.asyncDispose]: () => service[Symbol.asyncDispose](),
  };
}

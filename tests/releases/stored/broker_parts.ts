/**
 * What brokers keep. Redis and PostgreSQL delete old events by their own clock, but only once a process has run for a
 * minute. So a fixture stays whole for its check, however old it is.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { Context, Mesh } from "../../../mod.ts";
import type { DeadLetter } from "../../../runtime/broker/broker.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { LONG, order, type Part } from "./part.ts";

/** Time after which a retry or an event for later is due, in ms. Its writer ends before, and its reader waits for it. */
const SOON = 3_000;

async function lettersOf(mesh: Pick<Mesh, "deadLetters">, topic: string): Promise<DeadLetter[]> {
  return (await Array.fromAsync(mesh.deadLetters)).filter((letter) => letter.topic === topic);
}

/** Events that wait for a queue, a position among them, and a dead letter. The broker must be able to replay. */
export const HISTORY: Part = {
  since: "d510b07",
  async write(muon, options) {
    await using service = muon.createService({ ...options, name: "mailer" })
      .subscribe("placed", () => {}, { queue: "mails" })
      .subscribe("failed", () => ({ deadLetter: "no address" }), { queue: "mails" });
    await service.start();
    await service.publish("failed", "letter");
    await until(() => service.deadLetters.total > 0, { what: "the dead letter" });
    await service.stop();
    await using mesh = await muon.connect(options);
    // Kafka keeps the order of one key only.
    const key = String(options.broker).startsWith("kafka") ? { key: "ada" } : {};
    for (const cents of [1, 2]) {
      await mesh.publish("placed", order(cents), { metadata: { tenant: "beta" }, ...key });
    }
    const [first] = await Array.fromAsync(mesh.read("placed"));
    return { position: first!.position };
  },
  async check(muon, options, { position = "" }) {
    const waited = new Set<unknown>();
    await using service = muon.createService({ ...options, name: "mailer" })
      .subscribe("placed", (event, { metadata }) => void waited.add([event, metadata.get("tenant")]), {
        queue: "mails",
      });
    await service.start();
    const later = await Array.fromAsync(service.read("placed", { from: { after: position } }));
    assert.deepEqual(later.map(({ event }) => event), [order(2)]);
    await until(() => waited.size >= 2, { what: "the waiting events" });
    assert.deepEqual(waited, new Set([[order(1), "beta"], [order(2), "beta"]]));
    const letters = await lettersOf(service, "failed");
    assert.deepEqual(
      letters.map(({ reason, message }) => [reason, new TextDecoder().decode(message.body)]),
      [["no address", '"letter"']],
    );
  },
};

/** A queue that has handled one event, and has not begun the next. */
const queuePart = (
  queueOptions: { readonly durable?: boolean },
  ordered: { readonly key?: string },
): Part => ({
  since: "7c65f33",
  async write(muon, options) {
    let handled = false;
    await using service = muon.createService({ ...options, name: "stock" })
      .subscribe("order.Shipped", () => void (handled = true), { queue: "stock", ...queueOptions });
    await service.start();
    await service.publish("order.Shipped", order(1), ordered);
    await until(() => handled, { what: "the first event" });
    await service.stop();
    await using mesh = await muon.connect(options);
    await mesh.publish("order.Shipped", order(2), { ...ordered, id: "second", metadata: { tenant: "beta" } });
    return {};
  },
  async check(muon, options) {
    const received: unknown[] = [];
    const receive = (event: unknown, { eventId, metadata }: Context): void =>
      void received.push([event, eventId, metadata.get("tenant")]);
    await using service = muon.createService({ ...options, name: "stock" })
      .subscribe("order.Shipped", receive, { queue: "stock", ...queueOptions });
    await service.start();
    await until(() => received.length > 0, { what: "the waiting event" });
    await service.stop();
    assert.deepEqual(received, [[order(2), "second", "beta"]]);
  },
});
export const QUEUE: Part = queuePart({}, { key: "ada" });
/** A broker that keeps no order refuses a key. */
export const UNORDERED_QUEUE: Part = queuePart({}, {});
/** A queue on NSQ must say that it is not durable, and its events have no key. */
const ON_NSQ = { durable: false };
export const NSQ_QUEUE: Part = queuePart(ON_NSQ, {});

/** An event that waits for its retry. Its attempts show in the dead letter that it becomes. */
export const RETRY: Part = {
  since: "7c65f33",
  async write(muon, options) {
    let attempts = 0;
    const fail = (): unknown => {
      attempts++;
      return { retry: SOON };
    };
    await using service = muon.createService({ ...options, name: "bank" })
      .subscribe("charged", fail, { queue: "bank" });
    await service.start();
    await service.publish("charged", order(3));
    await until(() => attempts > 0, { what: "the first attempt" });
    await service.stop();
    return { attempts: String(attempts) };
  },
  async check(muon, options, kept) {
    const received: unknown[] = [];
    const giveUp = (event: unknown): unknown => {
      received.push(event);
      return { deadLetter: "given up" };
    };
    await using service = muon.createService({ ...options, name: "bank" })
      .subscribe("charged", giveUp, { queue: "bank" });
    await service.start();
    await until(async () => received.length > 0 && (await lettersOf(service, "charged")).length > 0, {
      what: "the retry",
    });
    assert.deepEqual(received, [order(3)]);
    const letters = await lettersOf(service, "charged");
    assert.deepEqual(letters.map(({ attempts }) => attempts), [Number(kept.attempts) + 1]);
  },
};

/** An event that waits for its retry, and holds back the next of its key. The broker must keep the order of a key. */
export const BLOCKED_KEY: Part = {
  since: "7c65f33",
  async write(muon, options) {
    let tried = false;
    const fail = (): unknown => {
      tried = true;
      return { retry: SOON };
    };
    await using service = muon.createService({ ...options, name: "ledger" })
      .subscribe("booked", fail, { queue: "ledger" });
    await service.start();
    for (const step of [1, 2]) await service.publish("booked", step, { key: "ada" });
    await until(() => tried, { what: "the first attempt" });
    return {};
  },
  async check(muon, options) {
    const steps: unknown[] = [];
    await using service = muon.createService({ ...options, name: "ledger" })
      .subscribe("booked", (step) => void steps.push(step), { queue: "ledger" });
    await service.start();
    await service.publish("booked", 3, { key: "ada" });
    await until(() => steps.length >= 3, { what: "the events of the key" });
    assert.deepEqual(steps, [1, 2, 3]);
  },
};

/** A dead letter that is listed, and delivered again. */
export const DEAD_LETTER: Part = {
  since: "7c65f33",
  async write(muon, options) {
    await using service = muon.createService({ ...options, name: "printer" })
      .subscribe("billed", () => ({ deadLetter: "no paper" }), { queue: "printer" });
    await service.start();
    await service.publish("billed", order(4), { id: "bill", metadata: { tenant: "beta" } });
    await until(async () => (await lettersOf(service, "billed")).length > 0, { what: "the dead letter" });
    return { letterTime: String((await lettersOf(service, "billed"))[0]!.time) };
  },
  async check(muon, options, { letterTime }) {
    const received: unknown[] = [];
    const receive = (event: unknown, { metadata }: Context): void =>
      void received.push([event, metadata.get("tenant")]);
    await using service = muon.createService({ ...options, name: "printer" })
      .subscribe("billed", receive, { queue: "printer" });
    await service.start();
    const letters = await lettersOf(service, "billed");
    assert.deepEqual(
      letters.map((
        { message, queue, reason, attempts, time },
      ) => [message.id, queue, reason, attempts, time]),
      [["bill", "printer", "no paper", 1, Number(letterTime)]],
    );
    await service.deadLetters.redrive(letters[0]!);
    await until(() => received.length > 0, { what: "the letter that was delivered again" });
    assert.deepEqual(received, [[order(4), "beta"]]);
  },
};

/** A retry and a dead letter in NSQ, which cannot list letters: a subscriber of `muon.dead` reads them. */
export const NSQ_LETTERS: Part = {
  since: "7c65f33",
  async write(muon, options) {
    await using service = muon.createService({ ...options, name: "printer" });
    let refused = false;
    const refuse = (): unknown => {
      refused = true;
      return { deadLetter: "no paper" };
    };
    await service.subscribe("billed", refuse, { queue: "printer", ...ON_NSQ }).start();
    await service.publish("billed", order(4));
    await until(() => refused, { what: "the dead letter" });
    return await RETRY.write(muon, options);
  },
  async check(muon, options, kept) {
    const letters = new Set<unknown>();
    const read = (event: unknown, { metadata }: Context): void => {
      const { queue, reason, attempts } = JSON.parse(metadata.get("muon-letter")!);
      letters.add([event, queue, reason, attempts]);
    };
    await using service = muon.createService({ ...options, name: "bank" })
      .subscribe("charged", () => ({ deadLetter: "given up" }), { queue: "bank", ...ON_NSQ })
      .subscribe("muon.dead", read, { queue: "operator", ...ON_NSQ });
    await service.start();
    await until(() => letters.size >= 2, { what: "two dead letters" });
    assert.deepEqual(
      letters,
      new Set([[order(4), "printer", "no paper", 1], [
        order(3),
        "bank",
        "given up",
        Number(kept.attempts) + 1,
      ]]),
    );
  },
};

/**
 * Events for later: one is due for the reader, and one is not. It must be the last part, as any subscriber moves an event
 * that is due into its topic.
 */
export const FOR_LATER: Part = {
  since: "7c65f33",
  async write(muon, options) {
    await using service = muon.createService({ ...options, name: "reminder" })
      .subscribe("due", () => {}, { queue: "reminder" });
    await service.start();
    await service.stop();
    await using mesh = await muon.connect(options);
    await mesh.publish("due", order(5), { id: "far", delay: LONG });
    await mesh.publish("due", order(6), { id: "soon", delay: SOON, metadata: { tenant: "beta" } });
    return {};
  },
  async check(muon, options) {
    const received: unknown[] = [];
    const receive = (event: unknown, { eventId, metadata }: Context): void =>
      void received.push([event, eventId, metadata.get("tenant")]);
    await using service = muon.createService({ ...options, name: "reminder" })
      .subscribe("due", receive, { queue: "reminder" });
    await service.start();
    await until(() => received.length > 0, { what: "the event for later" });
    assert.equal(await service.cancelEvent("due", "far"), true);
    assert.deepEqual(received, [[order(6), "soon", "beta"]]);
  },
};

/** A queue whose owner is stopped. */
export const OWNED_QUEUE: Part = {
  since: "8b1e632b",
  async write(muon, options) {
    await using service = muon.createService({ ...options, name: "owner" })
      .subscribe("owned", () => {}, { queue: "owned" });
    await service.start();
    return {};
  },
  async check(muon, options) {
    await using service = muon.createService({ ...options, name: "newcomer" })
      .subscribe("owned", () => {}, { queue: "owned" });
    await assert.rejects(service.start(), /belongs to the service "owner"/);
  },
};

/** A postponed event, and a dead letter that is delivered again. Neither has used an attempt. */
export const UNATTEMPTED: Part = {
  since: "8b1e632b",
  async write(muon, options) {
    await using service = muon.createService({ ...options, name: "limited" }).subscribe(
      "limited",
      (event) => event === "letter" ? { deadLetter: "no address" } : { retry: SOON, counted: false },
      { queue: "limited" },
    );
    await service.start();
    const queue = service.queue("limited", "limited");
    for (const event of ["letter", "postponed"]) await service.publish("limited", event);
    await until(async () => (await queue.waiting()).events.map(({ state }) => state).join() === "delayed", {
      what: "the postponed event",
    });
    await service.stop();
    await using mesh = await muon.connect(options);
    await mesh.deadLetters.redrive((await lettersOf(mesh, "limited"))[0]!);
    return {};
  },
  async check(muon, options) {
    const received: string[] = [];
    await using service = muon.createService({ ...options, name: "limited" }).subscribe(
      "limited",
      (event, ctx: Context) => void received.push(`${event} ${ctx.eventAttempt}`),
      { queue: "limited" },
    );
    await service.start();
    await until(() => received.length === 2, { what: "both events" });
    assert.deepEqual(received.toSorted(), ["letter 1", "postponed 1"]);
  },
};

/** The time of a topic's first queue, by which a queue that is deployed with it gets the same events. */
export const FIRST_QUEUE_TIME: Part = {
  since: "8b1e632b",
  async write(muon, options) {
    await using service = muon.createService({ ...options, name: "early" })
      .subscribe("launched", () => {}, { queue: "early" });
    await service.start();
    await service.publish("launched", order(7));
    return { firstQueueTime: String(Date.now()) };
  },
  async check(muon, options, { firstQueueTime }) {
    // The time counts for only ten minutes, so this process's clock goes on where the writer has ended.
    const shift = Number(firstQueueTime) - Date.now();
    const system = {
      ...options.system!,
      clock: { ...options.system!.clock, wall: () => Date.now() + shift },
    };
    const received: unknown[] = [];
    await using service = muon.createService({ ...options, system, name: "late" })
      .subscribe("launched", (event) => void received.push(event), { queue: "late" });
    await service.start();
    await until(() => received.length > 0, { what: "the event from before the second queue" });
    assert.deepEqual(received, [order(7)]);
  },
};

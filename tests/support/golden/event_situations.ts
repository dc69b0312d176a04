/**
 * The situations of golden files in which events wait.
 *
 * @module
 */

import type { PublishOptions } from "../../../runtime/base/model/call.ts";
import { z } from "zod";
import { MuonError, topic } from "../../../mod.ts";
import { event, kv } from "../../../os/mod.ts";
import { createMemoryBroker } from "../../../runtime/broker/memory/memory.ts";
import { outboxes } from "../../../runtime/events/outboxes.ts";
import type { Backlog } from "../../../os/outbox/outbox_store.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import type { Run } from "./run.ts";

/** Each prepares a run, which has a shop of its own. */
export const EVENT_SITUATIONS: Readonly<Record<string, (run: Run) => unknown>> = {
  "a dead letter waits": (run) => leaveDeadLetters(run, 1),
  "21 dead letters wait": (run) => leaveDeadLetters(run, 21),
  "two dead letters share an id": (run) => leaveDeadLetters(run, 2, { id: "reminder", delay: 0 }),
  "letters of two topics share an id"(run) {
    const letters = ["order.placed", "order.paid"].flatMap((topic) =>
      ["mail", "ledger"].map((queue) => {
        const message = { id: "0-25", header: {}, body: new Uint8Array(0) };
        return { topic, queue, message, attempts: 1, reason: "a bug", time: 0 };
      })
    );
    useStoringBroker(run, { deadLetters: Object.assign(letters, { remove: () => true }) });
  },
  "events are stored"(run) {
    const time = run.shop.clock.wall();
    const times: Record<string, number[]> = { "order.placed": [-7_200_000, -2_000], "order.paid": [-60_000] };
    const { can } = createMemoryBroker({ system: run.options.system });
    useStoringBroker(run, {
      can: { ...can, replay: true },
      async *read(topic: string) {
        for (const [at, ago] of (times[topic] ?? []).entries()) {
          const header = { "content-type": "application/json" };
          const message = { id: `e${at}`, header, body: new TextEncoder().encode(`{"order":${at}}`) };
          yield { position: `${at}`, time: time + ago, message };
        }
      },
    });
  },
  "a subscriber is gone"(run) {
    const letters = [undefined, "mail"].map((queue, n) => ({
      topic: "order.placed",
      queue,
      message: { id: `e${n}` },
    }));
    const gone = new MuonError("failed_precondition", "the subscription that gave it up is closed");
    useStoringBroker(run, {
      deadLetters: Object.assign(letters, {
        redrive: ({ queue }: { queue?: string }) =>
          queue === undefined ? Promise.reject(gone) : Promise.resolve(),
      }),
    });
  },
  async "a subscription is deaf"({ shop }) {
    const broker = createMemoryBroker({ system: shop.options({ seed: 61 }).system });
    const subscribe = broker.subscribe.bind(broker);
    const problem = new Error("connection refused");
    broker.subscribe = async (...what) =>
      Object.defineProperty(await subscribe(...what), "problem", { value: problem });
    await shop.start((service) => service.subscribe("order.placed", () => {}, { everyNode: true }), {
      name: "shop.mailer",
      broker,
    });
  },
  "queues are behind"(run) {
    const now = run.shop.clock.wall();
    useStoringBroker(run, {
      queues: () => [
        { topic: "order.placed", queue: "old-mailer", members: 0, waiting: 777, oldest: now - 7_200_000 },
        { topic: "order.placed", queue: "ledger", members: 2, waiting: 31, oldest: now - 1_200_000 },
        { topic: "order.paid", queue: "ledger", members: 2, waiting: 0, oldest: undefined },
      ],
      scheduled: () => [{ topic: "order.overdue", count: 12, next: now + 300_000 }],
      deleteQueue: () => true,
    });
  },
  "the broker lists no queues": (run) => useStoringBroker(run, { queues: undefined, can: { pause: true } }),
  "a relay is stalled": (run) =>
    startSeller(run, { stalled: "the broker does not take the events of order.placed: connection refused" }),
  "events are stranded": (run) =>
    startSeller(run, { stranded: [{ table: "tenant1.muon_outbox", events: 3 }] }),
  "events are misdirected": (run) =>
    startSeller(run, { refused: 3, misdirected: [{ broker: "sqlite:/srv/events.db", events: 2 }] }),
  "a queue has an owner": (run) =>
    useStoringBroker(run, {
      queues:
        () => [{ topic: "order.placed", queue: "old-mailer", members: 0, waiting: 3, oldest: undefined }],
      owners: { get: () => "mailer", release() {} },
    }),
  async "an outbox is stuck"({ shop }) {
    const orders = kv("orders", z.number());
    const placed = topic("order.placed", z.string());
    const settings = { kv: "memory:" };
    const options = shop.options({ seed: 60 });
    const broker = Object.assign(createMemoryBroker({ system: options.system }), {
      name: "redis",
      publish: () => Promise.reject(new MuonError("unavailable", "connection refused")),
    });
    const old = await shop.connect({ ...options, broker, settings });
    await old.use(orders).set("1", 1, { publish: event(placed, "1") });
    await old[Symbol.asyncDispose]();
    await shop.clock.advance(120_000);
    const seller = await shop.start((service) => service, { name: "shop.seller", settings });
    await seller.use(orders).set("2", 1, { publish: event(placed, "2", { delay: 60_000 }) });
  },
};

/** Starts a service whose outbox reports some trouble. */
async function startSeller({ shop }: Run, { stalled, ...state }: { stalled?: string } & Partial<Backlog>) {
  const seller = await shop.start((service) => service, { name: "shop.seller" });
  const backlog = () => Promise.resolve({ lanes: [], refused: 0, ...state });
  seller.use(outboxes).add({ name: "sql", stalled: () => stalled, backlog } as never);
}

function useStoringBroker(run: Run, members: object): void {
  const broker = createMemoryBroker({ system: run.options.system });
  run.options = {
    ...run.options,
    broker: Object.assign(broker, { can: { ...broker.can, durable: true } }, members),
  };
}

async function leaveDeadLetters({ shop }: Run, count: number, options?: PublishOptions): Promise<void> {
  const mailer = await shop.start(
    (service) =>
      service.subscribe("order.placed", () => ({ deadLetter: "the mail server is down" }), {
        queue: "mail",
        durable: false,
      }),
    { name: "shop.mailer" },
  );
  for (let i = 0; i < count; i++) await mailer.publish("order.placed", { id: "o1" }, options);
  await until(() => mailer.deadLetters.size === count);
}

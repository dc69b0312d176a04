/** What a process sees of servers that it shares with other teams, and with its own broker. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { QueueOperator } from "../queue_operator.ts";
import { routeTopics } from "./routed_broker.ts";

const state = (topic, queue, members = 0) => ({ topic, queue, members, waiting: 1 });

/** Returns a broker that has some queues and dead letters. */
function server(name, address, { queues = [], letters = [] }) {
  return {
    name,
    address,
    can: { durable: true },
    queues: () => Promise.resolve(queues),
    deadLetters: letters.map(([topic, queue]) => ({ topic, queue })),
  };
}

function route(own, external) {
  const connect = () => Promise.resolve({ part: external });
  return routeTopics(own, { urls: { "order.*": "amqp://mq/?exchange=sales" }, connect });
}

test("on the server of the external topics, only the own broker's other queues count as left", async () => {
  const current = [state("order.paid", "billing", 1), state("order.sent", "stopped")];
  const old = [state("order.paid", "billing"), state("order.paid", "gone"), state("order.lost", "stopped")];
  const queues = [...current, ...old, state("mail", "mailer")];
  const leftAt = async (address) => {
    const broker = route(
      server("rabbitmq", address, { queues }),
      server("rabbitmq", "mq:5672", { queues: current }),
    );
    return (await broker.externalRoutes.findLeftEvents()).queues;
  };
  assert.deepEqual(await leftAt("mq:5672/?exchange=muon"), old);
  assert.deepEqual(await leftAt("mq:5672/shop?exchange=muon"), [...current, ...old]);
  assert.deepEqual(await leftAt("mq:56720/?exchange=muon"), [...current, ...old]);
});

test("a queue that a driver marks as the own broker's counts only as left, and only on that broker's server", async () => {
  const [old, current] = [{ ...state("order.paid", "billing"), waiting: 3 }, state("order.paid", "billing")];
  const listedAt = async (address, queues) => {
    const broker = route(
      server("rabbitmq", address, { queues }),
      server("rabbitmq", "mq:5672", { queues: [{ ...old, hasDefaultName: true }, current] }),
    );
    return [await broker.queues(), (await broker.externalRoutes.findLeftEvents()).queues];
  };
  assert.deepEqual(await listedAt("mq:5672", [old, current]), [[current], [old]]);
  assert.deepEqual(await listedAt("other:5672", []), [[old, current], []]);
});

test("the dead letters are those of the listed topics and of their queues, each once", async () => {
  const ours = [["order.paid", "billing"], ["stray", "billing"]];
  const theirs = [["stock.low", "buyer"], ["stray", "buyer"]];
  const queues = [state("order.paid", "billing"), state("order.sent", "audit"), state("stock.low", "buyer")];
  const company = server("rabbitmq", "mq:5672", { queues, letters: [...ours, ...theirs] });
  const lettersWith = (own) =>
    Array.fromAsync(route(own, company).deadLetters, ({ topic, queue }) => [topic, queue]);
  const local = [["mail", "mailer"], ["order.paid", "before"]];
  assert.deepEqual(await lettersWith(server("sqlite", "events.db", { letters: local })), [...local, ...ours]);
  assert.deepEqual(await lettersWith(company), [["stray", "billing"], ...theirs, ["order.paid", "billing"]]);
});

test("a purge reaches the own broker, and never the broker of an external topic", async () => {
  const purged = [];
  const purging = (name, address) => ({
    ...server(name, address, {}),
    can: { durable: true, purge: true },
    controlQueue: (topic) =>
      Promise.resolve({ purge: () => Promise.resolve(purged.push(`${name} ${topic}`)) }),
  });
  const broker = route(purging("sqlite", "events.db"), purging("rabbitmq", "mq:5672"));
  await assert.rejects(new QueueOperator(broker, { topic: "order.paid", name: "billing" }).purge(), {
    status: "failed_precondition",
    message: /purges no queue of the external topic/,
  });
  await new QueueOperator(broker, { topic: "mail", name: "mailer" }).purge();
  assert.deepEqual(purged, ["sqlite mail"]);
});

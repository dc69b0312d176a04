/** The package @platformatic/kafka alone: an idempotent producer that sends what a turn has collected, and a consumer group. */
import { setImmediate as endOfTurn } from "node:timers/promises";
import { Admin, Consumer, Producer, stringDeserializers, stringSerializers } from "@platformatic/kafka";
import { EVENT, handle, publishAndHandle, TOPIC } from "../events/events.ts";
import { settings } from "../load.ts";

const PARTITIONS = 12;
const client = { clientId: "bench", bootstrapBrokers: [settings().address], retries: 100, retryDelay: 100 };
await new Admin(client).createTopics({ topics: [TOPIC], partitions: PARTITIONS, replicas: 1 });
const producer = new Producer({ ...client, serializers: stringSerializers, idempotent: true, acks: -1 });
const consumer = new Consumer({ ...client, groupId: "bench", deserializers: stringDeserializers });

// It commits after each fetch.
const stream = await consumer.consume({
  topics: [TOPIC],
  mode: "earliest",
  autocommit: true,
  maxWaitTime: 500,
});
stream.on("data", ({ value }) => handle(JSON.parse(value)));

let messages: { topic: string; partition: number; value: string }[] = [];
let sent: Promise<unknown> = Promise.resolve();
let turn = 0;

function publish(): Promise<unknown> {
  if (messages.push({ topic: TOPIC, partition: turn++ % PARTITIONS, value: JSON.stringify(EVENT) }) > 1) {
    return sent;
  }
  return sent = sent.then(() => endOfTurn()).then(() => {
    const batch = messages;
    messages = [];
    return producer.send({ messages: batch });
  });
}

await publishAndHandle(publish);

/** The package @google-cloud/pubsub alone: its low-level clients publish what a turn has collected, pull and acknowledge. */
import { Buffer } from "node:buffer";
import { setImmediate as endOfTurn } from "node:timers/promises";
import { EVENT, handle, publishAndHandle, TOPIC } from "../events/events.ts";
import { keepToEmulator } from "./emulator.ts";

keepToEmulator("googlepubsub");
const { PubSub, v1 } = await import("@google-cloud/pubsub");
const config = { ...await new PubSub().getClientConfig(), fallback: false } as never;
const [publisher, subscriber] = [new v1.PublisherClient(config), new v1.SubscriberClient(config)];
const [topic, subscription] = [`projects/test/topics/${TOPIC}`, "projects/test/subscriptions/bench"];

async function consume(): Promise<never> {
  for (;;) {
    const [{ receivedMessages }] = await subscriber.pull({ subscription, maxMessages: 64 });
    for (const { message } of receivedMessages!) handle(JSON.parse(String(message!.data)));
    await subscriber.acknowledge({ subscription, ackIds: receivedMessages!.map(({ ackId }) => ackId!) });
  }
}

const messages: { data: Buffer }[] = [];
let sent: Promise<unknown>;

function publish(): Promise<unknown> {
  if (messages.push({ data: Buffer.from(JSON.stringify(EVENT)) }) > 1) return sent;
  return sent = endOfTurn().then(() => publisher.publish({ topic, messages: messages.splice(0) }));
}

await publisher.createTopic({ name: topic });
await subscriber.createSubscription({
  name: subscription,
  topic,
  ackDeadlineSeconds: 10,
  enableMessageOrdering: true,
});
void consume();
await publishAndHandle(publish);

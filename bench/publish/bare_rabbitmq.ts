/** The package amqplib alone: a topic exchange, a quorum queue, confirmations and acknowledgements. */
import { Buffer } from "node:buffer";
import { connect } from "amqplib";
import { EVENT, handle, publishAndHandle, TOPIC } from "../events/events.ts";
import { settings } from "../load.ts";

const open = () => connect(`amqp://${settings().address}`, { noDelay: true });
const writer = await (await open()).createConfirmChannel();
const reader = await (await open()).createChannel();

await reader.assertExchange("events", "topic");
await reader.assertQueue("bench", { arguments: { "x-queue-type": "quorum" } });
await reader.bindQueue("bench", "events", TOPIC);
await reader.prefetch(64);
await reader.consume("bench", (message) => {
  handle(JSON.parse(message!.content.toString()));
  reader.ack(message!);
});
await publishAndHandle(() =>
  new Promise((resolve, reject) => {
    const body = Buffer.from(JSON.stringify(EVENT));
    const options = { persistent: true, mandatory: true };
    writer.publish("events", TOPIC, body, options, (error) => error ? reject(error) : resolve(undefined));
  })
);

/** The package nsqjs alone: a topic and a channel. */
import nsqjs from "nsqjs";
import { EVENT, handle, publishAndHandle, TOPIC } from "../events/events.ts";
import { settings } from "../load.ts";

const { address } = settings();
const [host, port] = address.split(":");
const writer = new nsqjs.Writer(host!, Number(port));
const reader = new nsqjs.Reader(TOPIC, "bench", {
  nsqdTCPAddresses: [address],
  maxInFlight: 64,
  outputBufferTimeout: 25,
});

reader.on("message", (message) => {
  handle(message.json());
  message.finish();
}).connect();
await new Promise<void>((resolve) => writer.on("ready", resolve).connect());
await publishAndHandle(() =>
  new Promise((resolve, reject) => {
    writer.publish(TOPIC, JSON.stringify(EVENT), (error) => error ? reject(error) : resolve(undefined));
  })
);

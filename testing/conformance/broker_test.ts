/** The suite for brokers, with a driver that has none of the abilities. */
// test: once
import { setImmediate } from "node:timers/promises";
import { createBroker } from "../../plugin.ts";
import { SteppedClock } from "../../tests/support/stepped_time.ts";
import { createVirtualSystem } from "../virtual_platform.ts";
import { testBroker } from "./broker.ts";

/** Returns a driver that passes each message to one member of each queue, and forgets the message. */
function forgetfulDriver() {
  const members = new Set();
  let published = 0;
  return {
    name: "forgetful",
    can: { durable: false, ack: false, replay: false, ordered: false, delay: false, wildcard: false },
    async publish(topic, message) {
      await setImmediate();
      published++;
      const subscribed = [...members].filter((member) => member.topic === topic);
      for (const queue of Map.groupBy(subscribed, (member) => member.queue ?? member).values()) {
        queue[published % queue.length].deliver(topic, structuredClone(message));
      }
      return 1;
    },
    listen(topic, options) {
      const member = { topic, ...options };
      members.add(member);
      return Promise.resolve({ leave: () => Promise.resolve(void members.delete(member)) });
    },
    async [Symbol.asyncDispose]() {},
  };
}

testBroker({
  name: "without abilities",
  bounded: false,
  create({ attempts }) {
    const clock = new SteppedClock();
    const driver = forgetfulDriver();
    const context = {
      system: createVirtualSystem({ clock }),
      retry: { attempts, backoff: 20, maxBackoff: 100 },
    };
    const brokers = Array.from({ length: 3 }, () => createBroker(driver, context));
    const [here, there, other] = brokers;
    let letters = [];
    return {
      here,
      there,
      other,
      counts: false,
      async advance(ms) {
        await clock.advance(ms);
        letters = (await Promise.all(brokers.map(({ deadLetters }) => Array.fromAsync(deadLetters)))).flat();
      },
      deadLetters: () => letters,
      async [Symbol.asyncDispose]() {
        for (const broker of brokers) await broker[Symbol.asyncDispose]();
      },
    };
  },
});

/** The smallest driver that passes the suite: queues with acknowledgements and no history, on what plugin.ts exports. */
import { createBroker } from "../../plugin.ts";
import { testBroker } from "../../testing/conformance/broker.ts";
import { fileClock } from "../../tests/support/sqlite_brokers.ts";
import { seeded } from "../base/system/random.ts";

const can = { durable: true, ack: true, replay: false, ordered: false, delay: true, wildcard: false };

/** A server in memory, and the driver for it. */
function createServer(clock) {
  const queues = new Set();
  const letters = new Map();
  let ids = 0;
  const push = (queue, job) => {
    queue.jobs.push(job);
    queue.waiting.shift()?.();
  };
  const bury = (queue, { message, attempts }, reason) =>
    void letters.set(`${++ids}`, {
      from: queue,
      letter: { topic: queue.topic, queue: queue.name, message, attempts, reason, time: clock.wall() },
    });
  const reserve = (queue, job) => ({
    topic: queue.topic,
    message: job.message,
    attempt: ++job.attempts,
    done() {},
    retry: (delay) => void clock.after(delay, () => push(queue, job)),
    giveUp: (reason) => bury(queue, job, reason),
    release({ begun }) {
      if (!begun) job.attempts--;
      if (!begun || queue.name !== undefined) push(queue, job);
    },
  });
  const driver = {
    name: "small",
    can,
    async publish(topic, message) {
      await new Promise((resolve) => setImmediate(resolve));
      const open = [...queues].filter((queue) => queue.topic === topic && !queue.retired);
      for (const queue of open) push(queue, { message, attempts: 0 });
      return open.length;
    },
    join(topic, { queue: name }) {
      const queue =
        [...queues].find((one) => name !== undefined && one.topic === topic && one.name === name) ??
          { topic, name, jobs: [], waiting: [], retired: false };
      queues.add(queue);
      return Promise.resolve({
        async take(count, signal) {
          if (queue.jobs.length === 0 && !queue.retired) {
            const { promise, resolve } = Promise.withResolvers();
            queue.waiting.push(resolve);
            signal.addEventListener("abort", resolve);
            await promise;
            signal.removeEventListener("abort", resolve);
            queue.waiting = queue.waiting.filter((other) => other !== resolve);
          }
          return signal.aborted ? [] : queue.jobs.splice(0, count).map((job) => reserve(queue, job));
        },
        retire() {
          queue.retired = true;
          return Promise.resolve(queue.waiting.shift()?.());
        },
        leave() {
          if (name !== undefined) return;
          queues.delete(queue);
          for (const job of queue.jobs) bury(queue, job, "the subscription was closed");
        },
      });
    },
    letters: {
      get size() {
        return letters.size;
      },
      async *list() {
        for (const [id, { letter }] of [...letters]) yield { id, letter };
      },
      remove: (id) => Promise.resolve(letters.delete(id)),
      redrive(id, { message }) {
        const from = letters.get(id)?.from;
        if (!queues.has(from)) return Promise.resolve(from === undefined ? "missing" : "closed");
        letters.delete(id);
        push(from, { message, attempts: 0 });
        return Promise.resolve("delivered");
      },
    },
    async [Symbol.asyncDispose]() {},
  };
  return { driver, letters: () => Array.from(letters.values(), ({ letter }) => letter) };
}

testBroker({
  name: "of a small driver",
  bounded: false,
  create({ attempts }) {
    const clock = fileClock();
    const { driver, letters } = createServer(clock);
    const context = { system: { clock, random: seeded(1) }, retry: { attempts, backoff: 100 } };
    const [here, there, other] = [1, 2, 3].map(() => createBroker(driver, context));
    return {
      here,
      there,
      other,
      advance: (ms) => clock.advance(ms),
      deadLetters: letters,
      async [Symbol.asyncDispose]() {
        for (const broker of [here, there, other]) await broker[Symbol.asyncDispose]();
      },
    };
  },
});

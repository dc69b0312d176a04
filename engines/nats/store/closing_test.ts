/** A store that is closed while NATS creates the consumer of a watch or a list. */
// test: programs
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { SILENT, system } from "../../../mod.ts";
import { openStore } from "../../../tests/support/engines.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { connectNats } from "../client/nats.ts";

const { skip, port, address } = await serverOrSkip("nats");

/** Starts a proxy. When a client asks for a consumer, the proxy collects all responses until `release` sends them at once. */
async function startProxy(t) {
  const asked = Promise.withResolvers();
  const proxy = createServer((client) => {
    const server = connect(port, "127.0.0.1");
    let held;
    const release = () => {
      client.write(Buffer.concat(held));
      held = undefined;
    };
    client.on("data", (data) => {
      if (data.includes("CONSUMER.CREATE")) {
        held = [];
        asked.resolve({ release });
      }
      // The server responds to a ping sooner than it creates a consumer. The delay reverses that order.
      if (held !== undefined && data.includes("PING")) setTimeout(() => server.write(data), 200);
      else server.write(data);
    });
    server.on("data", (data) => held === undefined ? client.write(data) : held.push(data));
    for (const socket of [client, server]) socket.on("error", () => {});
    client.on("close", () => server.destroy());
  }).listen(0, "127.0.0.1");
  await once(proxy, "listening");
  t.after(() => void proxy.close());
  return { url: `nats://127.0.0.1:${proxy.address().port}`, asked: asked.promise };
}

/** Returns a set that has the intervals that begin during a test, until they are cleared. */
function trackIntervals(t) {
  const { setInterval, clearInterval } = globalThis;
  const running = new Set();
  globalThis.setInterval = (...args) => {
    const interval = setInterval(...args);
    running.add(interval);
    return interval;
  };
  globalThis.clearInterval = (interval) => {
    running.delete(interval);
    clearInterval(interval);
  };
  t.after(() => {
    Object.assign(globalThis, { setInterval, clearInterval });
    for (const interval of running) clearInterval(interval);
  });
  return running;
}

for (const operation of ["watch", "list"]) {
  test(
    `a ${operation} that is just beginning leaves no timer that keeps the process alive`,
    { skip },
    async (t) => {
      const { url, asked } = await startProxy(t);
      const intervals = trackIntervals(t);
      const store = await openStore(url);
      await store.kv.commit([{ key: "a/1", value: Uint8Array.of(1) }]);
      const reading = Array.fromAsync(store.kv[operation]("a/")).catch(() => {});
      const { release } = await asked;

      const closing = store[Symbol.asyncDispose]();
      await sleep(400);
      release();
      await Promise.all([closing, reading]);
      await sleep(0);

      assert.equal(intervals.size, 0);
    },
  );
}

test("no consumer starts while the connection is being closed", { skip }, async () => {
  const nats = await connectNats({ address, clock: (await system()).clock, log: SILENT });
  const closing = nats[Symbol.asyncDispose]();
  await assert.rejects(nats.startConsumer(() => Promise.resolve()), /the connection is closed/);
  await closing;
});

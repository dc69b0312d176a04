// test: once
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { system as edgeSystem } from "../mod.ts";
import type { DeadLetter } from "../../runtime/broker/broker.ts";
import { createBroker } from "../../runtime/broker/create_broker.ts";
import { SILENT } from "../../runtime/base/log/log.ts";
import { compileQuery } from "../../os/store/internal/query.ts";
import { toBase64, utf8 } from "../../runtime/base/util/bytes.ts";
import { testBuiltInBroker } from "../../tests/support/broker_pins.ts";
import { testDb } from "../../testing/conformance/db.ts";
import { testKv } from "../../testing/conformance/kv.ts";
import { testLock } from "../../testing/conformance/lock.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { OBJECTS, queues, startWorkers } from "../../tests/support/miniflare.ts";
import type { ObjectNamespace, QueueBinding } from "./internal/bindings.ts";
import { QueuesDriver } from "./internal/broker.ts";
import { decodeCbor, durableObjectClient } from "./internal/object_client.ts";
import { Mailbox, type QueueMessage } from "./internal/mailbox.ts";
import { ObjectStore } from "./internal/store.ts";

const system = edgeSystem();
/** The consumer of the running test. */
let consumer: QueuesDriver | undefined;
/** Messages that a driver has left to Cloudflare's retries, which no test should need. */
const left: string[] = [];
/** The bodies of the messages without a delay that were sent and have not arrived yet. */
const inTransit = new Set<string>();

// miniflare delivers one batch at a time, and Cloudflare many. So the bridge does not wait for the handlers.
const sink = createServer(async (request, response) => {
  const batch = decodeCbor<QueueMessage[]>(await buffer(request));
  for (const { body } of batch) inTransit.delete(toBase64(body as Uint8Array));
  void consumer?.receive(batch.map((one) => ({ ...one, ack() {}, retry: () => void left.push(one.id) })));
  response.end();
}).listen(0, "127.0.0.1");
await once(sink, "listening");
const workers = await startWorkers([{
  name: "bridge",
  main: "tests/fixtures/cloudflare/bridge.ts",
  ...OBJECTS,
  ...queues("events"),
  variables: { SINK: `http://127.0.0.1:${(sink.address() as AddressInfo).port}` },
}]);
after(async () => {
  await workers[Symbol.asyncDispose]();
  sink.close().closeAllConnections();
});

const MUON: ObjectNamespace = {
  idFromName: (name) => name,
  get: (name) => ({
    fetch: (url, init) => fetch(`${workers.url}${new URL(url).pathname}?object=${name}`, init),
  }),
};
const MUON_QUEUE: QueueBinding = {
  async send(body, { delaySeconds }) {
    if (!delaySeconds) inTransit.add(toBase64(body));
    const response = await fetch(`${workers.url}/?delay=${delaySeconds}`, {
      method: "POST",
      body: body.slice(),
    });
    assert.equal(await response.text(), "");
  },
};

let count = 0;

function stores() {
  const link = durableObjectClient(MUON, `store-${count++}`);
  const [here, there] = [new ObjectStore(link, system.clock), new ObjectStore(link, system.clock)];
  return {
    here,
    there,
    advance: (ms: number) => sleep(ms),
    async [Symbol.asyncDispose]() {
      for (const store of [here, there]) await store[Symbol.asyncDispose]();
    },
  };
}

for (const suite of [testKv, testDb, testLock]) suite({ name: "cloudflare", create: stores, ttl: 500 });

test("an object with many rows gets an index, which follows later writes", async () => {
  await using harness = stores();
  const { here } = harness;
  const row = (n: number) => ({ key: `orders/${n}`, value: utf8(`{"cents":${n % 100}}`) });
  for (let from = 0; from < 6_000; from += 1_000) {
    await here.commit(Array.from({ length: 1_000 }, (_, n) => row(from + n)));
  }
  await here.index("orders", "cents");
  await here.commit([row(6_007), row(6_107), { key: "orders/7", value: null }]);
  assert.equal(await here.count({ table: "orders", where: [{ field: "cents", in: [7] }] }), 61);
  const query = compileQuery("orders", {
    where: { cents: { from: 0 }, owner: null },
    order: "-at",
    limit: 5,
  });
  const rowsRead = [];
  const find = () => here.find(query, {}, (rows) => rowsRead.push(rows));
  const page = await find();
  await here.index("orders", "owner,at");
  assert.deepEqual(await find(), page);
  assert.ok(rowsRead[0] >= 6_000 && rowsRead[1] < 2_000, `${rowsRead}`);
});

test("the largest entries can be written and listed, and larger ones are refused", async () => {
  await using harness = stores();
  const { here } = harness;
  const value = new Uint8Array(here.can.maxValue);
  for (const letter of "abcde") await here.commit([{ key: letter.repeat(8_000), value }]);
  assert.deepEqual(await Array.fromAsync(here.list(""), ({ key }) => key[0]), [..."abcde"]);
  await assert.rejects(here.commit([{ key: "k".repeat(8_001), value }]), /at most 8000 bytes/);
  await assert.rejects(
    here.commit([{ key: "k", value: new Uint8Array(2_000_000) }]),
    /at most 1990000 bytes/,
  );
});

testBuiltInBroker({
  name: "cloudflare",
  bounded: false,
  create({ attempts }) {
    const environment = { MUON, MUON_QUEUE };
    const options = { environment, mailbox: new Mailbox(), namespace: `n${count++}`, system, log: SILENT };
    const retry = { attempts, backoff: 10, maxBackoff: 10 };
    const [here, there, other] = [1, 2, 3].map(() =>
      createBroker(new QueuesDriver(options), { system, retry })
    );
    const { letters } = consumer = new QueuesDriver(options);
    let dead: DeadLetter[] = [];
    return {
      here: here!,
      there: there!,
      other: other!,
      minute: 1_000,
      tooLarge: 128_000,
      deadLetters: () => dead,
      async advance(ms) {
        await sleep(Math.max(0, ms));
        await until(() => inTransit.size === 0);
        dead = await Array.fromAsync(letters.list(), ({ letter }) => letter);
      },
      async [Symbol.asyncDispose]() {
        for (const broker of [here, there, other]) await broker![Symbol.asyncDispose]();
        assert.deepEqual(left.splice(0), []);
      },
    };
  },
});

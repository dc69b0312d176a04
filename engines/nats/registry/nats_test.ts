// test: slow, on bun
import assert from "node:assert/strict";
import { test } from "node:test";
import { greeter, testRegistry } from "../../../testing/conformance/registry.ts";
import { shape, watching } from "../../../testing/conformance/registry_watching.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { runningClock } from "../../../tests/support/running_clock.ts";
import { LONG } from "../../../tests/support/registries.ts";
import { registryPair } from "../../../tests/support/registry_pair.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { connectNats } from "../client/nats.ts";
import { subjectsOf } from "./messages.ts";
import { createNatsRegistry } from "./nats.ts";

// A query waits only 100 ms for responses.
const clock = runningClock();
const { skip, address } = await serverOrSkip("nats");

testRegistry({
  name: "nats",
  skip,
  ttl: 600,
  async create() {
    // Each has its own clock, and so its own connection.
    const open = async () =>
      createNatsRegistry({
        nats: await connectNats({ address, clock: { ...clock }, log: SILENT }),
        clock,
      });
    const opened = [await open(), await open()];
    return { ...registryPair(() => opened.shift()!), advance: (ms) => sleep(clock, ms) };
  },
});

/** Opens two registries. The queries and polls of `there` wait for the clock `held`. */
async function heldPair() {
  const connect = () => connectNats({ address, clock: { ...clock }, log: SILENT });
  const [writing, reading] = [await connect(), await connect()];
  const held = new VirtualClock();
  const opened = [
    createNatsRegistry({ nats: writing, clock }),
    createNatsRegistry({ nats: reading, clock: held }),
  ];
  return { ...registryPair(() => opened.shift()), writing, reading, held };
}

test("a watch gets the changes that happen during its first query", { skip }, async () => {
  await using pair = await heldPair();
  const { here, there, writing, reading, held } = pair;
  await here.register(greeter("1", "leaves"), LONG);
  const asked = new Promise((callback) =>
    writing.connection.subscribe(subjectsOf(undefined).query, { callback })
  );
  await writing.connection.flush();
  await using watch = watching(held, there, "greeter");
  await asked;
  await writing.connection.flush();

  await here.deregister(greeter("1", "leaves"));
  await here.register(greeter("1", "comes"), LONG);
  await reading.connection.flush();
  await held.advance(1_000);
  await until(() => watch.events.length > 0);
  assert.deepEqual(shape(watch.records), ["1: comes"]);
});

test(
  "the endpoints of a node are gone with it, although its process has another node",
  { skip },
  async () => {
    await using pair = await heldPair();
    const { here, there, held } = pair;
    const stays = greeter("1", "stays");
    const leaves = { ...greeter("1", "leaves"), endpoints: [{ ...stays.endpoints[0], name: "Greeter.Bye" }] };
    for (const record of [stays, leaves]) await here.register(record, LONG);
    await using watch = watching(held, there, "greeter");
    const hasNodes = (count) =>
      until(() => held.advance(5).then(() => watch.records[0]?.nodes.length === count));
    await hasNodes(2);
    await here.deregister(leaves);
    await hasNodes(1);
    assert.deepEqual(watch.records[0].endpoints.map(({ name }) => name), ["Greeter.Hello"]);
  },
);

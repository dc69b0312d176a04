import assert from "node:assert/strict";
import { test } from "node:test";
import { system as machine } from "../../../mod.ts";
import type { BrokerHarness } from "../../../testing/conformance/broker.ts";
import { testBuiltInBroker } from "../../../tests/support/broker_pins.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { sleep } from "../../system/clock.ts";
import { SILENT } from "../../system/log.ts";
import { connectNats } from "../../engine/nats.ts";
import { uniqueIdOf } from "../event_identity.ts";
import { createNatsBroker } from "./nats.ts";

const system = await machine();
const { skip, address } = await serverOrSkip("nats");

testBuiltInBroker({
  name: "nats",
  skip,
  redelivery: false,
  bounded: false,
  async create({ attempts, capacity }): Promise<BrokerHarness> {
    const policy = { attempts, capacity, backoff: 5, maxBackoff: 20 };
    const broker = async () => {
      // Each broker has its own clock, and so its own connection.
      const own = { ...system, clock: { ...system.clock } };
      const nats = await connectNats({ address, clock: own.clock, log: SILENT });
      return createNatsBroker({ nats, system: own, policy });
    };
    const [here, there, other] = [await broker(), await broker(), await broker()];
    return {
      here,
      there,
      other,
      counts: false,
      minute: 100,
      advance: (ms) => sleep(system.clock, ms),
      deadLetters: () => [...there.deadLetters, ...other.deadLetters],
      async [Symbol.asyncDispose]() {
        for (const broker of [here, there, other]) await broker[Symbol.asyncDispose]();
      },
    };
  },
});

test("equal messages of another client are different events", { skip }, async () => {
  const nats = await connectNats({ address, clock: system.clock, log: SILENT });
  await using broker = createNatsBroker({ nats, system });
  const ids: (string | undefined)[] = [];
  await broker.subscribe("plain", ({ topic, message }) => void ids.push(uniqueIdOf(topic, message)));
  nats.connection.publish("plain", "{}");
  nats.connection.publish("plain", "{}");
  while (ids.length < 2) await sleep(system.clock, 5);
  assert.notEqual(ids[0], ids[1]);
});

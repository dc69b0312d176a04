// test: programs
import assert from "node:assert/strict";
import { test } from "node:test";
import { system as machine } from "../../../mod.ts";
import { type BrokerHarness, messageOf } from "../../../testing/conformance/broker.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { testBuiltInBroker } from "../../../tests/support/broker_pins.ts";
import { hostedNats } from "../test_support/hosted.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { connectNats } from "../client/nats.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import { uniqueIdOf } from "../../../runtime/broker/internal/event_identity.ts";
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
      deadLetters: () => [...there.deadLetters.list(), ...other.deadLetters.list()],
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
  await until(() => ids.length >= 2);
  assert.notEqual(ids[0], ids[1]);
});

test(
  "another client's content type counts in any case, and its JSON may begin with Header",
  { skip },
  async () => {
    const nats = await connectNats({ address, clock: system.clock, log: SILENT });
    await using broker = createNatsBroker({ nats, system });
    const got = [];
    await broker.subscribe("plain", ({ message }) => void got.push(message));
    const headers = nats.createHeaders();
    headers.set("content-type", "application/cloudevents+json");
    const bodies = ["{}", '{"Header":{"from":"erp"},"Lines":[1]}', '{"Header":{},"Body":{"total":1}}'];
    for (const body of bodies) nats.connection.publish("plain", body, { headers });
    await until(() => got.length === bodies.length);
    assert.deepEqual(got.map(({ body }) => text(body)), bodies);
    assert.equal(got[0].header["content-type"], "application/cloudevents+json");
    assert.equal(got[0].header["Content-Type"], undefined);
  },
);

test("each event that the user may not publish is an error, and harms no other", { skip }, async () => {
  await using server = await hostedNats({ topics: ["open"] });
  const nats = await connectNats({ address: server.url, clock: system.clock, log: SILENT });
  await using broker = createNatsBroker({ nats, system });
  const refused = (topic) =>
    assert.rejects(broker.publish(topic, messageOf("1")), {
      status: "failed_precondition",
      detail: new RegExp(`"${topic}". Allow that subject`),
    });
  const topics = Array.from({ length: 40 }, (_, n) => `closed${n % 20}`);
  await Promise.all([...topics.map(refused), broker.publish("open", messageOf("2"))]);
});

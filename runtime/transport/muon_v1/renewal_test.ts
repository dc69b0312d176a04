import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { createVirtualSystem } from "../../../testing/virtual_platform.ts";
import { testHead, TestPair } from "../../../tests/support/worlds/muon_v1.ts";
import { isRenewal } from "../../base/model/renewal.ts";
import { createMemoryTransport, MemoryNetwork } from "../memory/memory.ts";
import { RENEWAL_GRACE_PERIOD } from "./renewal.ts";

test("at a renewal, a sent call continues, and a waiting call moves", async () => {
  const pair = new TestPair({ listener: { maxStreams: 1 } });
  await pair.settle();
  const [sent, waiting] = [pair.dialler.call(), pair.dialler.call()];
  pair.listener.session.announceRenewal();
  await pair.settle();
  assert.deepEqual([pair.listener.calls.length, sent.error, isRenewal(waiting.error)], [1, undefined, true]);
});

test("connections are renewed at different ages, and each closes after its last call", async () => {
  const clock = new VirtualClock();
  const transport = createMemoryTransport({
    system: createVirtualSystem({ clock }),
    network: new MemoryNetwork(),
    connectionTimes: { maxConnectionAge: 100_000 },
  });
  const served = [];
  await using listener = await transport.listen((call) => served.push(call));
  const node = { id: "a", address: listener.address, metadata: {} };
  const connections = await Promise.all(Array.from({ length: 20 }, () => transport.dial(node)));
  const closed = new Set();
  for (const connection of connections) connection.closed.then((error) => closed.add(error ?? connection));
  const stream = connections[0].open(testHead({ timeout: 0 }));
  const accepting = () => connections.filter((one) => one.accepting).length;
  await clock.advance(89_999);
  assert.equal(accepting(), 20);
  await clock.advance(10_000);
  assert.ok(accepting() > 0 && accepting() < 20);
  await clock.advance(10_002);
  assert.deepEqual([accepting(), closed.size], [0, 0]);
  await clock.advance(RENEWAL_GRACE_PERIOD);
  assert.deepEqual(closed, new Set(connections.slice(1)));
  served[0].end();
  await clock.advance(1);
  await stream.trailer;
  assert.deepEqual(closed, new Set(connections));
});

/** Keepalive, the maximum age of connections and unanswered calls, in simulated time. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { connect, createService } from "../../../mod.ts";
import { failuresOf, once, shop } from "../../support/worlds/shop.ts";

// Loading gRPC takes real time, which a simulation does not wait for.
await (await connect({ registry: "memory", broker: "memory", transport: "grpc" }))[Symbol.asyncDispose]();

const KEEPALIVE = { keepaliveTime: 4_000, keepaliveTimeout: 2_000 };

/** Starts one node and a caller. `peers` gets the address of each connection that has brought a call. */
async function pair(sim, { transport, client = {}, service = {} }) {
  const peers = new Set();
  const ended = [];
  const interceptors = [(next) => (call) => {
    peers.add(call.context.peer.address);
    call.signal.addEventListener("abort", () => ended.push(sim.elapsed));
    return next(call);
  }];
  const world = await shop(sim, ["a"], {
    client: { transport, policy: { retries: 0 }, ejection: { consecutiveFailures: 1 }, ...client },
    service: { transport, interceptors, ...service },
  });
  return { ...world, peers, ended };
}

/** Opens a quiet stream. The result's `end` resolves with the time of its error. */
async function quietStream(sim, methods) {
  const items = methods.quiet()[Symbol.asyncIterator]();
  await items.next();
  const stream = { open: true, close: () => items.return() };
  stream.end = items.next().catch(() => {}).then(() => (stream.open = false, sim.elapsed));
  return stream;
}

for (const transport of ["ws", "grpc"]) {
  describe(transport, () => {
    for (const side of ["client", "service"]) {
      test(`the keepalive of a ${side} finds a lost peer in its time, and keeps a quiet one`, () =>
        once(async (sim) => {
          const { methods, ended } = await pair(sim, { transport, [side]: KEEPALIVE });
          const stream = await quietStream(sim, methods);
          await sim.sleep(60_000);
          assert.deepEqual([stream.open, ended], [true, []]);
          const cut = sim.elapsed;
          sim.partition("a");
          await sim.sleep(60_000);
          const [readerKnew, handlerKnew] = [await stream.end - cut, ended[0] - cut];
          const [own, other] = side === "client" ? [readerKnew, handlerKnew] : [handlerKnew, readerKnew];
          assert.ok(own >= 2_000 && own <= 6_500, `after ${own} ms`);
          assert.ok(other > 20_000, `the other side knew after ${other} ms`);
        }));
    }

    test("connections are renewed at their maximum age, and a stream stays on its own", () =>
      once(async (sim) => {
        const { methods, load, peers, caller } = await pair(sim, {
          transport,
          service: { maxConnectionAge: 10_000 },
        });
        sim.setNetwork({ latency: [100, 150] });
        const stream = await quietStream(sim, methods);
        assert.deepEqual(failuresOf(await load(45_000)), []);
        assert.ok(peers.size === 4 || peers.size === 5, `${peers.size} connections`);
        await sim.sleep(120_000);
        assert.equal(stream.open, true);
        assert.doesNotMatch(caller.stderr, /left out/);
      }));

    test("a connection on which calls wait is renewed only after them", () =>
      once(async (sim) => {
        const service = { maxConnectionAge: 2_000, limits: { maxStreams: 2 } };
        const { call, peers } = await pair(sim, { transport, service });
        const calls = Array.from({ length: 10 }, () => call("write", { wait: 1_000, timeout: 60_000 }));
        assert.deepEqual([failuresOf(await Promise.all(calls)), peers.size], [[], 1]);
        await sim.sleep(1_500);
        assert.deepEqual([failuresOf([await call("write")]), peers.size], [[], 2]);
      }));

    test("calls that cross the renewal on the network are served", () =>
      once(async (sim) => {
        const { call, peers } = await pair(sim, { transport, service: { maxConnectionAge: 2_000 } });
        await call("write");
        await sim.sleep(1_500);
        const heal = sim.partition("a");
        const crossing = call("write", { timeout: 60_000 });
        await sim.sleep(8_000);
        heal();
        assert.deepEqual([failuresOf([await crossing]), peers.size], [[], 1]);
      }));
  });
}

describe("gRPC calls that time out", () => {
  test("send new calls to a new connection if nothing arrives", () =>
    once(async (sim) => {
      const { call } = await pair(sim, { transport: "grpc", client: { ejection: false } });
      await call("write");
      sim.forgetConnections("a");
      const calls = [];
      for (let made = 0; made < 5; made++) calls.push(await call("write", { timeout: 2_000 }));
      assert.equal(failuresOf(calls).length, 3);
    }));

  test("keep their connection while other calls are answered, or for the first second", () =>
    once(async (sim) => {
      const { call, peers } = await pair(sim, { transport: "grpc", client: { ejection: false } });
      await call("write");
      for (let round = 0; round < 3; round++) {
        const heal = sim.partition("a");
        for (let made = 0; made < 9; made++) await call("write", { timeout: 100 });
        heal();
        await call("write");
      }
      assert.equal(peers.size, 1);
    }));
});

test("a time below a second, or one that is no number, fails the start", async () => {
  await assert.rejects(
    connect({ keepaliveTime: 10 }),
    /keepaliveTime must be from 1000 to \d+ ms: current value is 10/,
  );
  await assert.rejects(connect({ keepaliveTimeout: "5s" }), /keepaliveTimeout must be from 1000/);
  assert.throws(() => createService({ maxConnectionAge: Infinity }), /maxConnectionAge must be from 1000/);
});

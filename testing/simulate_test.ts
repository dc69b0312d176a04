import assert from "node:assert/strict";
import { test } from "node:test";
import type { System } from "../plugin.ts";
import { simulate, type Simulation, SimulationError, VirtualClock, type World } from "../testing.ts";
import { below, seeded } from "../runtime/base/system/random.ts";

const once = (world: World) => simulate(world, { seeds: 1, verify: false });

/** A client with a WebSocket to a server on another machine. */
async function connected(sim: Simulation) {
  const received: number[] = [];
  const closed: string[] = [];
  const events = (name: string) => ({
    message: (data: Uint8Array) => void received.push(data[0]!),
    drain() {},
    close: (code: number) => void closed.push(`${name} ${code}`),
  });
  const server = sim.spawn("server", async ({ platform }) => {
    const host = await platform.serve({ hostname: "0.0.0.0", port: 80 });
    host.mount({
      name: "t",
      subprotocol: "t",
      matches: () => true,
      socket: (it) => it.listen(events("server")),
    });
  }, { machine: "far" });
  await server.result;
  const { platform } = await sim.spawn("client", (system) => system).result;
  const dial = (host = sim.addressOf("far")) => platform.dialWebSocket(`ws://${host}`, { protocol: "t" });
  const socket = await dial();
  socket.listen(events("client"));
  return { server, socket, dial, received, closed };
}

test("a virtual clock fires many timers in order, without the cancelled ones", () => {
  const [clock, random, fired] = [new VirtualClock(), seeded(1), [] as number[]];
  const timers = Array.from({ length: 500 }, (_, id) => {
    const ms = below(random, 50);
    return { id, ms, timer: clock.after(ms, () => fired.push(id)) };
  });
  for (const { id, timer } of timers) if (id % 3 === 0) timer.cancel();
  while (clock.step());
  assert.deepEqual(fired, timers.filter(({ id }) => id % 3).sort((a, b) => a.ms - b.ms).map(({ id }) => id));
});

test("a connection keeps its order under loss, and stalls during a partition", async () => {
  await once(async (sim) => {
    const { socket, received } = await connected(sim);
    sim.setNetwork({ latency: [1, 50], loss: 0.2, duplication: 1 });
    const heal = sim.partition("far");
    const sent = Array.from({ length: 30 }, (_, index) => index);
    for (const byte of sent) socket.send(Uint8Array.of(byte));
    await sim.sleep(2_000);
    assert.deepEqual([received.length, socket.buffered], [0, 30]);
    heal();
    await sim.sleep(60_000);
    assert.deepEqual([received, socket.buffered], [sent, 0]);
  });
});

test("datagrams are lost, duplicated and reordered", async () => {
  await once(async (sim) => {
    const received: number[] = [];
    const bind = ({ platform }: System) =>
      platform.datagrams!.bind({ port: 0, receive: (data) => void received.push(data[0]!) });
    const [a, b] = [await sim.spawn("a", bind).result, await sim.spawn("b", bind).result];
    sim.setNetwork({ loss: 0.3, duplication: 0.3 });
    for (let i = 0; i < 100; i++) await a.send(Uint8Array.of(i), { address: "127.0.0.1", port: b.port });
    await sim.sleep(10);
    const { size } = new Set(received);
    assert.ok(size > 60 && size < 90 && received.length > size);
    assert.notDeepEqual(received, received.toSorted((x, y) => x - y));
  });
});

test("a crash resets connections and closes ports, and a restart opens them again", async () => {
  await once(async (sim) => {
    const { server, dial, closed } = await connected(sim);
    await assert.rejects(dial("127.0.0.1"), /refused/);
    server.crash();
    await sim.sleep(10);
    assert.deepEqual(closed, ["client 1006"]);
    await assert.rejects(dial(), /refused/);
    server.restart();
    await server.result;
    await dial();
    server.signal("SIGTERM");
    assert.equal(server.running, false);
  });
});

test("a blocked process runs its late timers before the I/O that has waited", async () => {
  await once(async (sim) => {
    const seen: string[] = [];
    const process = sim.spawn("a", ({ platform, clock }) => {
      clock.after(50, () => seen.push(`timer at ${sim.elapsed}`));
      return platform.datagrams!.bind({ port: 7, receive: () => void seen.push(`packet at ${sim.elapsed}`) });
    });
    await (await process.result).send(Uint8Array.of(1), { address: "127.0.0.1", port: 7 });
    process.block(100);
    await sim.sleep(200);
    assert.deepEqual(seen, ["timer at 100", "packet at 100"]);
  });
});

test("a crash keeps what SQLite has committed, and loses the open transaction", async () => {
  await once(async (sim) => {
    const process = sim.spawn("a", ({ platform }) => platform.openDatabase!("/shop.db"));
    (await process.result).exec(
      "CREATE TABLE t (n); INSERT INTO t VALUES (1); BEGIN; INSERT INTO t VALUES (2)",
    );
    process.restart();
    const database = await process.result;
    database.exec("INSERT INTO t VALUES (3)");
    assert.deepEqual(database.prepare("SELECT n FROM t").all().map(({ n }) => n), [1, 3]);
  });
});

test("a failure names its seed, its history and the command that repeats it", async () => {
  const world: World = async (sim) => {
    sim.spawn("a", () => assert.ok(sim.seed < 3, "too high")).block(5);
    await sim.sleep(10);
  };
  await assert.rejects(simulate(world, { command: (seed) => `again ${seed}` }), (error) => {
    assert.ok(error instanceof SimulationError && error.seed === 3);
    assert.equal(
      error.message,
      "Seed 3 failed: too high\n      0.0 ms  block a for 5 ms\nRepeat it: again 3",
    );
    return true;
  });
});

test("a world fails if it hangs, runs too long, or cannot be repeated", async () => {
  await assert.rejects(once(() => new Promise(() => {})), /no timer or packet is left/);
  await assert.rejects(once((sim) => sim.sleep(4_000_000)), /did not end within 3600000 ms/);
  await assert.rejects(simulate((sim) => sim.note(`${Math.random()}`)), /Seed 1 cannot be repeated/);
});

test("real work inside outside() takes no virtual time", async () => {
  await once(async (sim) => {
    sim.clock.after(1, () => assert.fail("time has passed"));
    assert.equal(await sim.outside(new Promise((resolve) => setTimeout(resolve, 5, "done"))), "done");
  });
});

test("invalid seeds, names and conditions are errors", async () => {
  await assert.rejects(simulate(() => {}, { seeds: 0 }), RangeError);
  await assert.rejects(once((sim) => sim.partition("x")), /No process or machine is called "x"/);
  await assert.rejects(once((sim) => sim.setNetwork({ loss: 2 })), /loss must be from 0 to 1/);
});

/** A member that is half connected heals, or says so. All times are virtual. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, createService } from "../../../mod.ts";
import { simulate } from "../../../testing.ts";
import { greeter } from "../../../testing/conformance/registry.ts";
import { KEY, OTHER_KEY } from "../../../tests/support/gossip.ts";
import { jsonLogger } from "../../base/log/log.ts";
import { createGossipRegistry } from "./gossip.ts";

const TTL = { ttl: 3_600_000 };
const node = (id) => greeter("1", id, { address: "10.9.9.9:1" });
const ids = async (registry) =>
  (await registry.getService("greeter")).flatMap(({ nodes }) => nodes.map(({ id }) => id)).join();
const simulated = (title, world, seeds = 3) =>
  test(title, async () => void await simulate(world, { seeds, verify: false }));

/** Starts a member, with the machine `a` as its seed. `prepare` may change its machine. */
async function start(sim, name, { machine = name, prepare = () => {}, ...options } = {}) {
  const process = sim.spawn(name, async (system) => {
    await prepare(system.platform);
    const log = jsonLogger((line) => system.platform.writeError(line));
    return await createGossipRegistry({ system, log, seeds: ["a"], keys: [KEY], ...options });
  }, { machine });
  return { process, registry: await process.result };
}

const ENDS = {
  stopped: ({ registry }) => registry[Symbol.asyncDispose](),
  crashed: ({ process }) => process.crash(),
};

for (const [how, end] of Object.entries(ENDS)) {
  simulated(
    `after each deployment on a seed's host, whose old process has ${how}, newcomers join`,
    async (sim) => {
      let old = await start(sim, "release 0", { machine: "a" });
      for (const release of [1, 2, 3]) {
        const next = await start(sim, `release ${release}`, { machine: "a" });
        await next.registry.register(node(`r${release}`), TTL);
        await end(old);
        await sim.sleep(4_000);
        const late = await start(sim, `late ${release}`);
        assert.equal(await ids(late.registry), `r${release}`);
        await late.registry[Symbol.asyncDispose]();
        old = next;
      }
    },
  );

  for (const others of [1, 3, 12]) {
    simulated(
      `a seed that has ${how} finds a ring of ${others} in about a second, and lookups wait for that`,
      async (sim) => {
        let seed = await start(sim, "a");
        for (let at = 0; at < others; at++) {
          const { registry } = await start(sim, `b${at}`);
          if (at === 0) await registry.register(node("b"), TTL);
        }
        let waited = 0;
        for (let restart = 0; restart < 5; restart++) {
          await sim.sleep(20_000);
          await end(seed);
          seed = await start(sim, `a${restart}`, { machine: "a" });
          const began = sim.elapsed;
          assert.equal(await ids(seed.registry), "b");
          waited += sim.elapsed - began;
        }
        assert.ok(waited / 5 < 1_500, `${waited / 5} ms`);
      },
    );
  }
}

for (
  const [who, ofOld, ofOther] of [
    ["a member that has asked for it", { address: "0.0.0.0:7946" }, {}],
    ["a member that has named only a host", { address: "0.0.0.0" }, {}],
    ["a member whose neighbour has a fixed port, as behind a firewall", {}, { address: "0.0.0.0:7947" }],
    ["a member that is no seed", { seeds: ["b"] }, { seeds: ["b"] }],
  ]
) {
  simulated(`nobody takes the port of ${who}`, async (sim) => {
    await start(sim, "b", { seeds: ["a", "b"] });
    const old = await start(sim, "old", { machine: "a", ...ofOld });
    await start(sim, "other", { machine: "a", ...ofOther });
    await sim.sleep(2_000);
    await old.registry[Symbol.asyncDispose]();
    await sim.sleep(10_000);
    assert.match((await start(sim, "new", { machine: "a", ...ofOld })).registry.address, /:7946$/);
  });
}

simulated(
  "a script that runs while a seed with a fixed port is away does not pass that port on",
  async (sim) => {
    const fixed = { machine: "a", address: "0.0.0.0:7946" };
    const seed = await start(sim, "seed", fixed);
    await start(sim, "other", { machine: "a" });
    await seed.registry[Symbol.asyncDispose]();
    const script = await start(sim, "script", { machine: "a" });
    await sim.sleep(3_000);
    assert.equal(script.registry.members().length, 2);
    await script.registry[Symbol.asyncDispose]();
    await sim.sleep(3_000);
    assert.match((await start(sim, "again", fixed)).registry.address, /:7946$/);
  },
);

simulated(
  "the members of another host neither reserve a seed's port nor keep it from being taken over",
  async (sim) => {
    const old = await start(sim, "old", { machine: "a" });
    const next = await start(sim, "next", { machine: "a" });
    await next.registry.register(node("next"), TTL);
    await start(sim, "stays", { address: "0.0.0.0:7946" });
    const leaves = await start(sim, "leaves", { address: "0.0.0.0:7946" });
    await sim.sleep(2_000);
    await leaves.registry[Symbol.asyncDispose]();
    await sim.sleep(2_000);
    await old.registry[Symbol.asyncDispose]();
    await sim.sleep(4_000);
    assert.equal(await ids((await start(sim, "late")).registry), "next");
  },
);

simulated("only a seed waits for a missing service, and only for 3 s", async (sim) => {
  const timeOf = async ({ registry }) => {
    const began = sim.elapsed;
    assert.equal(await ids(registry), "");
    return Math.round((sim.elapsed - began) / 1_000);
  };
  const first = await start(sim, "a", { seeds: ["a", "b"] });
  assert.deepEqual([await timeOf(first), await timeOf(first)], [3, 0]);
  assert.equal(await timeOf(await start(sim, "b", { seeds: ["a", "b"] })), 3);
  assert.equal(await timeOf(await start(sim, "c", { seeds: ["a", "b"] })), 0);
  assert.equal(await timeOf(await start(sim, "local", { seeds: [], keys: [] })), 0);
});

simulated("a seed whose start is slow still waits for its ring afterwards", async (sim) => {
  (await start(sim, "b", { seeds: ["a", "b"] })).process.block(60_000);
  const { registry } = await start(sim, "a", { seeds: ["a", "b"] });
  const startedAt = sim.elapsed;
  assert.equal(await ids(registry), "");
  assert.deepEqual([startedAt >= 3_000, Math.round((sim.elapsed - startedAt) / 1_000)], [true, 3]);
});

/** Connects on the machine of the seed, or on another machine. */
const meshOn = (sim, machine, options = {}) =>
  sim.spawn(`mesh on ${machine}`, (system) => connect({ system, ...options }), {
    machine,
    env: { MUON_REGISTRY: "gossip://a", MUON_GOSSIP_KEY: KEY },
  }).result;

simulated("a call of a lone seed says before its deadline that a service is unavailable", async (sim) => {
  const seen = [];
  const noting = (next) => (call) =>
    next(call).catch((error) => (seen.push(error.status), Promise.reject(error)));
  const mesh = await meshOn(sim, "a", { callInterceptors: [noting] });
  const missing = { status: "unavailable", notProcessed: true, detail: /^No node of service "ads"/ };
  for (const timeout of [700, 20, 700, 60_000]) {
    const [began, waitEnds] = [sim.elapsed, Math.min(timeout, 3_000 - sim.elapsed)];
    await assert.rejects(mesh.call("ads", "Ads.Get", {}, { timeout }), missing);
    const waited = sim.elapsed - began;
    assert.ok(waited < timeout && waited >= 0.85 * waitEnds, `${waited} of ${timeout} ms`);
    assert.deepEqual(seen.splice(0), ["unavailable"]);
  }
});

simulated("a signal's timeout ends the wait of a lone seed as a deadline does", async (sim) => {
  const mesh = await meshOn(sim, "a");
  const statusAfter = async (reason) => {
    const abort = new AbortController();
    const call = mesh.call("ads", "Ads.Get", {}, { signal: abort.signal }).catch(({ status }) => status);
    await sim.sleep(500);
    abort.abort(reason);
    return await call;
  };
  const late = new DOMException("too late", "TimeoutError");
  assert.deepEqual([await statusAfter(late), await statusAfter(), await statusAfter(late)], [
    "unavailable",
    "canceled",
    "unavailable",
  ]);
});

simulated("a restarted seed's call waits for the ring, although a shorter call has given up", async (sim) => {
  const old = await start(sim, "a");
  await sim.spawn(
    "b",
    (system) => createService({ system, name: "ads", address: "0.0.0.0:0", insecure: true }).start(),
    {
      env: { MUON_REGISTRY: "gossip://a", MUON_GOSSIP_KEY: KEY },
    },
  ).result;
  await sim.sleep(20_000);
  old.process.crash();
  const mesh = await meshOn(sim, "a");
  const [short, long] = [2, 2_900].map((timeout) => mesh.call("ads", "Debug.Health", {}, { timeout }));
  await assert.rejects(short, { status: "unavailable" });
  await long;
});

simulated("a member warns once if UDP does not get through", async (sim) => {
  const dropDatagrams = async (platform) => {
    const peers = await platform.peers();
    platform.peers = () => ({ ...peers, bind: (port) => peers.bind({ ...port, datagram() {} }) });
  };
  const warnings = ({ process }) => process.stderr.match(/UDP does not get through/g)?.length ?? 0;
  const [a, b] = [await start(sim, "a"), await start(sim, "b")];
  for (let pause = 0; pause < 10; pause++) {
    b.process.block(700);
    await sim.sleep(1_000);
  }
  assert.deepEqual([warnings(a), warnings(b)], [0, 0]);
  const walled = await start(sim, "walled", { prepare: dropDatagrams });
  await sim.sleep(60_000);
  assert.equal(warnings(walled), 1);
  // Its own changes take TCP.
  await walled.registry.register(node("walled"), TTL);
  await sim.sleep(2_000);
  assert.equal(await ids(a.registry), "walled");
  await walled.registry[Symbol.asyncDispose]();
  assert.equal(await ids(a.registry), "");
});

simulated("a member whose machine has lost its address goes on at the new address", async (sim) => {
  const a = await start(sim, "a");
  let own = "10.200.0.1";
  const b = await start(sim, "b", { prepare: (platform) => platform.ownAddress = () => own });
  await b.registry.register(node("b"), TTL);
  own = sim.addressOf("b");
  await sim.sleep(40_000);
  assert.equal(b.registry.address, `${own}:7946`);
  assert.deepEqual(a.registry.members().slice(1).map(({ address }) => address), [b.registry.address]);
  assert.equal(await ids(a.registry), "b");
});

for (const outage of [7_000, 60_000]) {
  simulated(
    `a member with a second interface is found again after each loss of its link for ${outage} ms`,
    async (sim) => {
      const a = await start(sim, "a");
      const bridge = "172.17.0.1";
      let hasLink = true;
      const prepare = (platform) =>
        platform.ownAddress = (asked) => hasLink && asked !== bridge ? sim.addressOf("b") : bridge;
      const b = await start(sim, "b", { prepare });
      await b.registry.register(node("b"), TTL);
      for (let loss = 0; loss < 2; loss++) {
        hasLink = false;
        const heal = sim.partition("b");
        await sim.sleep(outage);
        hasLink = true;
        heal();
        await sim.sleep(30_000);
        assert.deepEqual(a.registry.members().slice(1).map(({ address }) => address), [
          `${sim.addressOf("b")}:7946`,
        ]);
        assert.equal(await ids(a.registry), "b");
      }
    },
  );
}

simulated("a service is not ready while its machine lacks the address that muon has chosen", async (sim) => {
  let owned = ["10.200.0.1"];
  const start = (name, options) =>
    sim.spawn(name, async (system) => {
      system.platform.ownAddress = (asked) => owned.includes(asked) ? asked : owned[0];
      const service = createService({ system, name, address: "0.0.0.0:0", insecure: true, ...options });
      await service.start();
      return async () => (await service.registry.getService(name))[0].nodes[0].metadata.muon_unready;
    }).result;
  const services = [await start("chosen"), await start("given", { advertise: "10.200.0.1:80" })];
  const unreadyWith = async (...addresses) => {
    owned = addresses;
    await sim.sleep(10_000);
    return await Promise.all(services.map((unready) => unready()));
  };
  assert.deepEqual(await unreadyWith("10.201.0.1", "10.200.0.1"), [undefined, undefined]);
  assert.deepEqual(await unreadyWith("10.201.0.1"), ["own address", undefined]);
  assert.deepEqual(await unreadyWith("10.200.0.1"), [undefined, undefined]);
}, 1);

simulated("with a wrong key, the error of a call says so on both sides", async (sim) => {
  const open = (machine, key) =>
    sim.spawn(machine, (system) => connect({ system }), {
      machine,
      env: { MUON_REGISTRY: "gossip://a", MUON_GOSSIP_KEY: key },
    }).result;
  for (const mesh of [await open("a", KEY), await open("b", OTHER_KEY)]) {
    const { detail } = await mesh.call("greeter", "Greeter.Hello").catch((error) => error);
    assert.match(detail, /all members need the same --gossip_key/);
    assert.doesNotMatch(detail, /advertise/);
  }
}, 1);

simulated("a member that loses many packets does not advise to open the ports for UDP", async (sim) => {
  const members = [await start(sim, "a"), await start(sim, "b")];
  sim.setNetwork({ loss: 0.25 });
  await sim.sleep(300_000);
  for (const { process } of members) assert.doesNotMatch(process.stderr, /UDP does not get through/);
});

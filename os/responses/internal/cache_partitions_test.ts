/** Where `cached` keeps responses: a memory that fills up, and a store that is shared, slow or away. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MuonError } from "../../../mod.ts";
import { elapse, soFar } from "../../../tests/support/elapse.ts";
import { AuthWorld } from "../../../tests/support/worlds/auth_world.ts";
import { shopWith, storeWith, twoNodes } from "../../../tests/support/worlds/shortcuts.ts";
import { cached } from "../../mod.ts";
import { encodeStoredValue } from "./response.ts";

const count = (_input, _ctx, run) => run;
const away = () => Promise.reject(new MuonError("unavailable", "away"));

describe("in memory", () => {
  const output = "a".repeat(1_000);
  /** The bytes of a response, and of its bookkeeping. */
  const SIZE =
    encodeStoredValue({ response: encodeStoredValue({ output, header: [], trailer: [] }) }).length + 256;

  /** `misses` sends each letter, and returns those for which the handler ran. The response to `L` has one byte more. */
  async function start(maxBytes) {
    const interceptors = [cached({ ttl: 1_000, maxBytes, invalidatedBy: ["changed"], by: () => "everyone" })];
    const w = await twoNodes({ interceptors }, (input) => input === "L" ? `${output}!` : output, {
      nodes: 1,
    });
    const misses = async (letters) => {
      for (const letter of letters) await w.shop.run(letter);
      return w.runs.splice(0).join("");
    };
    return { ...w, misses };
  }

  test("responses may fill maxBytes, and not a byte more", async () => {
    await using w = await start(2 * SIZE);
    assert.equal(await w.misses("abab"), "ab");
    assert.equal(await w.misses("cdefef"), "cdef");
    assert.equal(await w.misses("LLf"), "Lf");
    assert.deepEqual(w.world.logged(/cannot be/), []);
  });

  test("a response that can never fit displaces no other", async () => {
    await using w = await start(SIZE);
    assert.equal(await w.misses("aLLa"), "aLL");
  });

  test("responses that have expired or were invalidated give their room back", async () => {
    await using w = await start(2 * SIZE);
    await w.misses("ab");
    await elapse(w.clock, 1_000);
    assert.equal(await w.misses("baba"), "ba");
    await w.mesh.publish("changed", {});
    await elapse(w.clock, 1);
    assert.equal(await w.misses("ababca"), "abca");
  });
});

describe("in a store", () => {
  /** `faults.get` and `faults.commit` run in place of those operations. */
  async function start({ nodes = 1, faults = {}, ...options } = {}) {
    const process = storeWith({ conditional: true }, (name, work) => (faults[name] ?? work)(work));
    const interceptors = [cached({ ttl: 60_000, by: () => "everyone", in: "store", ...options })];
    return { ...await twoNodes({ interceptors }, count, { nodes, process }), faults };
  }

  test("nodes share responses from their first call on; by default, each has its own", async () => {
    for (const [place, expected] of [["store", [1, 1]], [undefined, [1, 2]]]) {
      await using w = await start({ nodes: 2, in: place });
      assert.deepEqual([await w.shop.run(), await w.shop.run()], expected);
    }
  });

  test("versions of a service share nothing", async () => {
    await using world = new AuthWorld();
    for (const version of ["1.0.0", "2.0.0"]) {
      const shop = shopWith({ interceptors: [cached({ ttl: 60_000, by: () => "everyone", in: "store" })] }, {
        version,
      });
      const node = await world.serve((service) => service.handle(shop, { run: () => version }));
      assert.equal(await node.call("shop", "Shop.Run", 1, { address: node.address }), version);
    }
  });

  test("a response ends with its ttl, even if the store keeps it longer", async () => {
    await using w = await start();
    await w.shop.run();
    w.clock.jump(59_999);
    assert.equal(await w.shop.run(), 1);
    w.clock.jump(1);
    assert.equal(await w.shop.run(), 2);
  });

  test("a slow first call does not drop what a quicker one has kept", async () => {
    await using w = await start();
    const slow = Promise.withResolvers();
    w.faults.commit = (commit) => slow.promise.then(commit);
    const late = w.shop.run("late");
    await elapse(w.clock);
    delete w.faults.commit;
    await w.shop.run("quick");
    slow.resolve();
    assert.deepEqual([await late, await w.shop.run("quick"), await w.shop.run("late")], [2, 1, 2]);
  });

  test("a store that forgets each entry at once causes misses, and no warning", async () => {
    await using w = await start({ faults: { get: () => Promise.resolve(undefined) } });
    assert.deepEqual([await w.shop.run(), await w.shop.run()], [1, 2]);
    assert.deepEqual(w.world.logged(/cannot be/), []);
  });

  test("a call waits for a silent store for a second, and for at most half of its time", async () => {
    await using w = await start();
    w.faults.get = () => new Promise(() => {});
    for (const [timeout, wait] of [[5_000, 1_000], [600, 300]]) {
      const call = w.shop.run(1, { timeout });
      await elapse(w.clock, wait - 1);
      assert.equal(await soFar(call), "waits");
      await elapse(w.clock, 101);
      assert.equal(await soFar(call), w.runs.length);
    }
  });

  test("a failed write fails no call, and the log has one line for each outage", async () => {
    await using w = await start();
    for (const outage of [1, 2]) {
      await w.shop.run(outage);
      w.faults.commit = away;
      assert.notEqual(await w.shop.run(), await w.shop.run());
      assert.equal(w.world.logged(/a response cannot be cached/).length, outage);
      delete w.faults.commit;
    }
  });

  test("a new node uses no response until it has dropped the old ones", async () => {
    await using w = await start({ nodes: 2, invalidatedBy: ["changed"] });
    const at = (node) => w.shop.run(1, { address: w.services[node].address });
    assert.equal(await at(0), 1);
    w.faults.commit = away;
    assert.equal(await at(1), 2);
    delete w.faults.commit;
    assert.deepEqual([await at(1), await at(1), await at(0)], [3, 3, 3]);
  });

  test("a service is ready while the store is away, and does not start with an unknown store", async () => {
    await using w = await start({ faults: { get: away } });
    assert.deepEqual(await w.mesh.call("shop", "Debug.Ready"), { failing: {} });
    const shop = shopWith({ interceptors: [cached({ ttl: 1, by: () => "everyone", in: "store" })] });
    await assert.rejects(
      w.world.serve((service) => service.handle(shop, { run() {} }), { settings: { kv: "memroy:" } }),
      /"cache of Shop.Run" cannot be used/,
    );
  });
});

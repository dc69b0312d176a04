/** One process at a time publishes the events of a broker. */
import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { describe, test } from "node:test";
import { SILENT } from "../../../mod.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { leaseTests } from "../../../tests/support/outbox/lease_suite.ts";
import { inKv, inSqlite } from "../../../tests/support/outbox/storages.ts";
import { DAY, numbers, start } from "../../../tests/support/outbox/world.ts";
import { SteppedClock } from "../../../tests/support/stepped_time.ts";
import { MIN_LEASE_DURATION } from "../outbox_store.ts";
import { createOutboxTablesSql } from "../sql/tables.ts";
import { SqliteOutbox } from "../../../engines/sqlite/outbox/sqlite_outbox.ts";

const LEASES = "muon.outbox.relay";

/** Starts a process that freezes while it publishes its first event. */
async function frozenProcess(world) {
  const clock = new SteppedClock(world.clock.wall());
  const response = Promise.withResolvers();
  const process = await world.process("a", () => response.promise, { clock });
  await world.until(() => process.tried.length === 1, 0);
  return {
    ...process,
    /** Its overdue timers fire, and then the broker's response arrives. */
    async thaw() {
      clock.block(world.clock.wall() - clock.wall());
      await clock.advance(500);
      response.resolve();
      await clock.advance(0);
    },
    [Symbol.dispose]: () => response.resolve(),
  };
}

for (const [name, storage] of Object.entries({ "a store": inKv, SQLite: inSqlite })) {
  describe(`the leases of an outbox in ${name}`, () => {
    test("a process that thaws after its lease has ended does not publish the rest of its batch", async () => {
      await using world = await start(storage);
      await world.leave("a", numbers(3));
      using frozen = await frozenProcess(world);
      const other = await world.process("a");
      await world.clock.advance(1_999);
      assert.deepEqual(other.heard, []);
      await world.until(() => other.heard.length === 3);
      await frozen.thaw();
      assert.deepEqual([frozen.heard, other.heard], [["0"], numbers(3)]);
    });

    test("a process that thaws leaves the lease to the one that has taken over", async () => {
      await using world = await start(storage);
      await world.leave("a", numbers(3));
      using frozen = await frozenProcess(world);
      const other = await world.process("a", () => sleep(world.clock, 1_000));
      await world.until(() => other.tried.length === 1);
      await frozen.thaw();
      await frozen.stop();
      await world.until(() => other.heard.length === 3);
      assert.deepEqual([frozen.heard, other.heard], [["0"], numbers(3)]);
    });

    test("a process that thaws goes on if no other has taken over", async () => {
      await using world = await start(storage);
      await world.leave("a", numbers(3));
      using frozen = await frozenProcess(world);
      await world.clock.advance(3_000);
      await frozen.thaw();
      assert.deepEqual(frozen.heard, numbers(3));
    });

    test("a process with a slow broker keeps its lease, each time it has events", async () => {
      await using world = await start(storage);
      const slow = await world.process("a", () => sleep(world.clock, 4_000));
      for (const count of [2, 4]) {
        await slow.write("a", "own");
        await world.clock.advance(0);
        const other = await world.process("a");
        await other.write("a", "other");
        await world.clock.advance(8_000);
        assert.deepEqual([slow.heard.length, other.tried], [count, []]);
        await other.stop();
      }
    });

    test("a process without events holds no lease", async () => {
      await using world = await start(storage);
      const processes = [await world.process("a"), await world.process("a")];
      for (const word of numbers(4)) {
        await world.clock.advance(0);
        await processes[word % 2].write("a", word);
      }
      await world.clock.advance(0);
      assert.deepEqual(processes.map(({ heard }) => heard), [["0", "2"], ["1", "3"]]);
    });

    test("a frozen process does not delay the events of another broker", async () => {
      await using world = await start(storage);
      await world.leave("a", ["waits"]);
      using _frozen = await frozenProcess(world);
      const blog = await world.process("b");
      await blog.write("a", "own");
      await world.clock.advance(0);
      assert.deepEqual(blog.heard, ["own"]);
    });
  });
}

describe("the table of leases in SQLite", () =>
  leaseTests(() => {
    const [sql, clock] = [new DatabaseSync(":memory:"), new SteppedClock()];
    sql.exec(createOutboxTablesSql("sqlite").join(";"));
    const of = (owner) => new SqliteOutbox(sql, { clock, owner, log: SILENT, services: [] });
    return {
      lasts: MIN_LEASE_DURATION,
      take: (owner, lease) => of(owner).take(lease),
      free: (owner, lease) => of(owner).free(lease),
      pass: (ms) => clock.jump(ms),
    };
  }));

test("a lease from before the clock was set back does not hold up events", async () => {
  await using world = await start(inSqlite);
  await world.leave("a", ["1"]);
  using _frozen = await frozenProcess(world);
  world.clock.jump(-DAY);
  const other = await world.process("a");
  await world.clock.advance(0);
  assert.deepEqual(other.heard, ["1"]);
});

test("a batch ends in the millisecond in which another process can take its lease", async () => {
  await using world = await start(inKv);
  await world.leave("a", numbers(2));
  const shop = await world.process("a", async () => {
    const [lease] = world.keys(LEASES);
    world.clock.block(2_000);
    assert.deepEqual(world.keys(LEASES), []);
    await world.put(lease, "other");
  });
  await world.clock.advance(0);
  assert.deepEqual([shop.heard, shop.tried.length], [["0"], 1]);
});

test("a batch ends when one of its two leases is lost", async () => {
  await using world = await start(inKv);
  await world.leave("a", ["own"]);
  await world.putOld("1", "{}", '"for any broker"');
  const shop = await world.process("a", () => sleep(world.clock, 1_000));
  await world.clock.advance(0);
  await world.put("muon.outbox.relay", "");
  await world.clock.advance(3_000);
  await shop.stop();
  assert.deepEqual([shop.heard, world.keys(LEASES)], [["own"], ["muon.outbox.relay"]]);
});

for (const loss of ["is taken", "expires"]) {
  test(`a publication is aborted when its lease ${loss}`, async () => {
    await using world = await start(inKv);
    const shop = await world.process("a");
    const signals = [];
    shop.broker.publish = (
      _topic,
      _message,
      { signal },
    ) => (signals.push(signal), new Promise(() => {}));
    await shop.write("a", "1");
    await world.clock.advance(400);
    if (loss === "is taken") await world.put(world.keys(LEASES)[0], "other");
    else world.hooks.commit = () => Promise.reject(new Error("no connection"));
    assert.equal(signals[0].aborted, false);
    await world.clock.advance(loss === "is taken" ? 100 : 1_600);
    assert.match(signals[0].reason?.detail, /lost its lease/);
  });
}

test("a lease that another process has taken is not released", async () => {
  await using world = await start(inKv);
  const lease = `muon.outbox.relays/${encodeURIComponent("redis://a:6379")}`;
  const shop = await world.process("a", async () => void await world.put(lease, "other"));
  await shop.write("a", "1");
  await world.clock.advance(0);
  assert.deepEqual(world.values(LEASES), ["other"]);
});

test("a lease outlasts two renewals that fail", async () => {
  await using world = await start(inKv);
  const shop = await world.process("a", () => sleep(world.clock, 4_000));
  await shop.write("a", "1");
  await world.clock.advance(0);
  world.hooks.commit = () => Promise.reject(new Error("no connection"));
  await world.clock.advance(1_000);
  world.hooks.commit = undefined;
  await world.clock.advance(2_900);
  assert.equal(world.keys(LEASES).length, 1);
});

for (
  const [action, fails] of Object.entries({
    take: ({ ttl }) => ttl > 0,
    release: ({ value }) => value === null,
  })
) {
  test(`a relay goes on after it could not ${action} its lease`, async () => {
    await using world = await start(inKv);
    const shop = await world.process("a");
    world.hooks.commit = ([step]) => {
      if (step.key.startsWith(LEASES) && fails(step)) throw new Error("no connection");
    };
    await shop.write("a", "1");
    await world.clock.advance(0);
    world.hooks.commit = undefined;
    await shop.write("a", "2");
    await world.clock.advance(3_000);
    assert.deepEqual(shop.heard, ["1", "2"]);
  });
}

test("one lease serves all batches of a backlog, and has a ttl that the store can keep", async () => {
  await using world = await start((clock) => inKv(clock, { minTtl: 10_000 }));
  await world.leave("a", numbers(101));
  const writes = [];
  world.hooks.commit = ([{ key, ttl }]) => key.startsWith(LEASES) && writes.push(ttl ?? "released");
  const shop = await world.process("a");
  await world.clock.advance(2_000);
  assert.deepEqual([shop.heard.length, writes], [101, [10_000, "released"]]);
});

test("a process asks for a taken lease after 20 ms, and then less often, down to once a second", async () => {
  await using world = await start(inKv);
  const lease = `muon.outbox.relays/${encodeURIComponent("redis://a:6379")}`;
  const shop = await world.process("a");
  await shop.write("a", "starts the relay");
  await world.clock.advance(0);
  for (const word of numbers(2)) {
    await world.put(lease, "");
    const began = world.clock.now();
    const asked = [];
    world.hooks.commit = ([{ key }]) => key === lease && asked.push(world.clock.now() - began);
    await shop.write("a", word);
    await world.clock.advance(4_000);
    assert.deepEqual(asked, [0, 20, 60, 140, 300, 620, 1_260, 2_260, 3_260]);
    world.memory.commit([{ key: lease, value: null }]);
    await world.clock.advance(2_000);
    assert.equal(shop.heard.at(-1), word);
  }
});

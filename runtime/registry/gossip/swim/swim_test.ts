/** All times are virtual. Each difference from memberlist is tested with and without it. */
// test: once
// test: heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  healthyDeaths,
  measureRing,
  type Ring,
  type RingOptions,
  timeToJoin,
  timeToNotice,
  timeUntil,
} from "../../../../tests/support/worlds/swim_ring.ts";
import { EMPTY } from "../../../base/util/bytes.ts";
import { MAX_MEMBERS } from "../wire/messages.ts";
import type { Tuning } from "./tuning.ts";

/** Checks that no seed's result is above the limit, and that one is with memberlist's behaviour. */
async function compare(
  { limit, memberlist, ...ring }: RingOptions & {
    readonly limit: number;
    readonly memberlist: Partial<Tuning>;
  },
  experiment: (ring: Ring) => Promise<number>,
): Promise<void> {
  const results = await measureRing(ring, experiment);
  assert.ok(results.at(-1)! <= limit, `with the change: ${results}`);
  const without = await measureRing({ ...ring, tuning: memberlist }, experiment);
  assert.ok(without.at(-1)! > limit, `without the change: ${without}`);
}

async function inRing(size: number, check: (ring: Ring) => unknown): Promise<void> {
  await measureRing({ size }, async (ring) => (await check(ring), 0));
}

test("a killed process is declared dead without a suspicion, because its port refuses", async () => {
  await compare(
    { size: 10, seeds: 3, limit: 5_000, memberlist: { trustRefusals: false } },
    (ring) => timeToNotice(ring, "kill"),
  );
});

test("gossip reaches all members of a small ring without a push/pull", async () => {
  await compare({ size: 9, limit: 0, memberlist: { minRetransmits: 0 } }, async ({ sim, members }) => {
    let missed = 0;
    for (let round = 0; round < 100; round++) {
      const owner = sim.pick(members);
      await owner.update(EMPTY, EMPTY);
      await sim.sleep(700);
      const { name, incarnation } = owner.self;
      missed += members.filter((it) =>
        it !== owner && it.members.get(name)!.info.incarnation < incarnation
      ).length;
    }
    return missed;
  });
});

test("a member that was blocked reads a waiting refutation before it declares another one dead", async () => {
  await compare(
    { size: 3, seeds: 3, limit: 0, memberlist: { lateTimer: Infinity } },
    async ({ sim, members, processes, deaths }) => {
      const { self } = members[1]!;
      members[0]!.receive({ ...self, type: "suspect", from: "other" }, self);
      await sim.sleep(0);
      processes[0]!.block(4_500);
      await sim.sleep(10_000);
      return deaths.filter((name) => name === self.name).length;
    },
  );
});

test("the two sides of a long partition merge again", async () => {
  await compare(
    { size: 8, limit: 15_000, memberlist: { reconnectFor: 0 } },
    async ({ sim, members, processes }) => {
      const heal = sim.partition(...processes.slice(4).map(({ name }) => name));
      await sim.sleep(120_000);
      assert.ok(members.every(({ members }) => members.ring.length === 3));
      heal();
      return await timeUntil(sim, () => members.every(({ size }) => size === 8));
    },
  );
});

test("a backlog of new members is learned by push/pull", async () => {
  // Smaller than the default, so that a small ring has a backlog. swim_long_test.ts tests the default.
  const ring = { size: 80, joined: false, tuning: { backlog: 8 } };
  await compare(
    { ...ring, limit: 4_500, memberlist: { backlog: Infinity } },
    (ring) => timeToJoin(ring, 4_500),
  );
});

test("a lost machine is declared dead after the suspicion timeout", async () => {
  const times = await measureRing({ size: 10, seeds: 3 }, (ring) => timeToNotice(ring, "lose"));
  assert.ok(times[0]! >= 5_000 && times.at(-1)! <= 12_000, `${times}`);
});

test("blocked members and lost packets get no healthy member declared dead", async () => {
  assert.deepEqual(
    await measureRing({ size: 10 }, (ring) => healthyDeaths(ring, { blocked: 2, duration: 60_000 })),
    [0],
  );
});

test("a member refutes a report of its death before anybody believes it, and ignores an accusation that it could not refute", async () => {
  await inRing(3, async ({ sim, members }) => {
    const { self } = members[0]!;
    for (const member of members) {
      member.receive({ ...self, type: "dead", incarnation: 2 ** 32 - 1, from: "x" }, self);
    }
    members[1]!.receive({ ...self, type: "dead", from: "x" }, self);
    assert.deepEqual(members.map(({ size }) => size), [3, 3, 3]);
    await sim.sleep(1_000);
    assert.deepEqual([members.map(({ size }) => size), members[0]!.self.incarnation], [[3, 3, 3], 2]);
  });
});

test("a member that responds only over TCP outlives a report of its death", async () => {
  await inRing(2, async ({ sim, members: [accused, caller] }) => {
    accused!.receive = () => {};
    caller!.receive({ ...accused!.self, type: "dead", from: "x" }, accused!.self);
    await sim.sleep(1_000);
    assert.deepEqual([caller!.size, caller!.counts.death], [2, 0]);
  });
});

test("a second member with the same name does not take over the first one's address", async () => {
  await inRing(2, ({ members: [a, b] }) => {
    a!.receive({ type: "alive", info: { ...b!.self, port: 1, incarnation: 9 } }, b!.self);
    assert.equal(a!.members.get(b!.self.name)!.info.port, 7946);
  });
});

test("a flood of new members stops at the limit", async () => {
  await inRing(1, ({ members: [member] }) => {
    const { self } = member!;
    for (let i = 0; i < MAX_MEMBERS + 100; i++) {
      member!.receive({ type: "alive", info: { ...self, name: `${i}`, port: 1 } }, self);
    }
    assert.equal(member!.size, MAX_MEMBERS);
  });
});

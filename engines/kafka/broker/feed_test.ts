/** How much of a backlog a subscription unpacks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../../testing.ts";
import { PartitionFetcher } from "./feed.ts";
import { Partition } from "./partition.ts";
import { decodeCommittedRecords } from "./records.ts";

const MIB = 1_048_576;
const value = new Uint8Array(10_000);

/** Returns a partition whose last fetch has brought 100 MB of one key, in batches of 1 MB. */
function backlog(index) {
  const partition = new Partition({ topic: { name: "t", id: "t" }, index, next: 0 });
  const records = Array.from(
    { length: 100 },
    (_, offsetDelta) => ({ offsetDelta, timestampDelta: 0n, key: value.subarray(0, 1), value, headers: [] }),
  );
  function* batches() {
    for (let n = 0n; n < 100n; n++) {
      yield { attributes: 0, firstOffset: 100n * n, lastOffsetDelta: 99, firstTimestamp: 0n, records };
    }
  }
  partition.add(decodeCommittedRecords(batches(), [], 0));
  return partition;
}

async function feedOf(partitions) {
  const clock = new VirtualClock();
  const cluster = { clock, connect: () => ({ close() {} }), find: () => Promise.reject(new Error("away")) };
  const feed = new PartitionFetcher(cluster, {
    partitions: () => partitions,
    notify() {},
    replaced() {},
    about: {},
  });
  const settle = () => clock.advance(1_000);
  await settle();
  return { settle, [Symbol.dispose]: () => feed.close() };
}

const memoryOf = (partitions) => partitions.reduce((sum, { memory }) => sum + memory, 0) / MIB;

test("a single partition unpacks 8 MiB of waiting events", async () => {
  const partitions = [
    backlog(0),
    ...Array.from({ length: 47 }, (_, n) => new Partition({ topic: { name: "t" }, index: n + 1, next: 0 })),
  ];
  using _ = await feedOf(partitions);
  assert.ok(memoryOf(partitions) > 8 && memoryOf(partitions) < 10, `${memoryOf(partitions)}`);
});

test("partitions share one budget, and those whose events wait do not stop another", async () => {
  const partitions = Array.from({ length: 24 }, (_, n) => backlog(n));
  using feed = await feedOf(partitions);
  assert.ok(memoryOf(partitions) < 64, `${memoryOf(partitions)}`);
  const offsets = [];
  for (let round = 0; round < 100; round++) {
    for (let entry; (entry = partitions[7].take(0));) {
      offsets.push(entry.record.offset);
      partitions[7].finish(entry);
    }
    await feed.settle();
    assert.ok(memoryOf(partitions) < 64);
  }
  assert.deepEqual(offsets, Array.from({ length: 10_000 }, (_, n) => n));
});

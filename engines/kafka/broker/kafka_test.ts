import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { connect, SILENT } from "../../../mod.ts";
import { seeded } from "../../../runtime/base/system/random.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { parseKafkaAddress } from "./address.ts";
import { assignPartitions } from "./assign.ts";
import { KafkaNames } from "./names.ts";
import { Partition } from "./partition.ts";
import { readPosition, writePosition } from "./position.ts";
import { isProgressTruncated, readProgress, UNDELIVERED_STATE, writeProgress } from "./progress.ts";
import { decodeCommittedRecords, messageOfRecord } from "./records.ts";

const topic = { name: "t", id: "0123abcd-0000" };

/** Runs a check with 200 seeds. `pick(n)` returns a whole number below n. */
function property(title: string, check: (pick: (below: number) => number) => void): void {
  test(title, () => {
    for (let seed = 1; seed <= 200; seed++) {
      const random = seeded(seed);
      try {
        check((below) => Math.floor(random.next() * below));
      } catch (cause) {
        throw new Error(`seed ${seed}: ${cause}`, { cause });
      }
    }
  });
}

function noise(pick, parts: readonly string[]): string {
  return Array.from({ length: pick(12) }, () => parts[pick(parts.length)]).join("");
}

function record(offset: number, key?: string) {
  return { offset, key, time: 0, value: utf8("{}"), headers: [] };
}

describe("addresses of Kafka", () => {
  test("servers, login and options", () => {
    const { text, secure, login, partitions } = parseKafkaAddress(
      "kafkas://ann:a%2Fb@a,b:1?mechanism=plain&partitions=3",
    );
    assert.deepEqual([text, secure, partitions], ["a:9092, b:1", true, 3]);
    assert.deepEqual(login, { mechanism: "PLAIN", username: "ann", password: "a/b" });
  });

  test("kafkas:// chooses this broker", async () => {
    const mesh = connect({ registry: "memory", broker: "kafkas://127.0.0.1:1?unknown=1", log: SILENT });
    await assert.rejects(async () => await (await mesh).publish("news", 1), /Address of Kafka must be/);
  });

  test("what would be ignored is refused", () => {
    for (const wrong of ["ann@a", "a?mechanism=plain", "a?partitions=0", "a/topic", "amqp://a", "a?acks=0"]) {
      assert.throws(() => parseKafkaAddress(wrong), TypeError, wrong);
    }
  });

  test("a login with OAuth is complete or refused", () => {
    const oauth = "mechanism=oauthbearer&oauth_url=https://id.test/token";
    assert.deepEqual(
      parseKafkaAddress(`ann:pw@a?${oauth}&oauth_scope=a%20b&oauth_extensions=x=1,y=2`).login,
      {
        mechanism: "OAUTHBEARER",
        client: { url: "https://id.test/token", id: "ann", secret: "pw", scope: "a b" },
        extensions: { x: "1", y: "2" },
      },
    );
    for (
      const wrong of [
        `a?${oauth}`,
        `ann@a?${oauth}`,
        "ann:pw@a?mechanism=oauthbearer",
        "ann:pw@a?oauth_scope=x",
      ]
    ) {
      assert.throws(() => parseKafkaAddress(wrong), /oauth/, wrong);
    }
  });

  property("any text is read or refused, without its password", (pick) => {
    try {
      const { text } = parseKafkaAddress(
        `kafka://ann:s3cret@${noise(pick, [..."a:,?&=/%#[] 1", "tls", "true"])}`,
      );
      assert.doesNotMatch(text, /s3cret/);
    } catch (error) {
      assert.ok(error instanceof TypeError && !error.message.includes("s3cret"), error);
    }
  });
});

describe("names in Kafka", () => {
  test("topics that Kafka or muon cannot have are refused", () => {
    for (
      const wrong of ["ä", "a/b", "..", "x".repeat(250), "__consumer_offsets", "muon.ns.a.b", "muon.queues"]
    ) {
      assert.throws(() => new KafkaNames(undefined, false).check(wrong), TypeError, wrong);
    }
  });

  property("a group is a queue of its own namespace only", (pick) => {
    const place = {
      topic: `t${noise(pick, [..."ab._-"])}`,
      queue: `q${noise(pick, [..."a.ö /", "x".repeat(60)])}`,
    };
    const plain = pick(2) === 0;
    const all = [undefined, "a", "a-b"].map((namespace) => new KafkaNames(namespace, plain));
    for (const names of all) {
      assert.match(names.redrive(place), /^[\w.-]{1,249}$/);
      assert.equal(names.placeOf(names.group(place), names.redrive(place)), undefined);
      for (const other of all) {
        const found = other.placeOf(names.group(place), names.topic(place.topic));
        assert.deepEqual(found, other === names ? place : undefined);
      }
    }
  });
});

describe("positions in Kafka", () => {
  property("they are read as written, also after partitions were added", (pick) => {
    const offsets = Array.from({ length: 1 + pick(20) }, () => pick(10 ** pick(15)));
    assert.deepEqual(readPosition(writePosition(offsets), offsets.length + 2), [...offsets, 0, 0]);
    assert.throws(() => readPosition(writePosition([...offsets, 1]), offsets.length), TypeError);
  });

  property("any text is read or refused", (pick) => {
    const position = noise(pick, [..."019..-e x", "9".repeat(16)]);
    if (!/^\d{1,15}(\.\d{1,15}){0,2}$/.test(position)) {
      assert.throws(() => readPosition(position, 3), TypeError);
    } else assert.ok(readPosition(position, 3).every(Number.isSafeInteger));
  });
});

describe("progress in the metadata of a commit", () => {
  test("its stored form", () => {
    const runs = [
      { from: 7, to: 8, open: { attempts: 2, interrupted: true, due: 0 } },
      { from: 8, to: 11, open: undefined },
      { from: 11, to: 13, open: UNDELIVERED_STATE },
      { from: 13, to: 14, open: { attempts: 1, interrupted: false, due: 1700000000000 } },
    ];
    const metadata = "muon1 0123abcd 1r2 3d 2w0 1w1@1700000000000";
    assert.equal(writeProgress(topic.id, runs), metadata);
    assert.deepEqual(readProgress(topic.id, 7, metadata), runs);
    assert.deepEqual(readProgress("ffffffff", 7, metadata), [], "copied by a mirror");
    assert.deepEqual(readProgress(topic.id, 7, "of another program"), []);
  });

  test("it fits Kafka's limit, and what is cut off counts as not done", () => {
    const runs = Array.from(
      { length: 9_000 },
      (_, i) => ({ from: i, to: i + 1, open: i % 2 ? undefined : UNDELIVERED_STATE }),
    );
    const metadata = writeProgress(topic.id, runs);
    const read = readProgress(topic.id, 0, metadata)!;
    assert.ok(metadata.length <= 4_096 && read.length > 1_000);
    assert.deepEqual([metadata, writeProgress(topic.id, runs.slice(0, 1_000))].map(isProgressTruncated), [
      true,
      false,
    ]);
    assert.deepEqual(read, runs.slice(0, read.length));
  });

  property("any text gives runs that follow each other", (pick) => {
    let at = 5;
    for (
      const { from, to } of readProgress(
        topic.id,
        at,
        `muon1 0123abcd ${noise(pick, [..."01 @dwr-", "2d ", "1w1"])}`,
      )!
    ) {
      assert.ok(from === at && to > from);
      at = to;
    }
  });
});

describe("a partition", () => {
  test("fetches although many retries are due, and gives new events every second delivery", () => {
    const partition = new Partition({ topic, index: 0, next: 0 });
    partition.add({ records: Array.from({ length: 300 }, (_, i) => record(i, undefined)), next: 300 });
    for (let entry; (entry = partition.take(1)) !== undefined;) partition.postpone(entry, 10);
    assert.equal(partition.take(10).record.offset, 0);
    assert.equal(partition.hungry, true);
    partition.add({ records: [record(300, undefined), record(301, undefined)], next: 302 });
    assert.deepEqual(Array.from({ length: 5 }, () => partition.take(10).record.offset), [300, 1, 301, 2, 3]);
    partition.add({ records: [record(302, undefined)], next: 303 });
    const takeNew = () => partition.take(10, Infinity, false)?.record.offset;
    assert.deepEqual([takeNew(), takeNew()], [302, undefined]);
  });

  property("over retries and new owners, each event is done once, in the order of its key", (pick) => {
    const log = Array.from({ length: 80 }, (_, i) => record(i, [undefined, "a", "b", "c"][pick(4)]))
      .filter(() => pick(5) > 0);
    let partition = new Partition({ topic, index: 0, next: 0 });
    let running = [];
    const attempts = new Map<number, number>();
    const done: number[] = [];
    for (let now = 1; done.length < log.length; now++) {
      assert.ok(now < 20_000, "it is stuck");
      assert.equal(partition.taken, running.length);
      const step = pick(20);
      if (step < 3) {
        const next = Math.min(80, partition.next + pick(15));
        partition.add({
          records: log.filter(({ offset }) => offset >= partition.next && offset < next),
          next,
        });
      } else if (step < 11) {
        const entry = partition.take(now);
        if (entry === undefined) continue;
        assert.equal(entry.attempts, attempts.get(entry.record.offset) ?? 0);
        attempts.set(entry.record.offset, ++entry.attempts);
        running.push(entry);
      } else if (step < 19) {
        const [entry] = running.splice(pick(running.length), 1);
        if (entry === undefined) continue;
        if (pick(4) === 0) partition.refuse(entry);
        if (pick(3) === 0) partition.postpone(entry, now + pick(30));
        else partition.finish(entry), done.push(entry.record.offset);
      } else {
        const { offset, metadata } = partition.checkpoint();
        partition = new Partition(
          { topic, index: 0, next: offset },
          readProgress(topic.id, offset, metadata),
        );
        running = [];
      }
    }
    assert.deepEqual(done.toSorted((a, b) => a - b), log.map(({ offset }) => offset));
    for (const key of "abc") {
      const offsets = log.filter((one) => one.key === key).map(({ offset }) => offset);
      assert.deepEqual(done.filter((offset) => offsets.includes(offset)), offsets);
    }
  });

  test("claimed events begin without a commit; after a crash they need one, and have lost no attempt", () => {
    const records = [0, 1, 2].map((offset) => record(offset, "k"));
    const partition = new Partition({ topic, index: 0, next: 0 });
    partition.add({ records, next: 3 });
    const first = partition.take(1)!;
    const stored = partition.claim(Object.assign(first, { attempts: 1, interrupted: true }));
    const { offset, metadata } = partition.checkpoint();
    partition.finish(first);
    const second = partition.take(1)!;
    assert.equal(partition.isClaimed(second), false);
    stored();
    assert.equal(partition.isClaimed(second), true);
    partition.unclaim();
    assert.deepEqual([metadata, partition.checkpoint().metadata], [
      "muon1 0123abcd 1r1 2r0",
      "muon1 0123abcd",
    ]);

    const heir = new Partition({ topic, index: 0, next: offset }, readProgress(topic.id, offset, metadata));
    heir.add({ records, next: 3 });
    const again = heir.take(1)!;
    heir.claim(again)();
    heir.finish(again);
    const next = heir.take(1)!;
    assert.deepEqual([next.attempts, heir.isClaimed(next)], [0, false]);
  });

  test("a partition that should move stays open for its slow handlers, and then waits twice as long", () => {
    const partition = new Partition({ topic, index: 0, next: 0 });
    partition.add({ records: [record(0), record(1)], next: 2 });
    const slow = partition.take(0)!;
    partition.yielding = true;
    const closedAt = (now) => (partition.reopen(now), partition.closed);
    assert.deepEqual([0, 1_999, 2_000, 60_000].map(closedAt), [true, true, false, false]);
    partition.take(60_000);
    partition.finish(slow);
    assert.deepEqual([60_000, 63_999, 64_000].map(closedAt), [true, true, false]);
  });

  test("what waits behind a key is bounded", () => {
    const partition = new Partition({ topic, index: 0, next: 0 });
    for (let next = 0; partition.hungry; next++) {
      partition.add({ records: [record(next, "hot")], next: next + 1 });
    }
    assert.equal(partition.next, 10_000);
  });

  test("refused events have bounds of their own, form one run, and resume together", () => {
    for (const [size, most] of [[2, 100_000], [1_048_576, 32]]) {
      const partition = new Partition({ topic, index: 0, next: 0 });
      const value = new Uint8Array(size);
      for (let next = 0; partition.hungry; next++) {
        assert.equal(partition.stuck, false);
        partition.add({ records: [{ ...record(next), value }], next: next + 1 });
        const entry = partition.take(5)!;
        partition.refuse(entry);
        partition.postpone(entry, 9_000 + next);
      }
      assert.deepEqual([partition.next, partition.stuck, partition.take(5)], [most, true, undefined]);
      assert.deepEqual(partition.checkpoint(), { offset: 0, metadata: "muon1 0123abcd" });
      partition.resumeRefused();
      partition.finish(partition.take(5)!);
      assert.deepEqual([partition.stuck, partition.checkpoint().offset], [false, 1]);
    }
  });

  test("a late success ends a retry, and an event that is not fetched yet", () => {
    const partition = new Partition({ topic, index: 0, next: 0 });
    partition.add({ records: [record(0, "k"), record(1, "k")], next: 2 });
    partition.postpone(partition.take(5)!, 9_000);
    for (const offset of [0, 2]) partition.settle(offset);
    partition.add({ records: [record(2)], next: 3 });
    assert.deepEqual([partition.take(6)?.record.offset, partition.take(6)], [1, undefined]);
  });
});

property("partitions are divided evenly within two rounds, and a busy one never moves", (pick) => {
  const count = 1 + pick(20);
  const members = Array.from({ length: 1 + pick(6) }, (_, i) => ({
    id: `m${i}`,
    draining: i > 0 && pick(4) === 0,
    claims: [{ topic: "t", count, owned: [], busy: [] }],
  }));
  for (let index = 0; index < count; index++) {
    const claim = members[pick(members.length + 1)]?.claims[0];
    claim?.owned.push(index);
    if (pick(2) === 0) claim?.busy.push(index);
  }
  const first = assignPartitions(members);
  for (const { id, claims: [claim] } of members) {
    const shares = first.get(id)!;
    assert.ok(claim.busy.every((busy) => shares.some(({ index }) => index === busy)));
    claim.owned = claim.busy = shares.filter(({ yielding }) => !yielding).map(({ index }) => index);
  }
  const second = assignPartitions(members);
  for (const round of [first, second]) {
    const all = [...round.values()].flat().map(({ index }) => index);
    assert.deepEqual(all.toSorted((a, b) => a - b), [...Array(count).keys()]);
  }
  const sizes = members.filter(({ draining }) => !draining).map(({ id }) => second.get(id)!.length);
  assert.equal(sizes.reduce((a, b) => a + b), count);
  assert.ok(Math.max(...sizes) - Math.min(...sizes) <= 1, `${sizes}`);
});

describe("records of Kafka", () => {
  test("aborted transactions and their markers are left out", () => {
    const batch = (firstOffset: bigint, producerId: bigint, attributes: number) => ({
      ...{ firstOffset, producerId, attributes, lastOffsetDelta: 0, firstTimestamp: 5n, maxTimestamp: 9n },
      records: [{ offsetDelta: 0, timestampDelta: 1n, key: null, value: utf8("1"), headers: [] }],
    });
    const batches = [[1n, 0], [1n, 16], [2n, 16], [1n, 48], [1n, 16 | 8], [1n, 48]]
      .map(([producer, attributes], i) => batch(BigInt(i), producer, attributes));
    const { records, next } = decodeCommittedRecords(batches, [{ producerId: 1n, firstOffset: 1n }], 1);
    assert.deepEqual([records.map(({ offset, time }) => [offset, time]), next], [[[2, 6], [4, 9]], 6]);
  });

  test("a foreign record is JSON with an id, and only one without a value is a tombstone", () => {
    const read = (value) =>
      messageOfRecord("t", { topic: { name: "t", id: "1" }, index: 2 }, { ...record(7), value });
    const { id, header } = read(utf8("{}"));
    assert.deepEqual([id, header["Content-Type"]], ["2-7", "application/json"]);
    assert.deepEqual([undefined, utf8("")].map((value) => read(value).header["Micro-Tombstone"]), [
      "true",
      undefined,
    ]);
  });
});

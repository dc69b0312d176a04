import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../../testing.ts";
import { SILENT } from "../log/log.ts";
import { acceptsDataLoss, DataRisks, PART_NAME } from "./data_risks.ts";

test("a part is accepted only by its own name, or by true", () => {
  const accepts = (accepted) =>
    [["kv", "redis"], ["db", "redis"], ["broker", "redis"], ["kv", "sqlite"]]
      .map(([kind, name]) => acceptsDataLoss(accepted, { kind, name }));
  assert.deepEqual(accepts(["redis-store"]), [true, true, false, false]);
  assert.deepEqual(accepts(["redis-broker"]), [false, false, true, false]);
  assert.deepEqual(accepts(true), [true, true, true, true]);
  for (const none of [false, undefined, []]) assert.deepEqual(accepts(none), [false, false, false, false]);
});

test("a risk is logged once, and is read again until it is gone", async () => {
  const clock = new VirtualClock();
  const warnings = [];
  await using dataRisks = new DataRisks(clock, { ...SILENT, warn: (_, { risk }) => warnings.push(risk) });
  let [risks, readCount] = [["no standby"], 0];
  const source = { part: "postgres-store", read: () => (readCount++, Promise.resolve(risks)) };
  const failedRead = Promise.withResolvers();
  dataRisks.watch("a", { ...source, read: () => failedRead.promise });
  dataRisks.watch("a", source);
  await clock.advance(10_000);
  failedRead.reject(new Error("the earlier connection is closed"));
  await clock.advance(1);
  assert.deepEqual([dataRisks.byPart, warnings], [{ "postgres-store": "no standby" }, ["no standby"]]);
  risks = [];
  await clock.advance(60_000);
  assert.deepEqual([dataRisks.byPart, readCount], [{}, 3]);
});

test("a part is a plugin's name with -store or -broker", () => {
  const names = ["redis-store", "kafka-broker", "redis", "-store", "redis-stores", "a redis-store"];
  assert.deepEqual(names.filter((name) => PART_NAME.test(name)), ["redis-store", "kafka-broker"]);
});

test("a part's risks are joined, and nothing is reported before a read, after a failed one, or after the end", async () => {
  const clock = new VirtualClock();
  const dataRisks = new DataRisks(clock, SILENT);
  const watch = (place, read) => dataRisks.watch(place, { part: "kafka-broker", read });
  watch("a", () => Promise.resolve(["one"]));
  watch("b", () => Promise.resolve(["two"]));
  watch("c", () => Promise.reject(new Error("closed")));
  assert.deepEqual(dataRisks.byPart, {});
  await clock.advance(1);
  assert.deepEqual(dataRisks.byPart, { "kafka-broker": "one. two" });
  await dataRisks[Symbol.asyncDispose]();
  watch("d", () => Promise.resolve(["late"]));
  await clock.advance(1);
  assert.deepEqual([dataRisks.byPart, clock.pending], [{}, 0]);
});

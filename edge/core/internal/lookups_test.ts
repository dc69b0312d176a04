import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../../testing.ts";
import { soFar } from "../../../tests/support/elapse.ts";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { LookupCache, MAX_LOOKUP_AGE } from "./lookups.ts";

/** Looks up a service whose records have an age. The test settles `reading`, the registry's next response. */
async function lookUpAfter(age: number) {
  const clock = new VirtualClock();
  const reading = Promise.withResolvers();
  const responses = [[{ version: "old" }]];
  const registry = { getService: () => responses.shift() ?? reading.promise };
  const lookups = new LookupCache({
    registry,
    own: () => [],
    os: { find: () => Promise.resolve() },
    clock,
    log: SILENT,
  });
  const find = async () => (await lookups.find("stock", () => {}))[0].version;
  await find();
  await clock.advance(age);
  return { clock, reading, find, found: find() };
}

for (const [age, version] of [[4_999, "old"], [5_000, "new"]]) {
  test(`a lookup after ${age} ms leaves the ${version} records for the next lookup`, async () => {
    const { clock, reading, found, find } = await lookUpAfter(age);
    reading.resolve([{ version: "new" }]);
    await found;
    await clock.advance(0);
    assert.equal(await find(), version);
  });
}

test("records of less than a minute are used while the registry is asked again", async () => {
  const { found, find } = await lookUpAfter(MAX_LOOKUP_AGE - 1);
  assert.equal(await soFar(find()), "old");
  assert.equal(await soFar(found), "old");
});

test("with records of a minute or more, a lookup waits for the registry", async () => {
  const { found, reading } = await lookUpAfter(MAX_LOOKUP_AGE);
  assert.equal(await soFar(found), "waits");
  reading.resolve([{ version: "new" }]);
  assert.equal(await found, "new");
});

test("old records are used once the registry has failed", async () => {
  const { found, reading } = await lookUpAfter(MAX_LOOKUP_AGE);
  reading.reject(new Error("it is away"));
  assert.equal(await found, "old");
});

test("requests that arrive together after a pause all get the new records", async () => {
  const { found, find, reading } = await lookUpAfter(MAX_LOOKUP_AGE);
  const second = find();
  assert.equal(await soFar(second), "waits");
  reading.resolve([{ version: "new" }]);
  assert.deepEqual([await found, await second], ["new", "new"]);
});

test("a silent registry delays the further requests only in the first second", async () => {
  const { clock, find } = await lookUpAfter(MAX_LOOKUP_AGE);
  await clock.advance(400);
  const second = find();
  await clock.advance(599);
  assert.equal(await soFar(second), "waits");
  await clock.advance(1);
  assert.deepEqual([await soFar(second), await soFar(find())], ["old", "old"]);
});

test("no request waits for a read that has failed", async () => {
  const { found, find, reading } = await lookUpAfter(MAX_LOOKUP_AGE);
  const second = find();
  reading.reject(new Error("it is away"));
  await found;
  assert.deepEqual([await soFar(second), await soFar(find())], ["old", "old"]);
});

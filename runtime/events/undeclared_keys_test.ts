import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";
import * as z from "zod";
import { connect, createService, jsonLogger, topic } from "../../mod.ts";
import { event, kv, outbox } from "../../os/mod.ts";
import { inMemory } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { warnOfUndeclaredKeys } from "./undeclared_keys.ts";

const User = z.object({ id: z.string() });
const ROW = { id: "1", password: "the hash" };

function recordingLog() {
  const lines = [];
  const log = jsonLogger((line) => void lines.push(line), { level: "warn" });
  const warnings = () =>
    lines.filter((line) => line.includes("topic lacks")).map(JSON.parse).map((
      { topic, keys },
    ) => [topic, keys]);
  return { log, lines, warnings };
}

const sql = { name: "sql", open: () => new DatabaseSync(":memory:") };
const events = outbox(sql);
const WAYS = {
  "publish": (service, joined) => service.publish(joined, ROW),
  "a write to a bucket": (service, joined) =>
    service.use(kv("users", z.string())).set("1", "", { publish: event(joined, ROW) }),
  "an outbox"(service, joined) {
    service.use(sql).exec("BEGIN");
    service.use(events).publish(service.use(sql), joined, ROW);
    service.use(sql).exec("COMMIT");
  },
};
for (const [way, publish] of Object.entries(WAYS)) {
  test(`${way} warns once of an undeclared key, sends the event whole, and runs the schema once`, async () => {
    const { log, lines, warnings } = recordingLog();
    const heard = [];
    let runs = 0;
    const joined = topic("joined", User.refine(() => ++runs));
    await using service = createService({
      ...inMemory({ isolated: true }),
      log,
      name: "users",
      uses: [events],
    })
      .subscribe("joined", (user) => void heard.push(user), { everyNode: true });
    await service.start();
    for (const _ of [1, 2]) await publish(service, joined);
    await until(() => heard.length === 2);
    assert.deepEqual([warnings(), heard, runs], [[["joined", "password"]], [ROW, ROW], 2]);
    assert.doesNotMatch(lines.join(), /the hash/);
  });
}

async function keysOf(schema, value) {
  const { log, warnings } = recordingLog();
  await using mesh = await connect({ ...inMemory({ isolated: true }), log });
  await mesh.publish(topic("joined", schema), value);
  return warnings()[0]?.[1];
}

test("the warning names nested keys without their paths, also of an entity and with an asynchronous schema", async () => {
  const Team = z.object({
    since: z.coerce.date(),
    lead: User,
    members: z.array(User),
    byMail: z.record(z.string(), User),
  });
  const team = {
    since: new Date(0),
    lead: ROW,
    members: [ROW, { id: "2", pin: 1 }],
    byMail: { "ada@example.com": { id: "3", salt: "" } },
    budget: null,
  };
  assert.equal(await keysOf(Team, team), "budget, password, pin, salt");
  assert.equal(await keysOf(User, Object.assign(new class Entity {}(), ROW)), "password");
  assert.equal(await keysOf(User.refine(() => Promise.resolve(true)), ROW), "password");
});

const SILENT_CASES = {
  "an event that fits": [User, { id: "1" }],
  "a key without a value": [User, { id: "1", password: undefined }],
  "a schema that keeps unknown keys": [User.loose(), ROW],
  "a transform that renames a key": [z.any().transform(({ id, password }) => ({ id, hash: password })), ROW],
  "a transform that changes a value": [User.transform(() => ({ id: "2" })), ROW],
  "a transform to a text": [User.transform(({ id }) => id), ROW],
  "a transform to a list": [User.transform(() => []), ROW],
  "a transform to a map": [User.transform((user) => new Map(Object.entries(user))), ROW],
  "a transform of a date": [z.any().transform(() => ({ at: new Date(1) })), { ...ROW, at: new Date(0) }],
  "a transform that shortens a list": [z.array(User).transform((users) => users.slice(0, 1)), [ROW, ROW]],
  "a transform of one field": [
    z.object({ at: z.date().transform(String) }),
    { ...ROW, at: new Date(0) },
  ],
  "a transform of a null": [z.object({ none: z.null().transform(() => ({})) }), { ...ROW, none: null }],
  "a transform of a nested list": [z.object({ tags: z.array(z.int()).transform(() => []) }), {
    ...ROW,
    tags: [1],
  }],
  "a value that the schema replaces": [z.object({ id: z.string().optional().catch(undefined) }), { id: 4 }],
  "a key that is not enumerable": [User, Object.defineProperty({ id: "1" }, "password", { value: "" })],
  "an event whose toJSON decides what is sent": [User, { ...ROW, toJSON: () => ({ id: "1" }) }],
};
for (const [name, [schema, value]] of Object.entries(SILENT_CASES)) {
  test(`there is no warning for ${name}`, async () => assert.equal(await keysOf(schema, value), undefined));
}

test("the comparison runs no getter, and ends at a cycle", () => {
  const { log, warnings } = recordingLog();
  const lazy = Object.defineProperty({ ...ROW }, "id", { enumerable: true, get: assert.fail });
  warnOfUndeclaredKeys({ topic: "lazy", event: lazy, parsed: { id: "1" } }, log);
  const [event, parsed] = [{ ...ROW }, { id: "1" }].map((value) => Object.assign(value, { self: value }));
  warnOfUndeclaredKeys({ topic: "a", event, parsed }, log);
  assert.deepEqual(warnings(), [["lazy", "password"]]);
});

test("the first 10 events of the first 1,000 topics are compared, and 20 keys are named", () => {
  const { log, warnings } = recordingLog();
  const compare = (topic, event) => warnOfUndeclaredKeys({ topic, event, parsed: { id: "1" } }, log);
  for (const fitting of [9, 10]) {
    for (let n = 0; n < fitting; n++) compare(`after ${fitting}`, { id: "1" });
    compare(`after ${fitting}`, ROW);
  }
  assert.deepEqual(warnings(), [["after 9", "password"]]);
  compare("wide", { id: "1", ...Array(30).fill(0) });
  assert.equal(warnings()[1][1].split(", ").length, 20);
  for (let n = 0; n < 1_000; n++) compare(`topic ${n}`, ROW);
  assert.equal(warnings().length, 999);
});

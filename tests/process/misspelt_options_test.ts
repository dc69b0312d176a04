/** A function refuses an unknown option. If correct code may pass further properties, it warns of similar names. */
// test: own process
import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { after, test } from "node:test";
import * as z from "zod";
import { connect, jsonLogger, SILENT, system } from "../../mod.ts";
import {
  auth,
  config,
  configStore,
  kv,
  lock,
  outbox,
  serviceToken,
  sessions,
  table,
  workflows,
} from "../../os/mod.ts";
import { definePlugin } from "../../plugin.ts";
import { createMemoryRegistry } from "../../runtime/registry/memory.ts";
import { fakeContext, inMemory, VirtualClock } from "../../testing.ts";
import { createGateway, staticFiles } from "../../web/gateway/mod.ts";

const mesh = await connect({ ...inMemory({ isolated: true }), log: SILENT });
after(() => mesh[Symbol.asyncDispose]());
const User = z.object({ email: z.string() });
const notes = mesh.use(kv("notes", z.string()));
const sql = new DatabaseSync(":memory:");
const database = { name: "sql", open: () => sql };

/** Returns what a function writes to the console. */
async function warningsOf(use) {
  const [lines, { warn }] = [[], console];
  console.warn = (line) => lines.push(line);
  try {
    await use();
  } finally {
    console.warn = warn;
  }
  return lines;
}

const MISTAKES = {
  "uniqe unique": () => table("users", User, { uniqe: ["email"] }),
  "tlt ttl": () => notes.set("a", "b", { tlt: 1_000 }),
  "tll ttl": () => notes.set("a", "b", { tll: 1_000 }),
  "keepTTL keepTtl": () => notes.update("a", () => "c", { keepTTL: true }),
  "revison revision": () => notes.delete("a", { revison: 1 }),
  "prefx prefix": () => Array.fromAsync(notes.list({ prefx: "a" })),
  "tttl ttl": () => lock("daily", { tttl: 5_000 }),
  "secret secrets": () => config("mail", User, { secret: ["email"] }),
  "scope scopes": () => serviceToken("shop", { scope: ["a"] }),
  "TTL ttl": () => mesh.use(auth).issue({ id: "ada" }, { TTL: 1_000 }),
  "exept except": () => mesh.use(sessions).endAll("ada", { exept: "a" }),
  "verison version": () => mesh.use(configStore).update("mail", { a: 1 }, { author: "ada", verison: 0 }),
  "acount account": () => workflows(mesh, "shop").order("1", { acount: "ada" }),
  "rum run": () => outbox(database, { lane: "service", rum() {} }),
  "dealy delay"() {
    const events = mesh.use(outbox(database));
    sql.exec("BEGIN");
    events.publish(sql, "placed", 1, { dealy: 5 });
    sql.exec("ROLLBACK");
  },
  "folow follow": () => mesh.read("placed", { folow: false }),
  "levle level": () => jsonLogger(() => {}, { levle: "warn" }),
  "fallbak fallback": () => staticFiles(".", { fallbak: "index.html" }),
  "exposed expose": async () => await (await createGateway({ mesh, exposed: "shop" }))[Symbol.asyncDispose](),
  "flag flags": () => definePlugin({ kind: "kv", name: "own", flag: {}, create() {} }),
};

for (const [names, use] of Object.entries(MISTAKES)) {
  const [option, meant] = names.split(" ");
  test(`${option} is refused, and the error names ${meant}`, async () => {
    const message = new RegExp(`^Unknown option "${option}" of .+; there are .*\\b${meant}\\b`);
    await assert.rejects(async () => await use(), { name: "TypeError", message });
  });
}

test("a name that is close to none is refused, too, and nothing is written", async () => {
  assert.throws(() => table("users", User, { description: "All users" }), /"description" of table/);
  await assert.rejects(async () => await notes.set("new", "b", { expires: 5 }), /"expires" of bucket.set/);
  assert.equal(await notes.get("new"), undefined);
});

test("a context may stand for its signal", async () => {
  class Caller {
    metadata = {};
    signal = AbortSignal.abort();
  }
  await (await mesh.use(lock("weekly")).acquire(fakeContext()))[Symbol.asyncDispose]();
  assert.deepEqual(await Array.fromAsync(notes.watch("none", new Caller())), []);
  await assert.rejects(
    async () => await mesh.use(lock("weekly")).acquire({ signal: undefined, wait: 5 }),
    /"wait"/,
  );
  await assert.rejects(async () => await mesh.use(lock("weekly")).acquire({ use() {} }), /"use"/);
});

const SIMILAR_NAMES = {
  "scope scopes in an account": () => mesh.use(auth).issue({ id: "ada", scope: ["a"] }),
  "stor store": async () => createMemoryRegistry({ system: await system(), stor: undefined }),
  "strat start": () => new VirtualClock({ strat: 0 }),
};

for (const [names, use] of Object.entries(SIMILAR_NAMES)) {
  const [option, meant] = names.split(" ");
  test(`${option} gets one warning that names ${meant}`, async () => {
    const [warning, ...further] = await warningsOf(use);
    assert.match(warning, new RegExp(`unknown option "${option}" of .+; did you mean "${meant}"\\?$`));
    assert.deepEqual([...further, ...await warningsOf(use)], []);
  });
}

test("an account may have further properties", async () => {
  assert.deepEqual(await warningsOf(() => mesh.use(auth).issue({ id: "ada", email: "ada@example.com" })), []);
});

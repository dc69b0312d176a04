/** A function refuses an unknown option. If correct code may pass further properties, it refuses similar names. */
import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { after, test } from "node:test";
import * as z from "zod";
import { connect, jsonLogger, SILENT, system, valueKey } from "../../../mod.ts";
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
} from "../../../os/mod.ts";
import { definePlugin } from "../../../plugin.ts";
import { createMemoryRegistry } from "../../../runtime/registry/memory/memory.ts";
import { fakeContext, inMemory, VirtualClock } from "../../../testing.ts";
import { createGateway, staticFiles } from "../../../web/gateway/mod.ts";

const mesh = await connect({ ...inMemory({ isolated: true }), log: SILENT });
after(() => mesh[Symbol.asyncDispose]());
const User = z.object({ email: z.string() });
const notes = mesh.use(kv("notes", z.string()));
const sql = new DatabaseSync(":memory:");
const database = { name: "sql", open: () => sql };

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
  test(`${option} is refused among further properties, and the error names ${meant}`, async () => {
    const message = new RegExp(`^Unknown option "${option}" of .+; did you mean "${meant}"\\?$`);
    await assert.rejects(async () => await use(), { name: "TypeError", message });
    await assert.rejects(async () => await use(), { name: "TypeError", message });
  });
}

test("an account may have further properties", async () => {
  assert.match(await mesh.use(auth).issue({ id: "ada", _id: 7, email: "ada@example.com" }), /^ey/);
});

test("serviceToken needs the services that get the token", () => {
  for (const options of [undefined, { scopes: ["a"] }, { to: "stock" }]) {
    assert.throws(() => serviceToken("shop", options), { name: "TypeError", message: /to: \["stock"\]/ });
  }
});

test("valueKey refuses a default that one call could change for all others", () => {
  const { freeze } = Object;
  const changeable = [[], {}, { roles: [] }, freeze({ roles: [] }), freeze([{}]), new (class User {})()];
  for (const initial of [...changeable, freeze(new Map()), freeze(new Set()), freeze(new Date())]) {
    assert.throws(() => valueKey("user", initial), { name: "TypeError", message: /"user".*undefined/ });
  }
  const circle = {};
  circle.self = circle;
  for (const initial of [undefined, null, "", 0, () => {}, freeze({ roles: freeze([]) }), freeze(circle)]) {
    assert.equal(valueKey("user", initial).initial, initial);
  }
});

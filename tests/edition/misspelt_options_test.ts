/** Functions belong to no class, so they only warn of unknown options. The last test changes the whole process. */
// test: own process
import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { after, test } from "node:test";
import * as z from "zod";
import { connect, createService, jsonLogger, SILENT, system } from "../../mod.ts";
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
import { inMemory, VirtualClock } from "../../testing.ts";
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
  "scope scopes in an account": () => mesh.use(auth).issue({ id: "ada", scope: ["a"] }),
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
  "stor store": async () => createMemoryRegistry({ system: await system(), stor: undefined }),
  "strat start": () => new VirtualClock({ strat: 0 }),
};

for (const [names, use] of Object.entries(MISTAKES)) {
  const [option, meant] = names.split(" ");
  test(`${option} gets one warning that names ${meant}`, async () => {
    const [warning, ...further] = await warningsOf(use);
    assert.match(warning, new RegExp(`unknown option "${option}" of .+; did you mean "${meant}"\\?$`));
    assert.deepEqual([...further, ...await warningsOf(use)], []);
  });
}

test("a name that is close to none may be the program's own, and a context may stand for its signal", async () => {
  class Caller {
    singal = 1;
  }
  const warnings = await warningsOf(async () => {
    table("users", User, { description: "All users", indices: [] });
    await using _lease = await mesh.use(lock("weekly")).acquire(new Caller());
  });
  assert.deepEqual(warnings, []);
});

test("once a service with the edition has started, every unknown name gets a warning, also an earlier one", async () => {
  const warnings = await warningsOf(async () => {
    await using service = createService({ ...inMemory(), name: "shop", edition: 2027, log: SILENT });
    await service.start();
    await notes.set("a", "b", { expires: 5 });
    await mesh.use(auth).issue({ id: "ada", email: "ada@example.com" }, { expiresIn: 5 });
  });
  assert.deepEqual(warnings.map((line) => /"(\w+)" of (\S+)/.exec(line).slice(1).join(" ")), [
    "description table",
    "indices table",
    "expires bucket.set",
    "expiresIn auth.issue",
  ]);
});

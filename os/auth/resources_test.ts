/** Rules that name a bucket, table, lock, topic, config or service. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { VirtualFiles } from "../../testing.ts";
import { AuthWorld, statusOf } from "../../tests/support/worlds/auth_world.ts";
import { kv, lock, osCredentials, type Rule, table } from "../mod.ts";
import { authDefinition, OS_PARTS, serveOs } from "../services.ts";
import { parseStoredRule } from "./internal/rule_store.ts";

async function start(world: AuthWorld, rules: Partial<Rule>[]) {
  const os = await world.serve((service) => serveOs(service));
  const admin = os.client(authDefinition, { credentials: os.use(osCredentials) });
  const { secret } = await admin.createAccount({ id: "team", scopes: ["team"] });
  for (const [at, rule] of rules.entries()) {
    await admin.createRule({ id: `r${at}`, scope: "team", service: "muon.*", ...rule });
  }
  await world.clock.advance(50);
  const env = { MUON_AUTH_ID: "team", MUON_AUTH_SECRET: secret, MUON_KV: "muon:", MUON_DB: "muon:" };
  const team = await world.mesh({ files: new VirtualFiles(world.clock), env });
  /** Whether the guard lets a call pass. */
  const may = async (part: string, endpoint: string, input: unknown) => {
    const call = team.call(`muon.${part}`, endpoint, input, { credentials: team.use(osCredentials) });
    return await statusOf(Array.fromAsync(call)) !== "permission_denied";
  };
  return { admin, team, may };
}

const callsWith = (name: string) =>
  [
    ["kv", "KV.Put", { key: `${name}/a`, value: "MQ==" }],
    ["kv", "KV.Get", { key: `${name}/a` }],
    ["kv", "KV.List", { prefix: `${name}/` }],
    ["kv", "KV.Commit", { steps: [{ key: "orders/b", value: null }, { key: `${name}/b`, value: null }] }],
    ["db", "DB.Read", { table: name, key: "a" }],
    ["db", "DB.Search", { table: name }],
    ["db", "DB.Get", { table: "orders", key: `${name}/a` }],
    ["sync", "Sync.Acquire", { lock: `${name}/1` }],
    ["event", "Event.Create", { topic: name, event: {} }],
    ["event", "Event.Search", { topic: name }],
    ["event", "Event.Search", { topics: ["orders", name] }],
    ["config", "Config.Update", { name, values: {} }],
    ["config", "Config.Update", { name: `${name}@staging`, values: {} }],
    ["config", "Config.Search", { prefix: `${name}@` }],
    ["router", "Rule.Search", { service: name }],
    ["discovery", "Registry.Register", { service: { name } }],
    ["discovery", "Registry.Snapshot", { services: ["orders", name] }],
    ["log", "Log.Read", { service: name }],
    ["monitor", "Monitor.Status", { service: name }],
    ["trace", "Trace.Search", { service: name }],
  ] as const;

/** Calls that would reach payroll, too, though they name orders or nothing. */
const WIDE = [
  ["kv", "KV.List", { prefix: "" }],
  ["kv", "KV.Get", { key: ["orders/a"] }],
  ["event", "Event.Search", { topic: "orders", topics: ["payroll"] }],
  ["config", "Config.Search", {}],
  ["discovery", "Registry.ListServices", { service: "orders" }],
  ["monitor", "Monitor.Services", { service: "orders" }],
  ["router", "Rule.Search", {}],
  ["trace", "Trace.Read", { id: "1".repeat(32) }],
] as const;

for (
  const [kind, rules] of Object.entries({
    grant: [{ resource: "orders" }],
    denial: [{}, { resource: "payroll", access: "denied" }],
  })
) {
  test(`a ${kind} applies to its resource in each of muon's services`, async () => {
    await using world = new AuthWorld();
    const { may } = await start(world, rules);
    for (const call of callsWith("orders")) assert.equal(await may(...call), true, JSON.stringify(call));
    for (const call of [...callsWith("payroll"), ...WIDE]) {
      assert.equal(await may(...call), false, JSON.stringify(call));
    }
    assert.equal(await may("kv", "KV.Get", { key: "orders2/a" }), kind === "denial");
    assert.equal(await may("kv", "KV.List", { prefix: "orders" }), kind === "denial");
    assert.equal(await may("kv", "KV.List", { prefix: "pay" }), false);
    assert.equal(await may("discovery", "Registry.Register", { service: { name: "Payroll" } }), false);
    assert.equal(await may("auth", "Rule.Search", {}), kind === "denial");
  });
}

test("a grant for another resource opens no endpoint that reads or writes", async () => {
  await using world = new AuthWorld();
  const { team, may } = await start(world, [{ resource: "other" }]);
  const input = { key: "a/b", steps: [{ key: "a/b" }] };
  for (const part of OS_PARTS) {
    const [{ endpoints }] = await team.registry.getService(`muon.${part}`);
    for (const { name } of endpoints) {
      assert.equal(await may(part, name, input), /Abilities|Event.Joined|Oauth2.Token/.test(name), name);
    }
  }
});

test("a program with --kv muon: uses its own bucket, table and lock, and no other", async () => {
  await using world = new AuthWorld();
  const { team, admin } = await start(world, [{ resource: "orders" }, { resource: "muon.locks/orders" }]);
  await team.use(kv("orders", z.number())).set("a", 1);
  await team.use(table("orders", z.object({ n: z.number() }))).set("b", { n: 1 });
  await (await team.use(lock("orders")).acquire())[Symbol.asyncDispose]();
  const payroll = team.use(kv("payroll", z.number()));
  await assert.rejects(payroll.set("a", 1), /no rule grants it for payroll\/a/);
  await assert.rejects(team.use(lock("payroll")).acquire(), /no rule grants it/);

  assert.equal((await admin.updateRule({ id: "r0", priority: 1 })).resource, "orders");
  assert.deepEqual(
    (await admin.searchRules({})).rules.map(({ service, resource }) => [service, resource])[0],
    ["muon.*", "orders"],
  );
  await admin.updateRule({ id: "r0", resource: "*" });
  await world.clock.advance(50);
  await payroll.set("a", 1);
  for (const service of ["shop", "*", "muon.auth"]) {
    await assert.rejects(
      admin.createRule({ id: "x", scope: "", service, resource: "a" }),
      /resource needs a service of muon/,
    );
  }
});

test("a stored rule may have its resource in a field, or inside the name of its service", () => {
  const common = { id: "a", scope: "", endpoint: "*", access: "granted", priority: 0 };
  const rule = { ...common, service: "muon.k*", resource: "a#b/*" };
  for (const stored of [rule, { ...common, service: "muon.k%2A#a#b/%2A" }]) {
    assert.deepEqual(parseStoredRule(stored), rule);
  }
});

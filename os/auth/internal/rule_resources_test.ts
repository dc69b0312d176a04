/** Which resource each call of muon's services needs a rule for. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../../mod.ts";
import { definePlugin } from "../../../plugin.ts";
import { elapse } from "../../../tests/support/elapse.ts";
import { AuthWorld } from "../../../tests/support/worlds/auth_world.ts";
import { auth } from "../../mod.ts";
import { serveOs } from "../../services.ts";
import memory from "../../store/drivers/memory.ts";
import { resourcesOf } from "./rule_resources.ts";

/** The call passes the guard. */
const NONE = undefined;

/**
 * Checks calls of a service by a caller who is granted only the resource `mine`.
 *
 * @param calls The names of methods, their input, and the resource that the refusal names.
 */
async function assertNeeds(part: string, calls: [members: string, input: unknown, resource?: string][]) {
  await using world = new AuthWorld();
  const mesh = await world.mesh();
  const service = `muon.${part}`;
  const rule = { scope: "", endpoint: "*", access: "granted", priority: 0 };
  await mesh.use(auth).setRule({ ...rule, id: "mine", service, resource: "mine" });
  await mesh.use(auth).setRule({ ...rule, id: "shop", service: "shop" });
  await world.serve((os) => serveOs(os, [part]));
  const [{ endpoints }] = await mesh.registry.getService(service);
  for (const [members, input, resource] of calls) {
    for (const member of members.split(" ")) {
      const { name } = endpoints.find(({ metadata }) => metadata.member === member);
      const needed = await Array.fromAsync(mesh.call(service, name, input)).then(
        () => NONE,
        ({ status, detail }) =>
          status === "invalid_argument" ? NONE : /grants it for (\S+)\. /.exec(detail)?.[1] ?? detail,
      );
      assert.equal(needed, resource, `${name} ${JSON.stringify(input)}`);
    }
  }
}

test("another's lock may be a fence, but a change of its value or ttl needs a rule", async () => {
  const key = "muon.locks/payroll";
  await assertNeeds("kv", [
    ["commit", { steps: [{ key, revision: 1 }] }, NONE],
    ["commit", { steps: [{ key, revision: 1, ttl: 1 }] }, key],
    ["commit", { steps: [{ key, value: null }] }, key],
    ["commit", { steps: [{ key, value: "MQ==", ttl: 1 }] }, key],
    ["commit", { steps: [{ key: "payroll/muon.locks/", revision: 1 }] }, "payroll/muon.locks/"],
  ]);
});

test("each user of a store may read its readiness and its formats, and may not write them", async () => {
  const similar = ["a/muon.ready", "muon.ready/a", "payroll/!format", "muon.auth/!format/a"];
  await assertNeeds("kv", [
    ["abilities", undefined, NONE],
    ["get", { key: "muon.ready" }, NONE],
    ["get", { key: "muon.config.log/a/!format" }, NONE],
    ["put del", { key: "muon.once/!format" }, "muon.once/!format"],
    ...similar.map((key) => ["get", { key }, key]),
  ]);
});

test("a key, a prefix and each step need a rule, and what is no name needs one for everything", async () => {
  await assertNeeds("kv", [
    ["list watch", { prefix: "a/" }, "a/*"],
    ["list watch", { prefix: ["mine/"] }, "*"],
    ...[undefined, { key: "" }, { key: ["mine"] }].map((input) => ["get put del", input, "*"]),
    ["commit", { steps: [{ key: "mine/a" }, null] }, "*"],
    ["commit", { steps: [] }, NONE],
    ["commit", { steps: "a" }, NONE],
    ["get", { key: "a".repeat(300) }, "a".repeat(200)],
  ]);
});

test("a row needs a rule for its key, and a search one for the whole table", async () => {
  await assertNeeds("db", [
    ["read create update delete", { table: "a", key: "b" }, "a/b"],
    ["search count find index", { table: "a", key: "b" }, "a/*"],
  ]);
});

test("the settings of an environment are a resource below their name", async () => {
  await assertNeeds("config", [
    ["read create update delete rollback auditLog watch", { name: "a@b" }, "a/b"],
    ["search", { prefix: "a@" }, "a/*"],
  ]);
});

test("each topic needs a rule, and an unclear choice of topics one for everything", async () => {
  await assertNeeds("event", [
    ["create read publish cancel search stream", { topic: "a" }, "a"],
    ["search stream", { topic: null, topics: ["mine", "a"] }, "a"],
    ["search", { topic: "a", topics: null }, "a"],
    ...[{}, { topics: [] }, { topics: "mine" }, { topic: "a", topics: ["mine"] }].map((
      input,
    ) => ["search", input, "*"]),
    ["abilities joined", undefined, NONE],
  ]);
});

test("a call about a service or a lock needs a rule for that name", async () => {
  await assertNeeds("discovery", [
    ["register renew deregister", { service: { name: "a" } }, "a"],
    ["getService watch", { service: "a" }, "a"],
    ["snapshot", { services: ["mine", "a"] }, "a"],
    ["snapshot register listServices", {}, "*"],
  ]);
  await assertNeeds("log", [["read", { service: "a" }, "a"]]);
  await assertNeeds("monitor", [["status healthChecks stats watch", { service: "a" }, "a"]]);
  await assertNeeds("router", [["create read update delete search select stats", { service: "a" }, "a"]]);
  await assertNeeds("trace", [["search", { service: "a" }, "a"]]);
  await assertNeeds("sync", [["acquire renew release", { lock: "a" }, "a"]]);
});

test("a call that uses no resource still needs a rule for its service", async () => {
  await using world = new AuthWorld();
  const mesh = await world.mesh();
  const rule = { id: "a", scope: "", service: "muon.db", endpoint: "*", access: "granted", priority: 0 };
  await mesh.use(auth).setRule({ ...rule, resource: "mine" });
  await world.serve((os) => serveOs(os, ["kv", "event", "discovery"]));
  for (
    const call of [
      ["muon.kv", "KV.Abilities"],
      ["muon.kv", "KV.Commit", { steps: [] }],
      ["muon.event", "Event.Abilities"],
      ["muon.discovery", "Registry.Snapshot", { services: [] }],
    ]
  ) await assert.rejects(mesh.call(...call), { status: "unauthenticated", detail: /no rule grants it\. / });
});

test("a denial for a resource also applies to a call that arrives before the rules are read", async () => {
  await using world = new AuthWorld();
  const mesh = await world.mesh();
  const rule = { id: "a", scope: "", service: "muon.kv", endpoint: "*", access: "granted", priority: 0 };
  await mesh.use(auth).setRule(rule);
  await mesh.use(auth).setRule({ ...rule, id: "b", access: "denied", resource: "payroll" });
  let open = () => Promise.reject(new MuonError("unavailable", "away"));
  const create = (context) => open().then(() => memory.create(context));
  const plugins = [definePlugin({ kind: "kv", name: "slow", create })];
  await world.serve((os) => serveOs(os, ["kv"]), { plugins, settings: { kv: "slow" } });
  const back = Promise.withResolvers();
  open = () => back.promise;
  await elapse(world.clock, 1_000);
  const refused = assert.rejects(mesh.call("muon.kv", "KV.Get", { key: "payroll/a" }), /"b" denies it/);
  await elapse(world.clock);
  back.resolve();
  await refused;
});

test("a ring with a name has the resources of a store, and an unknown method uses all of them", () => {
  const call = { service: "muon.ring.carts", input: { key: "a/b" } };
  assert.deepEqual(resourcesOf({ ...call, definition: { member: "get" } }), ["a/b"]);
  assert.deepEqual(resourcesOf(call), ["*"]);
});

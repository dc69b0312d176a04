/** Which values the fields of a rule may have, and which calls they match. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { AuthWorld } from "../../tests/support/worlds/auth_world.ts";
import { auth } from "../mod.ts";

const RULE = { id: "a", scope: "", service: "muon.kv", endpoint: "*", access: "granted", priority: 0 };
const NAMES = {
  valid: ["*", "a", "ab*", "a".repeat(256)],
  invalid: ["", "a b", "*a", "a**", "a".repeat(257), 1],
};

/** Returns a function that gives the id of the rule that decides about a call of `muon.kv`. */
async function deciderFor(world: AuthWorld, rules: object[]) {
  const access = (await world.mesh()).use(auth);
  for (const rule of rules) await access.setRule({ ...RULE, ...rule });
  return async (called) =>
    (await access.decide(undefined, { service: "muon.kv", endpoint: "KV.Get", ...called }))?.id;
}

test("a rule with an invalid field is refused with the name of that field", async () => {
  await using world = new AuthWorld();
  const access = (await world.mesh()).use(auth);
  const fields = {
    id: { valid: ["a.B_1@-", "a".repeat(128)], invalid: ["", "a/b", "a".repeat(129), 1] },
    scope: { valid: ["", "*", "orders:write"], invalid: ["a b", undefined, ["a"]] },
    service: NAMES,
    endpoint: NAMES,
    access: { valid: ["granted", "denied"], invalid: ["", "deny", undefined] },
    priority: { valid: [-1, 0.5], invalid: ["1", NaN, Infinity] },
    resource: {
      valid: ["*", "a/b*", "a".repeat(200)],
      invalid: ["", "a b", "a%2A", "a*b", "a".repeat(201), null],
    },
  };
  for (const [field, { valid, invalid }] of Object.entries(fields)) {
    for (const value of valid) await access.setRule({ ...RULE, [field]: value });
    const error = { status: "invalid_argument", id: "muon.auth", detail: new RegExp(`rule's ${field} must`) };
    for (const value of invalid) {
      await assert.rejects(access.setRule({ ...RULE, [field]: value }), error, `${field} ${value}`);
    }
  }
});

test("only a rule for a service of muon may have a resource", async () => {
  await using world = new AuthWorld();
  const access = (await world.mesh()).use(auth);
  const set = (service) => access.setRule({ ...RULE, service, resource: "a" });
  for (const service of ["muon.*", "muon.discovery", "muon.ring.*", "muon.ring.eu-1.carts"]) {
    await set(service);
  }
  for (const service of ["my.muon.kv", "muon.kv#a", "muon.ring.a#b", "muon.auth"]) {
    await assert.rejects(set(service), /resource needs a service of muon/, service);
  }
});

test("a grant must cover all that a call uses, and a denial only a part, in any case", async () => {
  for (
    const [resource, calls] of Object.entries({
      orders: {
        both: ["orders", "orders/1", "orders/*"],
        denial: ["ORDERS/1", "ord*", "*"],
        none: ["orders2", "order"],
      },
      "orders/": { both: ["orders/1"], denial: ["orders*"], none: ["orders"] },
      "Ord*": { both: ["Ord", "Orders/1"], denial: ["orders", "o*"], none: ["Or", "myOrd"] },
    })
  ) {
    await using world = new AuthWorld();
    const decide = await deciderFor(world, [
      { id: "both", resource, priority: 1, endpoint: "KV.Get" },
      { id: "denial", resource, access: "denied" },
    ]);
    for (const [matched, list] of Object.entries(calls)) {
      for (const used of list) {
        assert.equal(await decide({ resource: used }) ?? "none", matched, `${resource} ${used}`);
        assert.equal(
          await decide({ resource: used, endpoint: "KV.Put" }),
          matched === "none" ? undefined : "denial",
        );
      }
    }
  }
});

test("a call that each user needs is granted by a rule for any resource, and denied by none", async () => {
  await using world = new AuthWorld();
  const decide = await deciderFor(world, [{ resource: "a" }, { id: "b", resource: "b", access: "denied" }]);
  assert.equal(await decide({ resource: "" }), "a");
  assert.equal(await decide({}), undefined, "the call has no resources");
});

test("a denial by a method's name in the code applies only where that name is known", async () => {
  await using world = new AuthWorld();
  const decide = await deciderFor(world, [{ endpoint: "get", access: "denied" }]);
  assert.deepEqual([await decide({ definition: { member: "get" } }), await decide({})], ["a", undefined]);
});

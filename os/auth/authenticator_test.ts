/** How guards use a provider, the rules and the key file, also when one of them fails. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MuonError } from "../../mod.ts";
import { definePlugin } from "../../plugin.ts";
import { PackageError } from "../../runtime/base/system/packages.ts";
import { subjectOf, UserKey } from "../../runtime/base/system/user_key.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { createVirtualSystem, VirtualFiles } from "../../testing.ts";
import { elapse } from "../../tests/support/elapse.ts";
import { debugAsOwner } from "../../tests/support/owner_debug.ts";
import { AuthWorld, bearer, statusOf } from "../../tests/support/worlds/auth_world.ts";
import { shopWith } from "../../tests/support/worlds/shortcuts.ts";
import { accountOf, allow, auth, osCredentials } from "../mod.ts";
import { serveOs } from "../services.ts";
import { OWNER_PROOF } from "./owner.ts";

const RULE = { id: "a", scope: "*", service: "shop", endpoint: "*", access: "granted", priority: 0 };
const UNAVAILABLE = { status: "unavailable", id: "muon.auth" };

const verified = (id) => ({ account: { id, scopes: ["read"], claims: {} }, expires: Infinity });

/** Returns the options of a process whose provider takes each token as the id of an account. */
function withProvider(provider = {}) {
  const create = () => ({ verify: verified, ...provider });
  return { plugins: [definePlugin({ kind: "auth", name: "acme", create })], settings: { auth: "acme:" } };
}

/** Starts a service whose method returns the id of its caller. */
async function start(world, guard, options = withProvider()) {
  const shop = shopWith({ interceptors: [guard] });
  const node = await world.serve((one) => one.handle(shop, { run: (_, ctx) => accountOf(ctx).id }), options);
  return { node, run: (how) => node.call("shop", "Shop.Run", undefined, { retries: 0, ...how }) };
}

describe("tokens", () => {
  test("authorization must be the word Bearer, in any case, and one token", async () => {
    await using world = new AuthWorld();
    const { run } = await start(world, allow("*"));
    for (const authorization of ["Bearer ada", "bEARER   ada"]) {
      assert.equal(await run({ metadata: { authorization } }), "ada");
    }
    for (
      const authorization of ["ada", "Bearer", "Bearerada", "Token ada", "No Bearer ada", "Bearer ada bob"]
    ) {
      await assert.rejects(run({ metadata: { authorization } }), {
        status: "unauthenticated",
        detail: /send it as/,
      });
    }
    await assert.rejects(run({ metadata: { authorization: "Basic ada" } }), {
      status: "unauthenticated",
      detail: /without a token/,
    });
  });

  test("a token is verified again when it expires, and after it has once been refused", async () => {
    await using world = new AuthWorld();
    let asked = 0;
    let isValid = true;
    const verify = (token) => {
      asked++;
      if (!isValid) throw new MuonError("unauthenticated", "withdrawn");
      return { ...verified(token), expires: world.clock.wall() + 1_000, isCurrent: () => isValid };
    };
    const tokens = (await world.mesh(withProvider({ verify }))).use(auth);
    const after = async (ms) => {
      world.clock.jump(ms);
      return `${await statusOf(tokens.verify("ada"))} ${asked}`;
    };
    assert.deepEqual([await after(0), await after(999), await after(1)], ["ok 1", "ok 1", "ok 2"]);
    isValid = false;
    assert.equal(await after(0), "unauthenticated 3");
    isValid = true;
    assert.equal(await after(0), "ok 4");
  });

  test("the accounts of the latest 32,768 short tokens are kept, and no handler can change one", async () => {
    await using world = new AuthWorld();
    const tokens = (await world.mesh(withProvider())).use(auth);
    const first = await tokens.verify("first");
    assert.throws(() => first.scopes.push("admin"), TypeError);
    for (let count = 1; count < 32_768; count++) await tokens.verify(String(count));
    assert.equal(await tokens.verify("first"), first);
    await tokens.verify("last");
    assert.notEqual(await tokens.verify("first"), first);
  });

  test("a provider's malformed account admits nobody", async () => {
    for (const account of [{ id: "ada", scopes: "readers" }, { id: 7, scopes: ["read"] }]) {
      await using world = new AuthWorld();
      const { run } = await start(world, allow("read"), withProvider({ verify: () => ({ account }) }));
      await assert.rejects(run(bearer("ada")), UNAVAILABLE);
      assert.equal(world.logged(/an id and an array of scopes/).length, 1);
    }
  });

  test("a provider's failure is unavailable for callers, and in the log every ten seconds", async () => {
    await using world = new AuthWorld();
    const verify = () => Promise.reject(new MuonError("not_found", "no table"));
    const tokens = (await world.mesh(withProvider({ verify }))).use(auth);
    for (const [ms, lines] of [[0, 1], [9_999, 1], [1, 2]]) {
      await world.clock.advance(ms);
      await assert.rejects(tokens.verify("ada"), { ...UNAVAILABLE, notProcessed: true });
      assert.equal(world.logged(/cannot check callers.*no table/).length, lines);
    }
  });

  test("a provider that only verifies says what it cannot do", async () => {
    await using world = new AuthWorld();
    const verify = (token) => token === "ada" ? verified(token) : Promise.reject(new Error("away"));
    const os = await world.serve((one) => serveOs(one, ["auth"]), withProvider({ verify }));
    const admin = (endpoint, input) =>
      os.call("muon.auth", endpoint, input, { credentials: os.use(osCredentials), retries: 0 });
    await assert.rejects(os.use(auth).issue({ id: "ada" }), {
      status: "unimplemented",
      detail: /issue tokens/,
    });
    await assert.rejects(os.use(auth).revoke("ada"), { status: "unimplemented", detail: /revoke tokens/ });
    await assert.rejects(admin("Account.Search", {}), { status: "unimplemented", detail: /manage accounts/ });
    assert.deepEqual(await admin("Oauth2.Introspect", { token: "ada" }), { active: true });
    await assert.rejects(admin("Oauth2.Introspect", { token: "bob" }), { status: "unavailable" });
  });
});

describe("refusals", () => {
  test("a refusal says what the caller lacks", async () => {
    for (
      const [guard, how, detail] of [
        [allow("*"), {}, /it needs an account\. Send one as authorization/],
        [allow("*", "read"), {}, /it needs the scope read\. /],
        [allow("a", "read", "b"), bearer("ada"), /it needs the scope a and b$/],
        [allow(), bearer("ada"), /the rule "a" denies it$/],
        [allow(), {}, /no rule grants it\. /],
      ]
    ) {
      await using world = new AuthWorld();
      await (await world.mesh()).use(auth).setRule({ ...RULE, access: "denied" });
      await assert.rejects((await start(world, guard)).run(how), { id: "muon.auth", detail });
    }
  });

  test("an event is admitted with its publisher's account, and refused with a damaged one or none", async () => {
    await using world = new AuthWorld();
    const results = [];
    const noted = (next) => async (call) => {
      try {
        await next(call);
      } catch ({ status, detail }) {
        results.push(`${status}: ${detail}`);
      }
    };
    const subscriptions = [{
      topic: "sold",
      member: "run",
      everyNode: true,
      interceptors: [noted, allow("read")],
    }];
    const run = (_, ctx) => void results.push(accountOf(ctx).id);
    const node = await world.serve(
      (one) => one.handle(shopWith({}, { members: [], subscriptions }), { run }),
      withProvider(),
    );
    for (
      const [header, expected] of [
        [{ "Micro-Verified-Account": JSON.stringify(verified("ada").account) }, /^ada$/],
        [{ "Micro-Verified-Account": "{", authorization: "Bearer ada" }, /^unauthenticated: .*is damaged/],
        [{}, /^unauthenticated: .*Its publisher needs a guard/],
      ]
    ) {
      await node.broker.publish("sold", { id: crypto.randomUUID(), header, body: utf8("{}") });
      await elapse(world.clock, 10);
      assert.match(results.shift(), expected);
    }
  });
});

describe("the start", () => {
  test("a provider that lacks its package fails the start, but muon's services only warn once", async () => {
    await using world = new AuthWorld();
    const failing = (error) => withProvider({ ready: () => Promise.reject(error) });
    const lacking = failing(new PackageError("install it"));
    await assert.rejects(start(world, allow("*"), lacking), /"auth" cannot be used: install it/);
    await assert.rejects(start(world, allow(), lacking), /"auth rules" cannot be used: install it/);
    const add = (service) => serveOs(service, ["kv"]);
    await assert.rejects(world.serve(add, failing(new TypeError("wrong URL"))), /wrong URL/);
    const os = await world.serve(add, lacking);
    assert.deepEqual(await os.call("muon.kv", "Debug.Ready"), { failing: {} });
    assert.equal(world.logged(/calls with a token will fail/).length, 1);
  });

  test("a node reports its issuer and its audience", async () => {
    for (const [guard, resource] of [[allow("*"), "auth"], [allow(), "auth rules"]]) {
      await using world = new AuthWorld();
      await start(world, guard);
      const [{ resources }] = await debugAsOwner(world, "Debug.Resources");
      assert.deepEqual(resources.find(({ name }) => name === resource).facts, [
        { name: "issuer", value: "acme:" },
        { name: "audience", value: "muon" },
      ]);
    }
  });

  test("without its store, a guard checks scopes, but admits nobody by rules", async () => {
    const create = () => Promise.reject(new MuonError("unavailable", "away"));
    const options = {
      plugins: [...withProvider().plugins, definePlugin({ kind: "kv", name: "away", create })],
      settings: { auth: "acme:", kv: "away:" },
    };
    for (const [guard, failing] of [[allow("read"), []], [allow(), ["auth rules"]]]) {
      await using world = new AuthWorld();
      const { node, run } = await start(world, guard, options);
      assert.deepEqual(Object.keys((await node.call("shop", "Debug.Ready")).failing), failing);
      if (failing.length === 0) assert.equal(await run(bearer("ada")), "ada");
      else await assert.rejects(run(bearer("ada")), UNAVAILABLE);
    }
  });

  test("a guard that the start has not seen loads the rules at its first call", async () => {
    await using world = new AuthWorld();
    await (await world.mesh()).use(auth).setRule(RULE);
    const { node, run } = await start(world, (next) => allow()(next));
    assert.equal(await run(bearer("ada")), "ada");
    const called = { service: "shop", endpoint: "Shop.Run" };
    assert.deepEqual(
      node.use(auth).decide(verified("ada").account, called),
      RULE,
      "known rules need no promise",
    );
  });
});

describe("the owner's proof", () => {
  async function proofFor(node, service, user) {
    const { address } = (await node.registry.getService(service))[0].nodes[0];
    return {
      [OWNER_PROOF]: await new UserKey(createVirtualSystem(user), "owner").proofFor(
        subjectOf(service, address),
      ),
    };
  }

  test("it opens no service of the application", async () => {
    await using world = new AuthWorld();
    const { node, run } = await start(world, allow("*"));
    assert.equal(await statusOf(run({ metadata: await proofFor(node, "shop", world) })), "unauthenticated");
  });

  test("a valid one is remembered for a second, and only for its service", async () => {
    await using world = new AuthWorld();
    const os = await world.serve((one) => serveOs(one, ["kv", "db"]), withProvider());
    const metadata = await proofFor(os, "muon.kv", world);
    const ask = () => statusOf(os.call("muon.kv", "KV.Abilities", undefined, { metadata }));
    assert.equal(await ask(), "ok");
    assert.equal(
      await statusOf(os.call("muon.db", "DB.Abilities", undefined, { metadata })),
      "unauthenticated",
    );
    world.clock.jump(120_000);
    await world.clock.advance(999);
    assert.equal(await ask(), "ok");
    await world.clock.advance(1);
    assert.deepEqual([await ask(), await ask()], ["unauthenticated", "unauthenticated"]);
  });

  test("a damaged key file admits nobody, and only the log names it", async () => {
    await using world = new AuthWorld();
    const os = await world.serve((one) => serveOs(one, ["kv"]), withProvider());
    const metadata = await proofFor(os, "muon.kv", world);
    const { files, stateDirectory } = createVirtualSystem(world).platform;
    await files.writeAtomic(`${stateDirectory}/muon/key`, utf8(""), { mode: 0o600 });
    await assert.rejects(os.call("muon.kv", "KV.Abilities", undefined, { metadata }), {
      status: "unauthenticated",
      detail: /key file was not accepted: [^/]*its log says why/,
    });
    assert.equal(world.logged(/contains no key/).length, 1);
  });

  test("with another user's proof, the caller's token counts", async () => {
    await using world = new AuthWorld();
    const os = await world.serve((one) => serveOs(one, ["kv"]), withProvider());
    const proof = await proofFor(os, "muon.kv", { clock: world.clock, files: new VirtualFiles(world.clock) });
    const metadata = { ...proof, ...bearer("ada").metadata };
    await assert.rejects(os.call("muon.kv", "KV.Abilities", undefined, { metadata }), /"ada" may not call/);
  });
});

/** Open streams end with their permission. tests/web/open_streams_long_test.ts has the real ports. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { MuonError, recheck, SILENT } from "../../mod.ts";
import { definePlugin } from "../../plugin.ts";
import { createVirtualSystem } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { elapse } from "../../tests/support/elapse.ts";
import { Issuers } from "../../tests/support/fakes/issuers.ts";
import { AuthWorld, bearer, statusOf } from "../../tests/support/worlds/auth_world.ts";
import { shopWith, twoNodes } from "../../tests/support/worlds/shortcuts.ts";
import { authorizeBy, identifyAndRemember, identifyBy } from "../../web/access/authorize.ts";
import { allow, auth, sessions, tokenOf } from "../mod.ts";
import { authenticator } from "./authenticator.ts";
import { testGateway } from "../../tests/support/gateway.ts";

const RULE = { id: "all", scope: "*", service: "shop", endpoint: "*", access: "granted", priority: 0 };

async function* silentAfterOne(signal) {
  yield 1;
  await once(signal, "abort");
}

/** Opens a stream with a token that lasts for a minute. `result` is the status with which it ends. */
async function open(kind, { guard = allow("*"), process, token } = {}) {
  const started = Promise.withResolvers();
  const w = await twoNodes({ kind, interceptors: [guard] }, (input, { signal }) => {
    started.resolve(signal);
    return kind === "client" ? Array.fromAsync(input) : silentAfterOne(signal);
  }, { nodes: 1, process });
  const tokens = w.services[0].use(authenticator);
  await tokens.setRule(RULE);
  await elapse(w.clock, 1);
  token ??= await tokens.issue({ id: "ada" }, { ttl: 60_000 });
  const input = kind === "client" || kind === "bidi" ? silentAfterOne(new EventTarget()) : undefined;
  const call = w.mesh.call("shop", "Shop.Run", input, { ...bearer(token), timeout: Infinity });
  const result = statusOf(Array.fromAsync(call));
  const signal = await started.promise;
  const cancel = () => (call.cancel(), result);
  return { ...w, tokens, token, signal, result, cancel };
}

for (const kind of ["server", "client", "bidi", undefined]) {
  test(`a silent stream of the kind ${kind} ends when its token is revoked, and so does its handler`, async () => {
    await using w = await open(kind);
    await elapse(w.clock, 20_000);
    assert.equal(w.signal.aborted, false);
    await w.mesh.use(auth).revoke(w.token);
    await elapse(w.clock, 10_000);
    assert.deepEqual([await w.result, w.signal.aborted], ["unauthenticated", true]);
  });
}

for (const kind of ["server", "client", "bidi", undefined]) {
  test(`a stream of the kind ${kind} ends at once when its own node revokes its token`, async () => {
    await using w = await open(kind);
    await elapse(w.clock, 1);
    await w.tokens.revoke(w.token);
    assert.equal(w.signal.aborted, true);
    assert.equal(await w.result, "unauthenticated");
  });
}

test("a method with a guard can end its caller's session, and still responds", async () => {
  const logOut = (_, ctx) => ctx.use(sessions).end(tokenOf(ctx));
  await using w = await twoNodes({ interceptors: [allow("*")] }, logOut, { nodes: 1 });
  const token = await w.services[0].use(sessions).start({ id: "ada" });
  const call = () => statusOf(w.mesh.call("shop", "Shop.Run", undefined, bearer(token)));
  assert.deepEqual([await call(), await call()], ["ok", "unauthenticated"]);
});

for (
  const [how, logIn, logOut] of [
    ["end", (node, id) => node.use(sessions).start({ id }), (node, token) => node.use(sessions).end(token)],
    ["endAll", (node, id) => node.use(sessions).start({ id }), (node) => node.use(sessions).endAll("ada")],
    [
      "endAll, without a session,",
      (node, id) => node.use(auth).issue({ id }),
      (node) => node.use(sessions).endAll("ada"),
    ],
    ["revoke", (node, id) => node.use(auth).issue({ id }), (node, token) => node.use(auth).revoke(token)],
  ]
) {
  test(`when ${how} returns, the node has ended the streams of that login, and no others`, async () => {
    const signals = [];
    await using w = await twoNodes(
      { kind: "server", interceptors: [allow("*")] },
      (_, { signal }) => (signals.push(signal), silentAfterOne(signal)),
      { nodes: 1 },
    );
    const [node] = w.services;
    const [token, secondToken, tokenOfBob] = [
      await logIn(node, "ada"),
      await logIn(node, "ada"),
      await logIn(node, "bob"),
    ];
    const streams = [];
    for (const one of [token, token, token, secondToken, tokenOfBob]) {
      const call = w.mesh.call("shop", "Shop.Run", undefined, { ...bearer(one), timeout: Infinity });
      const items = call[Symbol.asyncIterator]();
      await items.next();
      streams.push({ call, result: statusOf(items.next()) });
    }
    streams[0].call.cancel();
    await until(() => signals[0].aborted);
    await logOut(node, token);
    assert.deepEqual(signals.map(({ aborted }) => aborted), [
      true,
      true,
      true,
      how.includes("endAll"),
      false,
    ]);
    assert.equal(await streams[1].result, "unauthenticated");
    for (const { call } of streams) call.cancel();
  });
}

for (const [how, expected] of [["ended", "unauthenticated"], ["refused", "internal"]]) {
  test(`a stream ends with ${expected} if the stream that it relays is ${how}`, async () => {
    const relay = (token, ctx) => ctx.call("shop", "Shop.Run", "", { ...bearer(token), timeout: Infinity });
    await using w = await twoNodes(
      { kind: "server", interceptors: [allow("*")] },
      async function* (token, ctx) {
        yield* token === "" ? silentAfterOne(ctx.signal) : relay(token, ctx);
      },
      { nodes: 1 },
    );
    const tokens = w.services[0].use(authenticator);
    // With a token for each stream, the inner check is certain to fail first.
    const [outer, inner] = [
      await tokens.issue({ id: "ada" }, { ttl: 60_000 }),
      await tokens.issue({ id: "ada" }, { ttl: 60_000 }),
    ];
    const options = { ...bearer(outer), timeout: Infinity };
    const call = w.mesh.call("shop", "Shop.Run", how === "ended" ? inner : "invalid", options);
    const items = call[Symbol.asyncIterator]();
    if (how === "ended") await items.next();
    const result = statusOf(items.next());
    await tokens.revoke(inner);
    await elapse(w.clock, 10_000);
    assert.equal(await result, expected);
  });
}

for (
  const [how, signedOut, expected, within] of [
    ["refuses", () => Promise.reject(new MuonError("permission_denied", "no")), "unauthenticated", 4_000],
    ["returns false", () => false, "unauthenticated", 4_000],
    ["returns null", () => Promise.resolve(null), "unauthenticated", 4_000],
    ["keeps failing", () => Promise.reject(new Error("no database")), "unavailable", 60_000],
  ]
) {
  test(`a stream ends with ${expected} when the check of a program's own guard ${how}`, async () => {
    let check = () => {};
    const guard = (next) => async (call) => {
      await check();
      recheck(call, () => check());
      return allow("*")(next)(call);
    };
    await using w = await open("server", { guard });
    await elapse(w.clock, 20_000);
    assert.equal(w.signal.aborted, false);
    check = signedOut;
    await elapse(w.clock, within);
    assert.deepEqual([await w.result, w.signal.aborted], [expected, true]);
  });
}

test("recheck refuses the result of a check in place of its function", () => {
  assert.throws(() => recheck({}, Promise.resolve(true)), /needs a function/);
});

test("a stream ends when a rule denies it", async () => {
  await using w = await open("server", { guard: allow() });
  await w.tokens.setRule({ ...RULE, access: "denied" });
  await elapse(w.clock, 10_000);
  assert.equal(await w.result, "unauthenticated");
});

test("with keep, a stream outlasts its token, which admits no new call and can still be revoked", async () => {
  await using w = await open("server", { process: { settings: { auth_expired_streams: "keep" } } });
  await elapse(w.clock, 100_000);
  await assert.rejects(w.tokens.verify(w.token), { status: "unauthenticated" });
  await w.tokens.recheck(`Bearer ${w.token}`, { claims: { exp: 0 } });
  await elapse(w.clock, 600_000);
  await assert.rejects(w.tokens.verify(w.token), { status: "unauthenticated" });
  assert.equal(w.signal.aborted, false);
  await w.tokens.revoke(w.token);
  await elapse(w.clock, 10_000);
  assert.equal(await w.result, "unauthenticated");
});

test("with keep, a stream also outlasts the token of a provider that cannot verify expired tokens", async () => {
  const create = ({ system: { clock } }) => {
    const expires = clock.wall() + 10_000;
    const verified = { account: { id: "ada", scopes: [], claims: { exp: expires / 1_000 } }, expires };
    const expired = new MuonError("unauthenticated", "expired");
    return { verify: () => clock.wall() < expires ? Promise.resolve(verified) : Promise.reject(expired) };
  };
  const process = {
    plugins: [definePlugin({ kind: "auth", name: "own", create })],
    settings: { auth: "own", auth_expired_streams: "keep" },
  };
  await using w = await open("server", { process, token: "a" });
  await elapse(w.clock, 100_000);
  assert.equal(await w.cancel(), "canceled");
});

test("a stream ends when its token expires", async () => {
  await using w = await open("server");
  await elapse(w.clock, 58_000);
  assert.equal(w.signal.aborted, false);
  await elapse(w.clock, 10_000);
  assert.equal(await w.result, "unauthenticated");
  const mesh = await w.world.mesh({ settings: { auth_expired_streams: "true" } });
  assert.throws(() => mesh.use(auth), /must be end or keep/);
});

test("at the gateway, auth_expired_streams decides about the expired token of an OpenID provider", async () => {
  for (
    const [chosen, expected] of [["keep", "ok"], ["end", "unauthenticated"], [undefined, "unauthenticated"]]
  ) {
    await using world = new AuthWorld();
    const issuers = new Issuers(world.clock);
    const sign = await issuers.add("https://login.example");
    const { metadata } = bearer(await sign({ exp: Math.floor(world.clock.wall() / 1_000) + 10 }));
    const mesh = await world.mesh({ settings: chosen ? { auth_expired_streams: chosen } : {} });
    const options = {
      mesh,
      system: issuers.system(),
      log: SILENT,
      setting: () => undefined,
      audience: "any",
    };
    const identify = await identifyBy("https://login.example", options);
    const send = () => identifyAndRemember(identify, (name) => metadata[name] ?? null);
    const { current } = await send();
    await elapse(world.clock, 60_000);
    const statuses = [await statusOf(send()), await statusOf(current()), await statusOf(send())];
    assert.deepEqual(statuses, ["unauthenticated", expected, "unauthenticated"]);
  }
});

for (const ending of ["a refusal", "another account", "the client"]) {
  test(`the gateway asks its authorize service until ${ending} ends a stream, and counts one request`, async () => {
    await using world = new AuthWorld();
    const { clock } = world;
    const asked = [];
    let account = { name: "ada" };
    let signal;
    await world.serve((service) =>
      service.handle(shopWith({}, { members: ["run", "authorize"] }), {
        run: (_, ctx) => silentAfterOne(signal = ctx.signal),
        authorize: ({ token }, ctx) => (asked.push([token, ctx.metadata.has("muon-recheck")]), account),
      })
    );
    const mesh = await world.mesh();
    const system = createVirtualSystem({ clock });
    const authorize = await authorizeBy("shop", { mesh, system, log: SILENT, setting: () => undefined });
    await using gateway = await testGateway({
      mesh,
      clock,
      authorize,
      expose: "shop",
      rate: "1/h",
      trustedProxies: 0,
    });
    const headers = { ...bearer("a").metadata, accept: "text/event-stream" };
    const response = await gateway.fetch(
      new Request("http://127.0.0.1/shop/run", { method: "POST", headers }),
    );
    await elapse(clock, 100_000);
    assert.deepEqual([asked[0], asked[1], signal.aborted], [["a", false], ["a", true], false]);
    if (ending === "the client") await response.body.cancel();
    else {
      account = ending === "a refusal" ? undefined : { name: "bob" };
      await elapse(clock, 10_000);
      assert.match(await response.text(), /permission for this call has ended/);
    }
    await until(() => signal.aborted);
    asked.length = 0;
    await elapse(clock, 10_000);
    assert.deepEqual(asked, []);
  });
}

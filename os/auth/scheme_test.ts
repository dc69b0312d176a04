/** `--auth_scheme`, in each place that reads a token. */
// test: once
import assert from "node:assert/strict";
import { once as onceEmitted } from "node:events";
import { test } from "node:test";
import { connect, Metadata, SILENT } from "../../mod.ts";
import { redact } from "../../runtime/base/log/redact.ts";
import { createVirtualSystem, fakeContext, inMemory } from "../../testing.ts";
import { elapse } from "../../tests/support/elapse.ts";
import { Issuers } from "../../tests/support/fakes/issuers.ts";
import { AuthWorld, bearer, statusOf } from "../../tests/support/worlds/auth_world.ts";
import { shopWith, twoNodes } from "../../tests/support/worlds/shortcuts.ts";
import { authorizeBy } from "../../web/access/authorize.ts";
import { accountOf, allow, allowAnyone, allowPublic, auth, tokenOf } from "../mod.ts";

const process = { settings: { auth_scheme: "Token" } };
const sent = (token, scheme = "Token") => ({ metadata: { authorization: `${scheme} ${token}` } });
const whoCalls = (_, ctx) => accountOf(ctx)?.id ?? "nobody";

test("a guard reads the chosen scheme and Bearer, also after forwarding, and refuses other schemes", async () => {
  await using w = await twoNodes(
    { interceptors: [allowAnyone] },
    (relays, ctx) => relays ? ctx.client("shop").run(false) : whoCalls(relays, ctx),
    { process, forward: ["authorization"] },
  );
  const token = await w.mesh.use(auth).issue({ id: "ada" });
  for (const scheme of ["Token", "token", "Bearer"]) {
    assert.equal(await w.shop.run(true, sent(token, scheme)), "ada");
  }
  assert.equal(await w.shop.run(true), "nobody");
  await assert.rejects(w.shop.run(false, sent(token, "JWT")), /send it as authorization: Token TOKEN/);
  for (const wrong of [sent("a.b.c"), sent(token, "My Token"), sent(`${token} more`)]) {
    await assert.rejects(w.shop.run(false, wrong), { status: "unauthenticated" });
  }
});

test("tokenOf reads another scheme only with the setting", async () => {
  for (const [options, expected] of [[{ process }, "abc"], [{}, "none"]]) {
    await using w = await twoNodes(
      { interceptors: [allowPublic] },
      (_, ctx) => tokenOf(ctx) ?? "none",
      options,
    );
    assert.equal(await w.shop.run(1, sent("abc")), expected);
  }
  assert.equal(tokenOf(fakeContext(sent("abc"))), undefined);
  assert.equal(tokenOf({ metadata: Metadata.from(sent("abc").metadata) }), undefined);
});

test("with keep, a stream outlasts its token, and ends when that is revoked", async () => {
  await using w = await twoNodes({ kind: "server", interceptors: [allow("*")] }, async function* (_, ctx) {
    yield 1;
    await onceEmitted(ctx.signal, "abort");
  }, { process: { settings: { ...process.settings, auth_expired_streams: "keep" } } });
  const token = await w.mesh.use(auth).issue({ id: "ada" }, { ttl: 1_000 });
  const items = w.shop.run(1, { ...sent(token), timeout: Infinity })[Symbol.asyncIterator]();
  await items.next();
  const ended = items.next().catch(({ detail }) => detail);
  await elapse(w.clock, 10_000);
  await w.mesh.use(auth).revoke(token);
  await elapse(w.clock, 10_000);
  assert.match(await ended, /it was revoked/);
});

test("the gateway reads the scheme for muon's tokens, for an issuer's, and for a service that decides", async () => {
  await using world = new AuthWorld();
  await world.serve((service) =>
    service.handle(shopWith({}, { members: ["authorize"] }), { authorize: ({ token }) => ({ name: token }) })
  );
  const mesh = await world.mesh(process);
  const issuers = new Issuers(world.clock);
  const sign = await issuers.add("https://login.example");
  const tokens = {
    "auth:": await mesh.use(auth).issue({ id: "ada" }),
    "https://login.example": await sign({ aud: "muon" }),
    shop: "ada",
  };
  const setting = (name) => ({ ...process.settings, auth_audience: "muon" })[name];
  for (const [source, token] of Object.entries(tokens)) {
    const authorize = await authorizeBy(source, { mesh, system: issuers.system(), log: SILENT, setting });
    const ask = ({ metadata }) => authorize({ header: (name) => metadata[name] ?? null }, {});
    assert.deepEqual(
      [(await ask(sent(token))).name, (await ask(bearer(token))).name],
      ["ada", "ada"],
      source,
    );
    assert.equal(await statusOf(ask(sent(token, "JWT"))), "unauthenticated");
  }
});

test("a program's own setting auth_scheme that is no scheme of tokens gets a warning, and Bearer works", async () => {
  const own = { name: "partner", open: ({ setting }) => setting("auth_scheme") };
  for (const auth_scheme of ["Token secret", "Token,JWT", "Basic"]) {
    const process = { settings: { auth_scheme } };
    await using w = await twoNodes({ interceptors: [allowAnyone] }, whoCalls, { nodes: 1, process });
    assert.equal(w.services[0].use(own), auth_scheme);
    assert.equal(w.world.logged(/"warn".*auth_scheme/).length, 1);
    assert.deepEqual(w.world.logged(/secret/), []);
    const token = await w.mesh.use(auth).issue({ id: "ada" });
    assert.equal(await w.shop.run(1, bearer(token)), "ada");
    assert.equal(await w.shop.run(1, sent(token, "Basic")), "nobody");

    const options = { mesh: w.mesh, system: new Issuers(w.clock).system(), log: SILENT };
    const authorize = await authorizeBy("auth:", { ...options, setting: (name) => process.settings[name] });
    const { metadata } = bearer(token);
    assert.equal((await authorize({ header: (name) => metadata[name] ?? null }, {})).name, "ada");
  }
});

test("nor does a program's own setting trace_payloads fail the start", async () => {
  const system = createVirtualSystem({ env: { MUON_TRACE_PAYLOADS: "errors" } });
  await using mesh = await connect({
    ...inMemory({ isolated: true }),
    log: SILENT,
    system,
    environment: true,
  });
  assert.equal(mesh.use({ name: "own", open: ({ setting }) => setting("trace_payloads") }), "errors");
});

test("the log hides a token of any scheme", () => {
  assert.equal(
    redact("sent Authorization: Token e30.eyJzdWIiOiJhZGEifQ.c2ln"),
    "sent Authorization: Token [redacted]",
  );
  assert.equal(redact("authorization: not granted"), "authorization: not granted");
});

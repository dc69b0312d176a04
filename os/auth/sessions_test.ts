import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { elapse } from "../../tests/support/elapse.ts";
import { AuthWorld, bearer, statusOf } from "../../tests/support/worlds/auth_world.ts";
import { shopWith } from "../../tests/support/worlds/shortcuts.ts";
import { stores } from "../kv/stores.ts";
import { allow, auth, sessions } from "../mod.ts";
import { AUTH_BUCKET, REVOKED_PREFIX, SESSIONS_PREFIX } from "./layout.ts";

const MINUTE = 60_000;
const ADA = { id: "ada" };
const REFUSED = "unauthenticated";

/** One process keeps the sessions, and another process checks their tokens. */
async function start(settings = {}) {
  const world = new AuthWorld();
  const shop = await world.serve(
    (service) =>
      service.handle(shopWith({ kind: "server", interceptors: [allow("*")] }), {
        async *run(_, { signal }) {
          yield 1;
          await once(signal, "abort");
        },
      }),
    { settings },
  );
  const mesh = await world.mesh();
  const kv = await mesh.use(stores).of(AUTH_BUCKET).open();
  return Object.assign(world, {
    kv,
    logins: mesh.use(sessions),
    tokens: mesh.use(auth),
    keys: (prefix) => Array.fromAsync(kv.list(prefix), ({ key }) => key),
    async statuses(...tokens) {
      await elapse(world.clock, 1);
      return await Promise.all(tokens.map((token) => statusOf(shop.use(auth).verify(token))));
    },
    async stream(token) {
      const items = mesh.call("shop", "Shop.Run", undefined, { ...bearer(token), timeout: Infinity })
        [Symbol.asyncIterator]();
      await items.next();
      const stream = { state: "open" };
      stream.ended = items.next().catch(({ detail }) => stream.state = detail);
      return stream;
    },
    /** Runs an action just before the next write to a prefix. */
    beforeWrite(prefix, action) {
      const { commit } = kv;
      kv.commit = async (steps, options) => {
        if (steps[0].key.startsWith(prefix)) {
          kv.commit = commit;
          await action();
        }
        return await commit.call(kv, steps, options);
      };
    },
  });
}

test("a logout ends the earlier tokens and streams of its session, and no other session", async () => {
  await using w = await start();
  const [first, other] = [await w.logins.start(ADA), await w.logins.start(ADA)];
  const stream = await w.stream(first);
  const second = await w.logins.extend(first);
  assert.deepEqual(await w.statuses(first, second), ["ok", "ok"]);
  await w.logins.end(second, { author: "ada" });
  await w.logins.end(first);
  assert.deepEqual(await w.statuses(first, second, other), [REFUSED, REFUSED, "ok"]);
  await elapse(w.clock, 10_000);
  assert.match(await stream.ended, /revoked/);
  assert.deepEqual(w.logged(/session\.ended/).map((line) => JSON.parse(line).author), ["ada"]);
});

test("a logout with an expired token lasts as long as the longest token, and then leaves nothing", async () => {
  await using w = await start();
  const short = await w.logins.start(ADA, { ttl: MINUTE });
  const long = await w.logins.extend(short, { ttl: 15 * MINUTE });
  await w.logins.extend(short);
  await w.clock.advance(2 * MINUTE);
  await assert.rejects(w.logins.extend(short), { status: REFUSED });
  await w.logins.end(short);
  await w.clock.advance(12 * MINUTE);
  assert.deepEqual(await w.statuses(long), [REFUSED]);
  await w.clock.advance(7 * MINUTE);
  assert.deepEqual([...await w.keys(SESSIONS_PREFIX), ...await w.keys(REVOKED_PREFIX)], []);
});

test("revoke ends only one token of a session, which can still log the session out", async () => {
  await using w = await start();
  const first = await w.logins.start(ADA);
  const second = await w.logins.extend(first);
  await w.tokens.revoke(first);
  assert.deepEqual(await w.statuses(first, second), [REFUSED, "ok"]);
  await w.logins.end(first);
  assert.deepEqual(await w.statuses(second), [REFUSED]);
});

test("the token of a session is verified only once", async () => {
  await using w = await start();
  const token = await w.logins.start(ADA);
  await elapse(w.clock, 1);
  assert.equal(await w.tokens.verify(token), await w.tokens.verify(token));
});

test("a further token keeps what the options do not change", async () => {
  await using w = await start();
  const describe = async (token) => {
    const { scopes, claims: { sid, auth_time, plan, exp, iat } } = await w.tokens.verify(token);
    return { scopes, sid, auth_time, plan, seconds: exp - iat };
  };
  const first = await w.logins.start({ ...ADA, scopes: ["a"], claims: { plan: "free" } }, { ttl: MINUTE });
  const { sid } = await describe(first);
  const login = { sid, auth_time: Math.floor(w.clock.wall() / 1_000) };
  await w.clock.advance(5_000);
  assert.deepEqual(await describe(await w.logins.extend(first)), {
    ...login,
    scopes: ["a"],
    plan: "free",
    seconds: 60,
  });
  const changed = await w.logins.extend(first, {
    ttl: 9_000,
    scopes: [],
    claims: { plan: "paid", sid: "x" },
  });
  assert.deepEqual(await describe(changed), { ...login, scopes: [], plan: "paid", seconds: 9 });
});

test("endAll ends every session of one account, and a new login works at once", async () => {
  await using w = await start();
  const many = [];
  while (many.length < 103) many.push(await w.logins.start(ADA));
  const kept = many.pop();
  const others = [await w.logins.start({ id: "ada/2" }), await w.tokens.issue(ADA)];
  await w.logins.endAll("ada", { except: kept });
  assert.deepEqual(new Set(await w.statuses(...many)), new Set([REFUSED]));
  assert.deepEqual(await w.statuses(kept, ...others), ["ok", "ok", REFUSED]);
  await w.logins.endAll("ada");
  assert.deepEqual(await w.statuses(kept, await w.logins.start(ADA)), [REFUSED, "ok"]);
  for (const id of [ADA, ""]) await assert.rejects(w.logins.endAll(id), /needs the id of an account/);
});

test("with keep, a stream outlasts its token, but not its session", async () => {
  await using w = await start({ auth_expired_streams: "keep" });
  const first = await w.logins.start(ADA, { ttl: 10_000 });
  const stream = await w.stream(first);
  await w.logins.extend(first, { ttl: 40_000 });
  await elapse(w.clock, 35_000);
  assert.equal(stream.state, "open");
  await elapse(w.clock, 15_000);
  assert.match(await stream.ended, /its session has expired/);
});

test("an extension that a logout overtakes returns no token", async () => {
  await using w = await start();
  const token = await w.logins.start(ADA);
  w.beforeWrite(SESSIONS_PREFIX, () => w.logins.end(token));
  await assert.rejects(w.logins.extend(token), /its session has ended/);
});

test("a logout that an extension overtakes also ends the new token", async () => {
  await using w = await start();
  const token = await w.logins.start(ADA, { ttl: MINUTE });
  let long;
  w.beforeWrite(SESSIONS_PREFIX, async () => long = await w.logins.extend(token, { ttl: 15 * MINUTE }));
  await w.logins.end(token);
  await w.clock.advance(10 * MINUTE);
  await assert.rejects(w.tokens.verify(long), /revoked/);
});

test("a logout that fails halfway can be repeated", async () => {
  await using w = await start();
  const token = await w.logins.start(ADA);
  w.beforeWrite(REVOKED_PREFIX, () => Promise.reject(new TypeError("broken")));
  await assert.rejects(w.logins.endAll("ada"), /broken/);
  await w.logins.endAll("ada");
  assert.deepEqual(await w.statuses(token), [REFUSED]);
});

test("a session that a restored store lacks cannot be extended, but can be ended", async () => {
  await using w = await start();
  const token = await w.logins.start(ADA);
  await w.kv.commit((await w.keys(SESSIONS_PREFIX)).map((key) => ({ key, value: null })));
  await assert.rejects(w.logins.extend(token), /its session has ended/);
  await w.logins.end(token);
  await w.clock.advance(10 * MINUTE);
  assert.deepEqual(await w.statuses(token), [REFUSED]);
});

test("a token without a session is revoked alone, and a token that is not valid ends nothing", async () => {
  await using w = await start();
  const issue = () => w.tokens.issue({ ...ADA, claims: { sid: "own" } });
  const [plain, sibling, token] = [await issue(), await issue(), await w.logins.start(ADA)];
  await assert.rejects(w.logins.extend(plain), /belongs to no session/);
  await assert.rejects(w.logins.extend(undefined), /is missing/);
  for (const given of [plain, undefined, "", token.replace(/[^.]+$/, plain.split(".")[2])]) {
    await w.logins.end(given);
  }
  assert.deepEqual(await w.statuses(plain, sibling, token), [REFUSED, "ok", "ok"]);
});

test("an identity provider keeps its sessions itself", async () => {
  await using world = new AuthWorld();
  const mesh = await world.mesh({ settings: { auth: "https://login.example" } });
  await assert.rejects(mesh.use(sessions).endAll("ada"), { status: "unimplemented" });
});

test("a token keeps the audience that it was given, and can be revoked", async () => {
  await using world = await start({ auth_audience: "invitation" });
  const { tokens } = world;
  const invitation = await tokens.issue({ ...ADA, claims: { aud: "invitation" } });
  assert.equal(await statusOf(tokens.verify(invitation)), REFUSED);
  assert.deepEqual(await world.statuses(invitation, await tokens.issue(ADA)), ["ok", REFUSED]);
  await tokens.revoke(invitation);
  assert.deepEqual(await world.statuses(invitation), [REFUSED]);
});

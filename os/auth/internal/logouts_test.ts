import assert from "node:assert/strict";
import { test } from "node:test";
import { elapse } from "../../../tests/support/elapse.ts";
import { AuthWorld, statusOf } from "../../../tests/support/worlds/auth_world.ts";
import { stores } from "../../kv/stores.ts";
import { auth, sessions } from "../../mod.ts";
import { signJwt, unverifiedClaims } from "../jwt.ts";
import { provider } from "./provider.ts";
import { AUTH_BUCKET, LOGOUTS_PREFIX, REVOKED_PREFIX } from "../layout.ts";

const DAY = 86_400_000;
const REFUSED = "unauthenticated";

/** One process issues tokens and logs out, and another process checks the tokens. */
async function start() {
  const world = new AuthWorld();
  const [mesh, checker] = [await world.mesh(), await world.mesh()];
  const kv = await mesh.use(stores).of(AUTH_BUCKET).open();
  return Object.assign(world, {
    kv,
    tokens: mesh.use(auth),
    signer: await checker.use(provider),
    issue: (id = "ada", claims = {}) => mesh.use(auth).issue({ id, claims }, { ttl: 30 * DAY }),
    endAll: (options) => mesh.use(sessions).endAll("ada", options),
    async statuses(...tokens) {
      await elapse(world.clock, 1);
      return await Promise.all(tokens.map((token) => statusOf(checker.use(auth).verify(token))));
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

test("endAll ends the earlier tokens of its account, and no later one, even within a millisecond", async () => {
  await using world = await start();
  const [first, ofGrace] = [await world.issue(), await world.issue("grace")];
  assert.deepEqual(await world.statuses(first), ["ok"]);
  await world.endAll();
  const second = await world.issue("ada", { muon_logout: Number.MAX_SAFE_INTEGER });
  assert.equal(await statusOf(world.tokens.verify(second)), "ok");
  await world.endAll();
  assert.equal(await statusOf(world.tokens.verify(second)), REFUSED);
  const third = await world.issue();
  assert.equal(typeof (await unverifiedClaims(third)).muon_logout, "number");
  assert.deepEqual(await world.statuses(first, second, third, ofGrace), [REFUSED, REFUSED, "ok", "ok"]);
});

test("the token in except stays valid, unless an earlier logout has ended it", async () => {
  await using world = await start();
  const [spared, other] = [await world.issue(), await world.issue()];
  await world.endAll({ except: spared });
  assert.deepEqual(await world.statuses(spared, other), ["ok", REFUSED]);
  await world.endAll({ except: other });
  assert.deepEqual(await world.statuses(spared, other), [REFUSED, REFUSED]);
});

test("a token stays ended after the watched copy of the logout has expired", async () => {
  await using world = await start();
  const [young, old] = [await world.issue(), await world.issue()];
  assert.deepEqual(await world.statuses(young), ["ok"]);
  await world.clock.advance(2 * DAY);
  assert.deepEqual(await world.statuses(old), ["ok"]);
  await world.endAll();
  const later = await world.issue();
  await world.clock.advance(DAY + 200_000);
  assert.equal((await Array.fromAsync(world.kv.list(REVOKED_PREFIX))).length, 1);
  await world.clock.advance(DAY);
  assert.deepEqual(await Array.fromAsync(world.kv.list(REVOKED_PREFIX)), []);
  assert.deepEqual(await world.statuses(young, old, later), [REFUSED, REFUSED, "ok"]);
  // An open stream checks its token in this way.
  const ofStreams = await Promise.all(
    [old, later].map((token) => statusOf(world.signer.verifyExpired(token))),
  );
  assert.deepEqual(ofStreams, [REFUSED, "ok"]);
});

test("a young token needs no read of the store, and an old one needs one read a day", async () => {
  await using world = await start();
  const token = await world.issue();
  const { get } = world.kv;
  let reads = 0;
  world.kv.get = (
    key,
    options,
  ) => (reads += Number(key.startsWith(LOGOUTS_PREFIX)), get.call(world.kv, key, options));
  const readsAfter = async (ms) => (await world.clock.advance(ms), await world.tokens.verify(token), reads);
  assert.deepEqual([await readsAfter(DAY - 2_000), await readsAfter(2_000), await readsAfter(DAY - 1)], [
    0,
    1,
    1,
  ]);
});

test("a token of 0.1.0 is judged by the second in which it was issued", async () => {
  await using world = await start();
  await world.issue();
  const key = JSON.parse(new TextDecoder().decode((await world.kv.get("muon.auth/secrets/key")).value));
  const iat = Math.floor(world.clock.wall() / 1_000) + 1;
  await world.clock.advance(iat * 1_000 - world.clock.wall());
  await world.endAll();
  const issuedAt = (iat) => signJwt({ sub: "ada", aud: "muon", jti: `${iat}`, iat, exp: iat + 60 }, key);
  assert.deepEqual(await world.statuses(await issuedAt(iat), await issuedAt(iat + 1)), [REFUSED, "ok"]);
});

for (const prefix of [LOGOUTS_PREFIX, REVOKED_PREFIX]) {
  test(`of two logouts that race for ${prefix}, the later one counts`, async () => {
    await using world = await start();
    let between;
    world.beforeWrite(prefix, async () => {
      if (prefix === REVOKED_PREFIX) between = await world.issue();
      await world.endAll();
      between ??= await world.issue();
    });
    await world.endAll();
    assert.deepEqual(await world.statuses(between, await world.issue()), [REFUSED, "ok"]);
  });
}

test("a revocation lasts as long as its token, also reaches an expired one, and ignores other texts", async () => {
  await using world = await start();
  const [long, expired] = [await world.issue(), await world.tokens.issue({ id: "ada" }, { ttl: 1_000 })];
  await world.clock.advance(60_000);
  for (const token of [long, expired, "no token"]) await world.tokens.revoke(token);
  await world.statuses();
  assert.equal(await statusOf(world.signer.verifyExpired(expired)), REFUSED);
  await world.clock.advance(DAY);
  assert.deepEqual(await world.statuses(long), [REFUSED]);
});

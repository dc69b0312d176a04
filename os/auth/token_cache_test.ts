/** How many verified tokens are kept, and that nothing that is kept admits a token after its end. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { type Context, Method, Service } from "../../mod.ts";
import { VirtualClock } from "../../testing.ts";
import { elapse } from "../../tests/support/elapse.ts";
import { Issuers } from "../../tests/support/fakes/issuers.ts";
import { AuthWorld, bearer } from "../../tests/support/worlds/auth_world.ts";
import { accountOf, allow, auth, osCredentials, sessions } from "../mod.ts";
import { authDefinition, serveOs } from "../services.ts";
import { TokenCache } from "./token_cache.ts";

const HOUR = 3_600_000;

describe("the size of the cache", () => {
  /** Each token lasts for an hour after it is verified. */
  function start(size: number) {
    const clock = new VirtualClock();
    const state = { verified: 0, isCurrent: true };
    const verify = (id: string) => {
      state.verified++;
      const account = { id, scopes: [], claims: { exp: 0 } };
      return Promise.resolve({ account, expires: clock.wall() + HOUR, isCurrent: () => state.isCurrent });
    };
    const cache = new TokenCache(
      { verify, verifyExpired: verify, endsExpiredStreams: false, scheme: "Bearer" },
      clock,
    );
    const tokenOf = (user: number) => `Bearer ${user}`.padEnd(size, "x");
    /** Returns how many of the users' tokens had to be verified. */
    const visit = async (from: number, to = from + 1) => {
      const before = state.verified;
      for (let user = from; user < to; user++) await cache.authenticate(tokenOf(user));
      return state.verified - before;
    };
    return { clock, state, cache, tokenOf, visit };
  }

  test("it keeps 32 MiB of tokens, of which each counts at least 1 KiB, and then drops the oldest", async () => {
    const { visit } = start(20);
    assert.equal(await visit(0, 32_768), 32_768);
    assert.equal(await visit(0, 32_768), 0);
    await visit(32_768);
    assert.equal(await visit(1, 32_769), 0);
    assert.equal(await visit(0), 1);
  });

  test("it keeps 10,000 tokens of any size", async () => {
    const { visit } = start(4_000);
    await visit(0, 10_001);
    assert.equal(await visit(1, 10_001), 0);
    assert.equal(await visit(0), 1);
  });

  test("a token that is verified again, or by two calls at once, takes its room only once", async () => {
    const { state, visit } = start(20);
    await Promise.all([visit(0), visit(0)]);
    state.isCurrent = false;
    assert.equal(await visit(0), 1);
    state.isCurrent = true;
    await visit(1, 32_768);
    assert.equal(await visit(0, 32_768), 0);
  });

  test("beyond 10,000 tokens, it drops those that have expired", async () => {
    const { clock, state, cache, tokenOf, visit } = start(100);
    await visit(0, 12_000);
    await clock.advance(HOUR);
    await visit(12_000);
    // Only an open stream can tell whether an expired token is still known.
    const isKnown = async (user: number) => {
      const before = state.verified;
      await cache.recheck(tokenOf(user), { id: "", scopes: [], claims: { exp: 0 } });
      return state.verified === before;
    };
    assert.deepEqual([await isKnown(2_001), await isKnown(2_000)], [true, false]);
  });
});

describe("a token that the connection has stored and the service has verified", () => {
  /** Makes the tokens long enough for a connection to store them. */
  const claims = { groups: "g".repeat(500) };
  const REFUSED = "unauthenticated";

  @Service("door")
  class Door {
    @Method({ output: z.string(), interceptors: [allow("*")] })
    who(_: void, ctx: Context) {
      return accountOf(ctx)!.id;
    }
  }

  async function start() {
    const world = new AuthWorld();
    await world.serve((service) => service.handle(Door));
    const mesh = await world.mesh();
    const door = mesh.client<Door>("door", { retries: 0 });
    /** Calls with each token three times, which must have the same result, and returns the accounts or statuses. */
    const callers = async (...tokens: string[]) => {
      await elapse(world.clock);
      const round = () =>
        Promise.all(tokens.map((token) => door.who(undefined, bearer(token)).catch(({ status }) => status)));
      const first = await round();
      assert.deepEqual([await round(), await round()], [first, first]);
      return first;
    };
    return Object.assign(world, { callers, tokens: mesh.use(auth), logins: mesh.use(sessions) });
  }

  test("ends when it expires", async () => {
    await using w = await start();
    const ada = await w.tokens.issue({ id: "ada", claims }, { ttl: 5_000 });
    const bob = await w.tokens.issue({ id: "bob", claims });
    assert.deepEqual(await w.callers(ada, bob), ["ada", "bob"]);
    // Clocks may differ by 30 s.
    await elapse(w.clock, 35_000);
    assert.deepEqual(await w.callers(ada, bob), [REFUSED, "bob"]);
  });

  test("ends when it is revoked, and at a logout", async () => {
    await using w = await start();
    const ada = await w.tokens.issue({ id: "ada", claims });
    const bob = await w.logins.start({ id: "bob", claims });
    assert.deepEqual(await w.callers(ada, bob), ["ada", "bob"]);
    await w.tokens.revoke(ada);
    assert.deepEqual(await w.callers(ada, bob), [REFUSED, "bob"]);
    await w.logins.end(bob);
    assert.deepEqual(await w.callers(ada, bob), [REFUSED, REFUSED]);
  });

  test("ends with its key, which then admits no other token either", async () => {
    await using w = await start();
    const os = await w.serve((service) => serveOs(service, ["auth"]));
    const issue = (id: string) => w.tokens.issue({ id, claims });
    const [ada, unseen] = [await issue("ada"), await issue("eve")];
    assert.deepEqual(await w.callers(ada), ["ada"]);
    await os.client(authDefinition, { credentials: os.use(osCredentials) }).rotateKey({ grace: 0 });
    assert.deepEqual(await w.callers(ada, unseen, await issue("bob")), [REFUSED, REFUSED, "bob"]);
  });
});

test("a provider's new key replaces the imported key with the same id", async () => {
  await using world = new AuthWorld();
  const issuers = new Issuers(world.clock);
  const url = "https://login.example";
  const signBefore = await issuers.add(url);
  const mesh = await world.mesh({ system: issuers.system(), settings: { auth: url, auth_audience: "app" } });
  const who = (token: string) => mesh.use(auth).verify(token).then(({ id }) => id, ({ status }) => status);
  const claims = { aud: "app", exp: Math.floor((world.clock.wall() + 3 * HOUR) / 1_000) };
  const [known, unseen] = [await signBefore(claims), await signBefore({ ...claims, sub: "eve" })];
  assert.equal(await who(known), "ada");
  const signAfter = await issuers.add(url);
  await world.clock.advance(HOUR);
  assert.deepEqual(
    [await who(known), await who(unseen), await who(await signAfter({ ...claims, sub: "bob" }))],
    ["unauthenticated", "unauthenticated", "bob"],
  );
});

test("a token ends its stream from the second of its expiry, and one without a numeric expiry never does", async () => {
  const clock = Object.assign(new VirtualClock(), { wall: () => 100_000 });
  const verify = (id) => Promise.resolve({ account: { id, scopes: [] }, expires: Infinity });
  const tokens = new TokenCache({ verify, endsExpiredStreams: true, scheme: "Bearer" }, clock);
  const recheck = (claims) => tokens.recheck("Bearer ada", { claims });
  await assert.rejects(recheck({ exp: 100 }), /it has expired/);
  for (const claims of [{ exp: 101 }, { exp: null }, {}, undefined]) {
    assert.equal((await recheck(claims)).id, "ada");
  }
});

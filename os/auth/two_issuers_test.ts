/** Two issuers each have a user with the same subject. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Method, Service } from "../../mod.ts";
import { Issuers } from "../../tests/support/fakes/issuers.ts";
import { AuthWorld, bearer, statusOf } from "../../tests/support/worlds/auth_world.ts";
import { identifyBy, metadataOf } from "../../web/access/authorize.ts";
import { stores } from "../kv/stores.ts";
import { storedId } from "../workflow/store/run_id.ts";
import { accountOf, allow, auth, cached, limit, once, starterOf, Workflow, workflows } from "../mod.ts";

const A = "https://a.example";
const B = "https://b.example";
const by = (ctx) => accountOf(ctx).id;

async function start() {
  const world = new AuthWorld();
  const issuers = new Issuers(world.clock);
  const starters = [];
  let effects = 0;
  const dataOf = (ctx) => `${accountOf(ctx)?.claims.iss} ${++effects}`;
  const noteStarter = (next) => async (call) => (starters.push(await starterOf(call)), next(call));

  @Service("shop")
  class Shop {
    @Method({ interceptors: [allow("*"), cached({ ttl: 60_000, by })] })
    me(_, ctx) {
      return dataOf(ctx);
    }

    @Method({ interceptors: [allow("*"), once({ by })] })
    pay(_, ctx) {
      return dataOf(ctx);
    }

    @Method({ interceptors: [allow("*"), limit({ rate: 1, burst: 1, by })] })
    limited() {}

    @Method({ interceptors: [allow("*"), limit({ rate: 1, burst: 1, by: () => "acme" })] })
    ofTenant() {}

    @Workflow({ perAccount: true, interceptors: [allow("*"), noteStarter] })
    monthly(_, flow) {
      return flow.step("collect", dataOf);
    }

    @Workflow({ perAccount: true })
    behindGateway(_, flow) {
      return flow.step("collect", dataOf);
    }
  }

  const signers = { [A]: await issuers.add(A), [B]: await issuers.add(B) };
  let service;
  return Object.assign(world, {
    starters,
    issuers,
    as: async (issuer, claims) => bearer(await signers[issuer]({ aud: "muon", ...claims })),
    /** Replaces the running service with one that accepts these issuers. */
    async accept(...urls) {
      await service?.stop();
      const system = issuers.system();
      service = await world.serve((it) => it.handle(Shop), { system, settings: { auth: urls.join() } });
    },
    /** Deletes the entries of a bucket whose keys match. */
    async forget(bucket, matches) {
      const kv = await service.use(stores).of(bucket).open();
      const keys = (await Array.fromAsync(kv.list(`${bucket}/`), ({ key }) => key)).filter(matches);
      assert.notDeepEqual(keys, []);
      await kv.commit(keys.map((key) => ({ key, value: null })));
    },
    call: (method, options) => service.call("shop", `Shop.${method}`, undefined, options),
    async run(options, { workflow = "monthly", account } = {}) {
      const run = workflows(service, "shop", options)[workflow]("2027-01", account && { account });
      await run.start();
      return await run.result();
    },
  });
}

test("they share no cached response, no idempotency key and no limit of an account", async () => {
  await using world = await start();
  await world.accept(A, B);
  const [a, b] = [await world.as(A), await world.as(B)];
  const results = [];
  for (const method of ["Me", "Pay"]) {
    for (const user of [a, b, a, b]) results.push(await world.call(method, { ...user, idempotencyKey: "k" }));
  }
  assert.deepEqual(results, [`${A} 1`, `${B} 2`, `${A} 1`, `${B} 2`, `${A} 3`, `${B} 4`, `${A} 3`, `${B} 4`]);
  const statuses = [];
  for (const method of ["Limited", "OfTenant"]) {
    for (const user of [a, b, a]) statuses.push(await statusOf(world.call(method, { ...user, retries: 0 })));
  }
  const full = "resource_exhausted";
  assert.deepEqual(statuses, ["ok", "ok", full, "ok", full, full]);
});

test("each has its own run, also if both start at once", async () => {
  await using world = await start();
  await world.accept(A, B);
  const users = [await world.as(A), await world.as(B)];
  // Let the service cache both tokens, so that the calls proceed in step.
  for (const user of users) await world.call("Limited", user);
  const results = await Promise.all(users.map((user) => world.run(user)));
  assert.deepEqual(results.map((result) => result.split(" ")[0]), [A, B]);
  assert.deepEqual(await Promise.all(users.map((user) => world.run(user))), results);
  assert.deepEqual(new Set(world.starters), new Set([undefined, "ada"]));
});

test("each has its own idempotency key if both send it at once, and after the other's has expired", async () => {
  await using world = await start();
  await world.accept(A, B);
  const users = [await world.as(A), await world.as(B)];
  for (const user of users) await world.call("Limited", user);
  const pay = (user) => world.call("Pay", { ...user, idempotencyKey: "k" });
  const results = await Promise.all(users.map(pay));
  assert.deepEqual(results.map((result) => result.split(" ")[0]), [A, B]);
  await world.forget("muon.once", (key) => !/-[\da-f]{32}$/.test(key));
  assert.equal(await pay(users[1]), results[1]);
});

test("the second user keeps the run after the first one's is deleted", async () => {
  await using world = await start();
  await world.accept(A, B);
  const b = await world.as(B);
  await world.run(await world.as(A));
  assert.equal(await world.run(b), `${B} 2`);
  await world.forget("muon.flow", (key) => decodeURIComponent(key).includes(storedId("2027-01", "ada")));
  assert.equal(await world.run(b), `${B} 2`);
});

test("a subject that looks like the account of another issuer's user shares nothing with that user", async () => {
  await using world = await start();
  await world.accept(A, B);
  await world.run(await world.as(A));
  await world.run(await world.as(A, { sub: `${B}#ada` }));
  await assert.rejects(world.run(await world.as(B)), { status: "permission_denied" });
});

test("an account names its issuer only if there can be several", async () => {
  await using world = await start();
  const { metadata: { authorization } } = await world.as(A, { iss: `${A}/acme`, tid: "acme" });
  const issuerWith = async (auth_issuer) => {
    const settings = { auth: `jwks:${A}/keys`, auth_issuer };
    const mesh = await world.mesh({ system: world.issuers.system(), settings });
    return (await mesh.use(auth).verify(authorization.split(" ")[1])).issuer;
  };
  assert.equal(await issuerWith(`${A}/acme`), undefined);
  assert.equal(await issuerWith(`${A}/{tenantid}`), `${A}/acme`);
  assert.equal(await issuerWith(`${A}/acme,${B}`), `${A}/acme`);
});

test("what was stored with one issuer stays with its owner, whichever issuers are accepted later", async () => {
  await using world = await start();
  const [a, b] = [await world.as(A), await world.as(B)];
  const stored = async (
    user,
  ) => [await world.run(user), await world.call("Pay", { ...user, idempotencyKey: "k" })];
  await world.accept(B);
  assert.deepEqual(await stored(b), [`${B} 1`, `${B} 2`]);
  await world.accept(A, B);
  assert.deepEqual(await stored(b), [`${B} 1`, `${B} 2`]);
  assert.deepEqual(await stored(a), [`${A} 3`, `${A} 4`]);
  const admin = await world.as(A, { sub: "admin", scope: "muon:runs" });
  assert.equal(await world.run(admin, { account: "ada" }), `${B} 1`);
  assert.equal(await world.run(admin, { account: `${A}#ada` }), `${A} 3`);
  // A provider that moves to another address keeps its users.
  await world.accept(A);
  assert.deepEqual(await stored(a), [`${B} 1`, `${B} 2`]);
});

test("a gateway tells a service without a guard which issuer a caller has", async () => {
  await using world = await start();
  await world.accept(A);
  const options = {
    mesh: await world.mesh(),
    system: world.issuers.system(),
    audience: "muon",
    setting() {},
  };
  const identify = await identifyBy(`${A},${B}`, { ...options, log: console });
  const results = [];
  for (const issuer of [A, B, A, B]) {
    const { metadata: headers } = await world.as(issuer);
    const metadata = metadataOf(await identify({ header: (name) => headers[name] ?? null }), null);
    results.push(await world.run({ metadata }, { workflow: "behindGateway" }));
  }
  assert.deepEqual(results, ["undefined 1", "undefined 2", "undefined 1", "undefined 2"]);
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { edge } from "../../../edge/mod.ts";
import { createService, Method, Service, SILENT, Subscribe, system } from "../../../mod.ts";
import { allow, allowAnyone, allowPublic, describeGuard } from "../../../os/mod.ts";
import { inMemory } from "../../../testing.ts";
import { describeGuards, ignoresToken } from "./guards.ts";
import { defineWeb } from "../../../web/site/mod.ts";

const passOn = (next) => next;
const ownGuard = (optional) => describeGuard(passOn, { accepts: ["basic"], optional });

/** Returns a class with two routes, an inner method and a subscription, and with interceptors at these places. */
function classWith(name, { ofClass = [], first = [], second = [], inner = [], event = [] } = {}) {
  @Service(name, { interceptors: ofClass })
  class Served {
    @Method({ http: `GET /${name}/first`, interceptors: first })
    first() {}
    @Method({ http: `GET /${name}/second`, interceptors: second })
    second() {}
    @Method({ interceptors: inner })
    inner() {}
    @Subscribe("sold", { everyNode: true, interceptors: event })
    sold() {}
  }
  return Served;
}

/** Starts the classes, and returns the first part of the error's message, or "started". */
async function start(classes, options = {}) {
  await using service = createService({ ...inMemory({ isolated: true }), log: SILENT, ...options });
  for (const served of classes) service.handle(served);
  return await service.start().then(
    () => "started",
    ({ message }) => message.split(/, although|, because/)[0],
  );
}

test("once a service has a guard, each of its routes needs one", async () => {
  const startWith = (places, options) => start([classWith("a", places)], options);
  for (const guard of [allow("staff"), allowAnyone, allowPublic, ownGuard(false)]) {
    assert.equal(await startWith({ first: [passOn, guard], second: [passOn] }), "Anyone could call a.second");
    assert.equal(await startWith({ first: [guard], second: [allowPublic] }), "started");
    assert.equal(await startWith({ ofClass: [guard] }), "started");
    assert.equal(await startWith({ first: [allow("*")] }, { interceptors: [guard] }), "started");
  }
  assert.equal(await startWith({ inner: [allow("*")] }), "Anyone could call a.first, a.second");
  assert.equal(await startWith({ event: [allow("*")] }), "Anyone could call a.first, a.second");
  assert.equal(await startWith({ first: [passOn] }, { web: defineWeb({ expose: "*" }) }), "started");
});

test("with a site, a guard of any service of the process counts, also on the edge", async () => {
  const classes = [classWith("a", { ofClass: [allow("*")] }), classWith("b")];
  assert.equal(await start(classes), "started");
  assert.equal(await start(classes, { web: defineWeb() }), "Anyone could call b.first, b.second");
  const lines = [];
  const log = { ...SILENT, error: (_, { error }) => lines.push(String(error)), child: () => log };
  const outcome = await (async () => {
    const worker = edge(classes, { web: defineWeb(), log });
    return await worker.fetch(new Request("http://localhost/b/first"));
  })().catch((error) => void lines.push(String(error)));
  assert.notEqual(outcome?.status, 204);
  assert.match(lines.join(), /Anyone could call b.first, b.second/);
});

test("a method in the site's expose needs a guard, too", async () => {
  const classes = [classWith("a", { first: [allow("*")], second: [allowPublic] })];
  for (const expose of ["*", "a", "a.inner"]) {
    assert.equal(await start(classes, { web: defineWeb({ expose }) }), "Anyone could call a.inner");
  }
  for (const expose of [undefined, "a.first", "a,!a.inner"]) {
    assert.equal(await start(classes, { web: defineWeb({ expose }) }), "started");
  }
});

test("allowPublic below a guard that checks credentials fails the start", async () => {
  const refused = "allowPublic has no effect on a.inner";
  const guards = [[allow("*"), refused], [allowAnyone, refused], [ownGuard(false), refused]];
  for (const [guard, expected] of [...guards, [ownGuard(true), "started"], [allowPublic, "started"]]) {
    assert.equal(await start([classWith("a", { ofClass: [passOn, guard], inner: [allowPublic] })]), expected);
    assert.equal(
      await start([classWith("a", { inner: [allowPublic] })], { interceptors: [guard] }),
      expected,
    );
    assert.equal(await start([classWith("a", { ofClass: [allowPublic], inner: [guard] })]), "started");
  }
});

test("a method's guard still runs below allowPublic on its class", async () => {
  const Served = classWith("a", { ofClass: [allowPublic], second: [allow("*")] });
  const options = { ...inMemory({ isolated: true }), web: defineWeb(), publicAddress: "127.0.0.1:0" };
  await using service = createService(options).handle(Served);
  await service.start();
  const statusOf = async (path) => {
    const response = await fetch(`http://${service.publicAddress}/a/${path}`);
    await response.body?.cancel();
    return response.status;
  };
  assert.deepEqual([await statusOf("first"), await statusOf("second")], [204, 401]);
});

test("a gateway ignores a refused token only for a method whose guards all ignore it", () => {
  const holders = (...lists) => lists.map((interceptors) => ({ interceptors }));
  assert.equal(ignoresToken(holders([passOn, allowPublic], [])), true);
  assert.equal(ignoresToken(holders([allowPublic], [allow("*")])), false);
  assert.equal(ignoresToken(holders([passOn])), false);
  const described = describeGuards(holders([passOn, allowPublic], [ownGuard(false)]));
  assert.deepEqual(described.map(({ accepts }) => accepts), [["basic"]]);
});

test("describing a program fails for a lost guard, as its start would", async () => {
  const machine = await system();
  const platform = { ...machine.platform, args: ["--describe"], write() {}, exit() {} };
  const service = createService({ system: { ...machine, platform } }).handle(
    classWith("a", { first: [allow("*")] }),
  );
  await assert.rejects(service.run(), /Anyone could call a.second/);
});

/** What the metrics and `muon doctor` know of responses that no method has made, and of refusals. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Hono } from "hono";
import { createService, fetchHandler, Method, MuonError, Service, SILENT } from "../../../mod.ts";
import { limit } from "../../../os/mod.ts";
import { EngineError } from "../../../runtime/base/system/server_errors.ts";
import { inMemory } from "../../../testing.ts";
import { defineWeb } from "../../../web/site/mod.ts";
import { runMuon } from "../../support/command.ts";

const code = { registry: "memory", broker: "memory", log: SILENT } as const;
const fail = () => {
  throw new Error("the table is gone");
};

@Service("shop")
class Shop {
  @Method({ http: "GET /offers/:step" })
  offers({ step }) {
    if (step === "method") fail();
  }
}

@Service("other")
class Other {
  @Method()
  idle() {}
}

async function linesOf(service, metric) {
  return (await service.metrics()).match(new RegExp(`(?<=^${metric}).*`, "gm")) ?? [];
}

function results(method, ok, error) {
  return Object.entries({ method, ok, error }).map(([result, n]) =>
    `{service="shop",result="${result}"} ${n}`
  );
}

async function statusesAt(service, paths) {
  const statuses = [];
  for (const path of paths) {
    const response = await fetch(`http://${service.publicAddress}${path}`);
    await response.arrayBuffer();
    statuses.push(response.status);
  }
  return statuses;
}

test("a site counts and reports the failures of middleware and pages, and leaves those of methods to them", async () => {
  const app = new Hono()
    .use("/offers/before", (_, _next) => fail())
    .use("/offers/after", (_, next) => next().then(fail))
    .get("/page", fail)
    .get("/unsupported", (c) => c.text("no", 501))
    .get("/", (c) => c.text("home"));
  await using service = createService({ ...code, web: defineWeb({ app }), publicAddress: "127.0.0.1:0" })
    .handle(Shop).handle(Other);
  await service.start();
  assert.deepEqual(await linesOf(service, "muon_site_responses_total"), results(0, 0, 0));

  const others = ["/offers/fine", "/offers/method", "/", "/missing", "/unsupported", "/healthz"];
  assert.deepEqual(await statusesAt(service, others), [204, 500, 200, 404, 501, 200]);
  assert.deepEqual(await linesOf(service, "muon_site_responses_total"), results(2, 3, 0));
  assert.doesNotMatch(await runMuon("doctor", { code }), /the site of/);

  assert.deepEqual(await statusesAt(service, ["/offers/before", "/offers/after", "/page"]), [500, 500, 500]);
  assert.deepEqual(await linesOf(service, "muon_site_responses_total"), results(2, 3, 3));
  assert.deepEqual(await linesOf(service, 'muon_server_requests_total{service="shop"'), [
    ',endpoint="Shop.Offers",status="ok"} 2',
    ',endpoint="Shop.Offers",status="internal"} 1',
  ]);
  assert.deepEqual((await runMuon("doctor", { code })).match(/the site of.*\n.*/g), [
    "the site of shop: 3 of 8 requests failed in the last minute\n    → muon logs shop --level error",
  ]);
});

test("a site without an application counts the failure of a handler", async () => {
  const web = defineWeb({ handlers: [fail] });
  await using service = createService({ ...code, web, publicAddress: "127.0.0.1:0" }).handle(Shop);
  await service.start();
  assert.deepEqual(await statusesAt(service, ["/offers/fine", "/offers/method", "/page"]), [204, 500, 500]);
  assert.deepEqual(await linesOf(service, "muon_site_responses_total"), results(2, 0, 1));
});

test("a site counts a request for which its application has no response", async () => {
  const app = new Hono().get("/", fail).onError(fail);
  await using service = createService({ ...code, web: defineWeb({ hosts: [], app }) }).handle(Shop);
  const handle = fetchHandler(service);
  await service.start();
  assert.equal((await handle(new Request("http://localhost/"), { clientAddress: "127.0.0.1" })).status, 500);
  assert.deepEqual(await linesOf(service, "muon_site_responses_total"), results(0, 0, 1));
});

test("the routes of service.app count, and a service without routes has no such series", async () => {
  await using service = createService(code).handle(Shop);
  await using plain = createService(code).handle(Other);
  service.app((app) => app.get("/page", fail).get("/", (c) => c.text("home")));
  await Promise.all([service.start(), plain.start()]);
  assert.deepEqual(await statusesAt({ publicAddress: service.address }, ["/page", "/"]), [500, 200]);
  assert.deepEqual(await linesOf(service, "muon_site_responses_total"), results(0, 1, 1));
  assert.deepEqual(await linesOf(plain, "muon_site_responses_total"), []);
});

test("refusals are those of handlers and of customers' limits, and not overload or a full disk", async () => {
  const oneCall = { rate: 0.001, burst: 1 };
  @Service("tickets")
  class Tickets {
    @Method()
    refuse(status) {
      throw new MuonError(status, "sold out");
    }

    @Method()
    store(failure) {
      throw new EngineError(failure, "no", { engine: "Redis", servers: "db" });
    }

    @Method({ interceptors: [limit({ ...oneCall, by: () => "customer" })] })
    local() {}

    @Method({ interceptors: [limit({ ...oneCall, by: () => "customer", shared: true })] })
    shared() {}

    @Method({ interceptors: [limit(oneCall)] })
    all() {}

    @Method({ interceptors: [limit({ ...oneCall, shared: true })] })
    allShared() {}
  }
  @Service("front", { passOn: ["failed_precondition", "resource_exhausted"] })
  class Front {
    @Method()
    pass([member, input], ctx) {
      return ctx.client("tickets")[member](input);
    }
  }
  await using service = createService({ ...inMemory(), log: SILENT }).handle(Tickets).handle(Front);
  await service.start();
  const calls = [
    ...["failed_precondition", "aborted", "internal", "not_found"].map((status) => ["refuse", status]),
    ...["full", "login"].map((failure) => ["store", failure]),
    ...["local", "shared", "all", "allShared"].flatMap((member) => [[member], [member]]),
  ];
  for (const call of calls) await service.client("front").pass(call).catch(() => {});
  assert.deepEqual(await linesOf(service, "muon_server_refusals_total"), [
    '{service="tickets",endpoint="Tickets.Refuse",status="failed_precondition"} 1',
    '{service="tickets",endpoint="Tickets.Refuse",status="aborted"} 1',
    '{service="tickets",endpoint="Tickets.Local",status="resource_exhausted"} 1',
    '{service="tickets",endpoint="Tickets.Shared",status="resource_exhausted"} 1',
    '{service="front",endpoint="Front.Pass",status="failed_precondition"} 1',
    '{service="front",endpoint="Front.Pass",status="resource_exhausted"} 2',
  ]);
  assert.match(await service.metrics(), /requests_total.*Tickets.Local",status="resource_exhausted"} 1\n/);
});

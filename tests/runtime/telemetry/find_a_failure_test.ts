/** From a failed response to its cause. */
// test: heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { Hono } from "hono";
import { z } from "zod";
import { createService, fetchHandler, jsonLogger, Method, MuonError, Service } from "../../../mod.ts";
import { table } from "../../../os/mod.ts";
import { createVirtualSystem, inMemory } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { defineWeb } from "../../../web/site/mod.ts";
import { runMuon } from "../../support/command.ts";
import { apiDoor, publicDoor, siteDoors } from "../../support/entry_points.ts";

const invoices = table("invoices", z.object({ cents: z.int() }));
let lastTrace;

@Service("front")
class Front {
  @Method({ input: z.object({ status: z.string() }), http: "GET /fail/:status" })
  fail({ status }, ctx) {
    lastTrace = ctx.metadata.get("traceparent").split("-")[1];
    throw status === "bug"
      ? new Error("outer", { cause: new Error("inner\x1b[2J") })
      : new MuonError(status, "no");
  }

  @Method({ http: "GET /relay" })
  relay(_, ctx) {
    return ctx.client("rates").fail();
  }

  @Method({ http: "GET /bill" })
  async bill(_, ctx) {
    await ctx.use(invoices).set("1", { cents: 0.5 });
  }

  @Method({ http: "GET /feed", endless: true })
  async *feed(_, ctx) {
    yield 1;
    await new Promise((resolve) => ctx.signal.addEventListener("abort", resolve));
  }
}

@Service("rates")
class Rates {
  @Method()
  fail(_, ctx) {
    Front.prototype.fail({ status: "bug" }, ctx);
  }
}

function recorded() {
  const lines = [];
  return { lines, log: jsonLogger((line) => lines.push(JSON.parse(line))) };
}

test("a response from 500 up has the id of its trace, however the site is served", async () => {
  await using site = await siteDoors([Front], defineWeb({ app: new Hono(), errors: () => ({ body: {} }) }));
  await site.each(async (door) => {
    for (const status of ["bug", "unavailable", "not_found"]) {
      const response = await fetch(`http://${door.address}/fail/${status}`);
      await response.text();
      assert.equal(response.headers.get("muon-trace-id"), status === "not_found" ? null : lastTrace);
    }
  });
});

test("muon trace takes that id, names the calling service, and prints stacks as lines", async () => {
  const code = { ...inMemory(), system: createVirtualSystem() };
  await using service = createService({ ...code, log: recorded().log, web: defineWeb() }).handle(Front)
    .handle(Rates);
  const handle = fetchHandler(service);
  await service.start();
  const { headers } = await handle(new Request("http://localhost/relay"));
  const printed = await runMuon(`trace ${headers.get("muon-trace-id")}`, { code });
  assert.match(printed, /front calls rates/);
  assert.match(printed, /^ {4}Error: outer\n {8}at .*find_a_failure_test[^]*^ {4}caused by: Error: inner/m);
  assert.ok(!printed.includes("\\n") && !printed.includes("\x1b"), printed);
});

test("a value that a table refuses is an error with the handler's stack, and calls onError", async () => {
  const [{ lines, log }, reported] = [recorded(), []];
  await using service = createService({
    ...inMemory({ isolated: true }),
    log,
    onError: (error) => reported.push(error),
  }).handle(Front);
  await service.start();
  await assert.rejects(service.client("front").bill(), { status: "internal" });
  await assert.rejects(service.client("front").fail(), { status: "invalid_argument" });
  const [own, ofInput] = lines.filter(({ message }) => message === "call failed");
  assert.deepEqual([own.level, ofInput.level, ofInput.error, reported.length], [
    "error",
    "info",
    undefined,
    1,
  ]);
  assert.match(own.error.stack, /find_a_failure_test/);
});

test("an endless stream whose gateway stops is canceled, and has not failed", async () => {
  const { lines, log } = recorded();
  await using _service = await publicDoor([Front], { log });
  const gateway = await apiDoor(defineWeb({}), "--api_auth none");
  const response = await fetch(`http://${gateway.address}/feed`);
  await Promise.all([response.text(), gateway[Symbol.asyncDispose]()]);
  await until(() => lines.some(({ method }) => method === "Front.Feed"));
  assert.equal(lines.find(({ method }) => method === "Front.Feed").status, "canceled");
});

test("the log of a route's failed stream lacks the query", async () => {
  const { lines, log } = recorded();
  const app = new Hono().get(
    "/login",
    () => new Response(new ReadableStream({ pull: (stream) => stream.error(new Error("cut")) })),
  );
  await using door = await publicDoor([Front], { log, web: defineWeb({ app }) });
  await fetch(`http://${door.address}/login?code=k3Jd9`).then((response) => response.text()).catch(() => {});
  await until(() => lines.some(({ level }) => level === "error"));
  assert.doesNotMatch(JSON.stringify(lines), /k3Jd9/);
});

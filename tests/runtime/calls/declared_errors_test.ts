import assert from "node:assert/strict";
import { test } from "node:test";
import * as v from "valibot";
import { z } from "zod";
import { edge } from "../../../edge/mod.ts";
import {
  connect,
  createService,
  definitionOf,
  isDeclared,
  Method,
  MuonError,
  safe,
  Service,
  SILENT,
} from "../../../mod.ts";
import { DECLARED_ERROR_DETAIL, declaredOf } from "../../../runtime/base/model/declared_detail.ts";
import { declaredError } from "../../../runtime/server/internal/declared_error.ts";
import { lineLogger } from "../../../runtime/base/log/loggers.ts";
import { seeded } from "../../../runtime/base/system/random.ts";
import { inMemory } from "../../../testing.ts";
import { ifApplicable, notApplicable } from "../../../testing/conformance/not_applicable.ts";
import { defineWeb } from "../../../web/site/mod.ts";

const Taken = z.object({
  seat: z.string(),
  since: z.date(),
  prices: z.array(z.bigint()),
  photo: z.instanceof(Uint8Array),
  holder: z.string(),
});
const TAKEN = {
  seat: "Ä1 😀",
  since: new Date(1e12),
  prices: [5n, 2n ** 70n],
  photo: new Uint8Array([0, 255]),
  holder: "ann",
};
const errors = {
  Taken: { status: "already_exists", data: Taken, message: "The seat is taken" },
  Closed: { status: "failed_precondition" },
  Text: { status: "aborted", data: z.unknown() },
};

@Service("seats")
class Seats {
  @Method({ errors, http: "POST /fail" })
  fail({ type, data = type === "Taken" ? TAKEN : undefined, status, length }, ctx) {
    if (length !== undefined) data = { ...data, seat: "x".repeat(length) };
    ctx.setTrailer({ "x-why": "test" });
    throw status === undefined ? ctx.error(type, data) : new MuonError(status, "said so");
  }

  @Method({ errors })
  async *watch(_, { error }) {
    yield 1;
    throw error("Closed");
  }
}

@Service("shop", { passOn: ["not_found", "failed_precondition", "unimplemented"] })
class Shop {
  @Method({ errors: { Taken: { status: "aborted", data: Taken.omit({ holder: true }) } } })
  async book(input, ctx) {
    await ctx.client("seats").fail(input);
  }

  @Method({ errors: { Taken: { status: "aborted", data: z.string() } } })
  async misfit(input, ctx) {
    await ctx.client("seats").fail(input);
  }

  @Method()
  async missing(_, ctx) {
    await ctx.call("seats", "Seats.Nothing");
  }
}

async function world(options = inMemory({ isolated: true })) {
  const lines = [];
  const log = lineLogger((line) => lines.push(line), { time: false });
  const service = createService({ ...options, log }).handle(Seats).handle(Shop);
  await service.start();
  const mesh = await connect({ ...options, log });
  lines.length = 0;
  return {
    service,
    mesh,
    lines,
    seats: mesh.client("seats"),
    shop: mesh.client("shop"),
    async [Symbol.asyncDispose]() {
      await mesh[Symbol.asyncDispose]();
      await service.stop();
    },
  };
}

for (const transport of ["memory", "ws", "http", "mucp", "grpc"]) {
  test(`a declared error arrives with its data, over ${transport}`, async () => {
    await using w = await world({ registry: "memory", broker: "memory", transport });
    const { output, error } = await safe(w.seats.fail({ type: "Taken" }));
    assert.ok(error instanceof MuonError);
    assert.deepEqual(
      [output, error.type, error.status, error.detail, error.data],
      [undefined, "Taken", "already_exists", "The seat is taken", TAKEN],
    );
    // This much fits into every transport.
    const data = "é".repeat(675);
    assert.equal((await safe(w.seats.fail({ type: "Text", data }))).error.data, data);
  });

  test(`large data arrives where there is room, and the status always does, over ${transport}`, async () => {
    await using w = await world({ registry: "memory", broker: "memory", transport });
    const taken = (length: number) => ({ type: "Taken", length });
    const some = await w.seats.fail(taken(60_000)).catch((error) => error);
    const hasRoom = transport !== "mucp" && transport !== "grpc";
    assert.deepEqual([some.status, some.data?.seat.length], ["already_exists", hasRoom ? 60_000 : undefined]);
    const detail = /its details were left out/;
    await assert.rejects(safe(w.seats.fail(taken(300_000))), { status: "already_exists", detail });
    await assert.rejects(safe(w.shop.book(taken(300_000))), { status: "aborted", detail });
    await assert.rejects(w.shop.book({ type: "Text", length: 300_000 }), { status: "internal" });
  });

  test(
    `a declared error arrives at the end of a stream, over ${transport}`,
    ifApplicable(async () => {
      if (transport === "mucp") notApplicable("mucp has no streams");
      await using w = await world({ registry: "memory", broker: "memory", transport });
      const items = [];
      await assert.rejects(async () => {
        for await (const item of w.seats.watch()) items.push(item);
      }, (error) => isDeclared(error, w.seats.watch, "Closed") && !isDeclared(error, w.seats.watch, "Taken"));
      assert.deepEqual(items, [1]);
    }),
  );
}

test("at a route, large data arrives or is left out with a note", async () => {
  await using service = createService({
    registry: "memory",
    broker: "memory",
    log: SILENT,
    web: defineWeb(),
    publicAddress: "127.0.0.1:0",
  }).handle(Seats);
  await service.start();
  const fail = async (length: number) => {
    const init = {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ type: "Taken", length }),
    };
    const response = await fetch(`http://${service.publicAddress}/fail`, init);
    assert.equal(response.status, 409);
    return await response.json();
  };
  assert.equal(declaredOf(await fail(250_000)).data.seat.length, 250_000);
  assert.match((await fail(300_000)).detail, /^The seat is taken \(its details were left out/);
});

test("safe rejects with other errors, and returns an output", async () => {
  await using w = await world();
  await assert.rejects(safe(w.seats.fail({ status: "already_exists" })), { detail: "said so" });
  assert.deepEqual(await safe(Promise.resolve(1)), { output: 1, error: undefined });
});

test("it passes through a method that declares it, with that one's status and schema", async () => {
  await using w = await world();
  const { error } = await safe(w.shop.book({ type: "Taken" }));
  const { holder: _, ...shown } = TAKEN;
  assert.deepEqual([error.type, error.status, error.id, error.data], ["Taken", "aborted", "shop", shown]);
  const detail = "A call to another service failed";
  await assert.rejects(w.shop.book({ type: "Text" }), { status: "internal", detail, details: undefined });
  await assert.rejects(w.shop.misfit({ type: "Taken" }), {
    status: "internal",
    detail: /does not fit its schema/,
  });
});

test("a schema that transforms runs once, however many methods pass the error on", async () => {
  const date = () => z.object({ at: z.iso.datetime().transform((text) => new Date(text)) });
  const cents = () => z.number().transform((euros) => euros * 100);
  const bare = (more) => v.object({ n: v.pipe(v.number(), v.transform((n) => n * 100)), ...more });
  const at = "2030-01-01T00:00:00Z";
  const through = async (given, ...schemas) => {
    const service = createService({ ...inMemory({ isolated: true }), log: SILENT });
    for (const [n, data] of schemas.entries()) {
      @Service(`s${n}`)
      class Step {
        @Method({ errors: { Late: { status: "aborted", data } } })
        run(_, ctx) {
          return n === 0 ? Promise.reject(ctx.error("Late", given)) : ctx.client(`s${n - 1}`).run();
        }
      }
      service.handle(Step);
    }
    await using _ = service;
    await service.start();
    return await service.client(`s${schemas.length - 1}`).run().catch((error) => error.data ?? error.detail);
  };
  assert.deepEqual(await through({ at }, date(), date(), date()), { at: new Date(at) });
  assert.equal(await through(2, cents(), cents(), cents()), 200);
  assert.deepEqual(await through({ n: 2 }, bare(), bare()), { n: 200 });
  // Another schema gets what the method has received.
  assert.deepEqual(await through({ at }, date(), z.object({ at: z.date() })), { at: new Date(at) });
  assert.equal(await through(2, z.number(), cents(), cents()), 200);
  assert.match(await through({ at }, date(), z.object({ at: z.string() })), /does not fit its schema/);
  assert.match(await through({ n: 2, m: 1 }, bare({ m: v.number() }), bare()), /transformed twice/);
});

test("passOn passes on the status and text that a handler has responded with", async () => {
  await using w = await world();
  await assert.rejects(w.shop.book({ status: "not_found" }), { status: "not_found", detail: "said so" });
  await assert.rejects(w.shop.book({ type: "Closed" }), {
    status: "failed_precondition",
    details: undefined,
  });
  await assert.rejects(w.shop.book({ status: "permission_denied" }), { status: "internal" });
  await assert.rejects(w.shop.missing(), { status: "internal" });
});

test("it is no failure in metrics, logs and traces", async () => {
  await using w = await world();
  const trace = "ab".repeat(16);
  const metadata = { traceparent: `00-${trace}-${"cd".repeat(8)}-01` };
  const { error } = await safe(w.shop.book({ type: "Taken" }, { metadata }));
  assert.equal(error.type, "Taken");
  assert.equal((await safe(w.seats.fail({ type: "Closed" }))).error.trailer.get("x-why"), "test");
  assert.deepEqual(w.lines, []);
  const metrics = await w.service.metrics() + await w.mesh.metrics();
  assert.match(metrics, /muon_server_requests_total{service="seats",endpoint="Seats.Fail",status="ok"} 2/);
  assert.match(
    metrics,
    /muon_server_declared_errors_total{service="shop",endpoint="Shop.Book",error="Taken"} 1/,
  );
  assert.match(metrics, /muon_client_requests_total{service="shop",endpoint="Shop.Book",status="ok"} 1/);
  assert.doesNotMatch(metrics, /status="(already_exists|aborted|failed_precondition)"/);
});

test("an error that cannot be sent is the service's fault, and says why", async () => {
  await using w = await world();
  for (
    const [input, detail] of [
      [{ type: "Other" }, /do not include "Other"/],
      [{ type: "toString" }, /do not include/],
      [{ type: "Taken", data: {} }, /data of the error Taken of Seats.Fail does not fit/],
      [{ type: "Text", data: new Map() }, /cannot be sent.* a list or an object$/],
    ]
  ) await assert.rejects(w.seats.fail(input), { status: "internal", detail });
});

test("wrong declarations are refused at the start", () => {
  const of = (method, service) => () => {
    @Service("wrong", service)
    class Wrong {
      @Method(method)
      run() {}
    }
    definitionOf(Wrong);
  };
  assert.throws(of({ errors: undefined }), /errors must be/);
  assert.throws(of({ error: errors }), /has no option "error"; did you mean "errors"/);
  assert.throws(of({ errors: ["A"] }), /errors must be/);
  assert.throws(of({ errors: { "a b": { status: "aborted" } } }), /the name must be/);
  assert.throws(of({ errors: { A: { status: "internal" } } }), /error "A": status must be one of/);
  assert.throws(of({ errors: { A: { status: "aborted", data: {} } } }), /Standard Schema/);
  assert.throws(of({ errors: { A: { status: "aborted", schema: z.string() } } }), /there is no "schema"/);
  assert.throws(of({}, { passOn: [404] }), /passOn must be a list of statuses.*404/);
});

test("a route on the edge responds with it as JSON", async () => {
  const request = new Request("https://seats.example/fail", {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ type: "Taken" }),
  });
  const response = await edge(Seats, { web: defineWeb({ hosts: ["seats.example"] }), log: SILENT }).fetch(
    request,
  );
  assert.equal(response.status, 409);
  const [{ type, value }] = (await response.json()).details;
  assert.deepEqual([type, value.type, value.data.since, value.data.prices], [
    DECLARED_ERROR_DETAIL,
    "Taken",
    "2001-09-09T01:46:40.000Z",
    [5, String(2n ** 70n)],
  ]);
});

test("any data comes back from JSON as it was, and no detail makes the reader throw", () => {
  const random = seeded(35);
  const pick = (list) => list[Math.floor(random.next() * list.length)];
  const leaves = [null, true, -1.5, "", "Date", 7n, -(2n ** 60n), new Date(5), new Uint8Array([1, 200])];
  const keys = ["a", "0", "__proto__", "constructor", "toJSON", "length"];
  const some = (depth) => Array.from({ length: pick([0, 1, 2, 3]) }, () => value(depth - 1));
  const value = (depth) =>
    depth === 0 ? pick(leaves) : pick([
      () => pick(leaves),
      () => some(depth),
      () => Object.fromEntries(some(depth).map((item) => [pick(keys), item])),
    ])();
  const endpoint = { name: "A.B", errors };
  for (let n = 0; n < 500; n++) {
    const data = value(3);
    const sent = JSON.stringify(declaredError({ type: "Text", data }, { service: "a", endpoint }));
    assert.deepEqual(declaredOf(JSON.parse(sent)), { type: "Text", data }, sent);
    const details = [{
      type: DECLARED_ERROR_DETAIL,
      value: { type: "Text", data, types: pick(["bigint", "bytes", value(2)]) },
    }];
    assert.equal(new MuonError("aborted", "", { details }).status, "aborted");
  }
});

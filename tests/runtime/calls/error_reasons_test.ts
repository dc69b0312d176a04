/** muon's errors get their reasons where they are created, and keep them on the way to a client of muon. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, createService, Method, MuonError, Service, SILENT } from "../../../mod.ts";
import { EngineError } from "../../../runtime/base/system/server_errors.ts";
import { errorReason, withReason } from "../../../runtime/base/model/errors.ts";
import { errorForOutside } from "../../../runtime/base/model/outside_error.ts";
import { parseError, stringifyError } from "../../../runtime/transport/requests/errors.ts";
import { failureOf } from "../../../toolkit/cli/internal/errors.ts";
import { readCommandLine } from "../../../toolkit/process/command_line.ts";
import { defineWeb } from "../../../web/site/mod.ts";

const reworded = (options = {}) =>
  withReason(new MuonError("resource_exhausted", "Other words", options), "output_too_large");

@Service("shop", { passOn: ["resource_exhausted"] })
class Shop {
  @Method({ http: "GET /reworded", idempotent: true })
  reworded() {
    throw reworded();
  }

  @Method()
  async *streams() {
    yield 1;
    throw reworded();
  }

  @Method()
  async passesOn(_, ctx) {
    return await ctx.call("shop", "Shop.Reworded");
  }

  @Method()
  full() {
    throw new EngineError("full", "OOM", { engine: "Redis", servers: "10.0.0.2:6379" });
  }

  @Method()
  async needs(_, ctx) {
    return await ctx.call("nobody", "Nobody.Here");
  }

  @Method()
  async misuses(_, ctx) {
    return await ctx.call("shop", "Shop.Own");
  }

  @Method()
  own() {
    throw Object.assign(new MuonError("aborted", "No", { reason: "engine_full" }), { reason: "engine_full" });
  }

  @Method()
  large() {
    return "x".repeat(30_000);
  }

  @Method()
  async *largeItems() {
    yield "x".repeat(30_000);
  }
}

async function start(stack, transport, more = {}) {
  const options = { registry: "memory", broker: "memory", transport, log: SILENT };
  const limits = { maxMessage: 20_000 };
  const service = stack.use(createService({ ...options, limits, ...more }).handle(Shop));
  await service.start();
  const mesh = stack.use(await connect({ ...options, limits }));
  return { service, mesh, shop: mesh.client("shop") };
}

const errorOf = (call) => call.then(() => assert.fail("the call has succeeded"), (error) => error);
const reasonOf = async (call) => errorReason(await errorOf(call));

for (const transport of ["memory", "ws", "http", "mucp", "grpc"]) {
  test(`a reason travels with its error over ${transport}`, async () => {
    await using stack = new AsyncDisposableStack();
    const { shop } = await start(stack, transport);
    const errors = [await errorOf(shop.reworded()), await errorOf(shop.passesOn())];
    if (transport !== "mucp") errors.push(await errorOf(Array.fromAsync(shop.streams())));
    for (const error of errors) {
      assert.equal(errorForOutside(error, "shop").detail, "internal error");
      assert.deepEqual([[...error.header], [...error.trailer], error.details], [[], [], undefined]);
    }
    assert.equal(await reasonOf(shop.full()), "engine_full");
    assert.equal(await reasonOf(shop.needs()), "dependency_unavailable");
    assert.equal(await reasonOf(shop.misuses()), "inner_call_failed");
    assert.equal(errorReason(await errorOf(shop.own())), undefined);
  });

  test(`the errors for limits have reasons over ${transport}`, async () => {
    await using stack = new AsyncDisposableStack();
    const { shop } = await start(stack, transport);
    assert.equal(await reasonOf(shop.own("x".repeat(30_000))), "input_too_large");
    assert.equal(await reasonOf(shop.own(1, { metadata: { a: "x".repeat(17_000) } })), "metadata_too_large");
    assert.equal(await reasonOf(shop.own(() => {})), "unencodable");
  });

  test(`an output above the caller's own limit has a reason over ${transport}`, async () => {
    await using stack = new AsyncDisposableStack();
    const { shop } = await start(stack, transport, { limits: { maxMessage: 40_000 } });
    assert.equal(await reasonOf(shop.large()), transport === "mucp" ? "body_too_large" : "output_too_large");
    if (transport === "mucp") return;
    const ofItem = transport === "http" ? "envelope_too_large" : "output_too_large";
    assert.equal(await reasonOf(Array.fromAsync(shop.largeItems())), ofItem);
  });
}

test("a reason travels in the text for other transports, which has no room for a false one", () => {
  assert.equal(errorReason(parseError(stringifyError(reworded()))), "output_too_large");
  for (const muonReason of [["hidden"], "", "a\nb", "a".repeat(65)]) {
    assert.equal(errorReason(parseError(JSON.stringify({ status: "aborted", muonReason }))), undefined);
  }
});

test("a reason changes no comparison of errors, and no JSON", () => {
  const plain = new MuonError("resource_exhausted", "Other words");
  assert.deepEqual(reworded(), plain);
  assert.equal(JSON.stringify(reworded()), JSON.stringify(plain));
});

test("callers without muon get no reason", async () => {
  await using stack = new AsyncDisposableStack();
  const { service, mesh } = await start(stack, "http", { web: defineWeb(), publicAddress: "127.0.0.1:0" });
  const [{ nodes: [{ address }] }] = await mesh.registry.getService("shop");
  const post = (path, headers, body = "{}") =>
    fetch(`http://${address}/shop.Shop/${path}`, { method: "POST", headers, body });
  const json = { "content-type": "application/json" };
  const envelope = Uint8Array.of(0, 0, 0, 0, 2, 0x7b, 0x7d);
  const responses = [
    await post("Reworded", json),
    await post("Reworded", { ...json, "connect-protocol-version": "1" }),
    await post("Streams", { "content-type": "application/connect+json" }, envelope),
    await post("Streams", { "content-type": "application/grpc-web+json" }, envelope),
  ];
  for (const response of responses) {
    const whole = JSON.stringify([...response.headers]) + await response.text();
    assert.match(whole, /Other( |%20)words/);
    assert.doesNotMatch(whole, /reason|too_large/i);
  }
  const atSite = await fetch(`http://${service.publicAddress}/reworded`);
  assert.doesNotMatch(JSON.stringify([...atSite.headers]) + await atSite.text(), /Other|reason|too_large/i);
});

test("an unknown flag leads to the help of its command, whatever the wording", async () => {
  const error = await errorOf(readCommandLine(["--colour"], { flags: {} }));
  error.message = "Other words";
  assert.equal(failureOf(error, { name: "call", flags: [] }).next, "muon help call");
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import {
  connect,
  createService,
  jsonLogger,
  Method,
  MuonError,
  Service,
  type ServiceOptions,
} from "../../../mod.ts";
import type { Service as RunningService } from "../../../runtime/service/service.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";

type Line = Record<string, unknown> & { readonly message: string };

const entered = { hang: Promise.withResolvers<void>(), list: Promise.withResolvers<void>() };

@Service("logged.shop")
class Shop {
  @Method({ input: z.object({ id: z.string() }), output: z.string() })
  find({ id }: { id: string }) {
    if (id === "odd") throw new TypeError("no such shelf");
    if (id === "7") throw new MuonError("not_found", "no order 7");
    return id;
  }

  @Method({ output: z.string() })
  hang() {
    entered.hang.resolve();
    return new Promise<string>(() => {});
  }

  @Method({ output: z.number() })
  async *list() {
    yield 1;
    yield 2;
  }

  @Method({ output: z.number() })
  async *endless() {
    for (let n = 1;; n++) yield n;
  }

  @Method({ output: z.string() })
  large() {
    return "x".repeat(5_000_000);
  }
}

async function serving(options: ServiceOptions = {}, prepare: (service: RunningService) => void = () => {}) {
  const lines: Line[] = [];
  const waiting: { readonly is: (line: Line) => boolean; readonly resolve: (line: Line) => void }[] = [];
  const log = jsonLogger((text) => {
    const line: Line = JSON.parse(text);
    lines.push(line);
    for (const { is, resolve } of waiting) if (is(line)) resolve(line);
  });
  const service = createService({ registry: "memory", broker: "memory", log, stopTimeout: 10, ...options })
    .handle(Shop);
  prepare(service);
  await service.start();
  lines.length = 0;
  const line = (is: (line: Line) => boolean) =>
    new Promise<Line>((resolve) => {
      const there = lines.find(is);
      if (there === undefined) waiting.push({ is, resolve });
      else resolve(there);
    });
  return { service, lines, line };
}

for (const transport of ["ws", "http", "mucp", "grpc"]) {
  test(`each call that fails leaves one line, also one that never ends, over ${transport}`, async () => {
    const { service, lines, line } = await serving();
    await using _ = { [Symbol.asyncDispose]: () => service.stop() };
    await using mesh = await connect({ registry: "memory", broker: "memory", transport, logLevel: "error" });
    const fails = async (call: () => PromiseLike<unknown>, expected: Record<string, unknown>) => {
      lines.length = 0;
      await assert.rejects(async () => await call());
      const found = await line(({ message }) => message.startsWith("call"));
      const { time: __, trace, ms, peer, detail, error, errorId: ___, ...rest } = found;
      assert.deepEqual(rest, { service: "logged.shop", message: "call failed", ...expected });
      assert.match(String(trace), /^[\da-f]{32}$/);
      // Bun does not say who called once he is gone.
      if (peer !== "" || expected.status !== "deadline_exceeded") {
        assert.match(String(peer), /^127\.0\.0\.1:\d+$/);
      }
      assert.ok(typeof ms === "number" && ms >= 0);
      assert.equal(lines.length, 1, JSON.stringify(lines));
      return { detail: String(detail), error: error as { message: string } | undefined };
    };
    const shop = mesh.client<Shop>("logged.shop");
    const find = "Shop.Find";
    const missing = await fails(() => shop.find({ id: "7" }), {
      level: "info",
      method: find,
      status: "not_found",
    });
    assert.deepEqual([missing.detail, missing.error], ["no order 7", undefined]);
    await fails(() => shop.find({} as never), { level: "info", method: find, status: "invalid_argument" });
    const odd = await fails(() => shop.find({ id: "odd" }), {
      level: "error",
      method: find,
      status: "internal",
    });
    assert.equal(odd.error!.message, "no such shelf");
    const late = { level: "warn", method: "Shop.Hang", status: "deadline_exceeded" };
    // A gRPC client cancels without a reason, and a request that was slow to arrive has a later deadline at the server.
    // The process stands still until that deadline is near, so that the cancel cannot come much too early.
    entered.hang = Promise.withResolvers();
    entered.hang.promise.then(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 45));
    await fails(() => shop.hang(undefined, { timeout: 50 }), late);
    if (transport !== "ws") return;
    const large = { level: "warn", method: "Shop.Large", status: "resource_exhausted" };
    assert.match((await fails(() => shop.large(), large)).detail, /5000/);
    const leave = async () => {
      for await (const n of shop.endless()) if (n === 3) throw new Error("enough");
    };
    const left = { level: "info", message: "call canceled", method: "Shop.Endless", status: "canceled" };
    await fails(leave, left);
  });
}

test("calls that are refused before they reach a handler are logged, too", async () => {
  const { service, lines, line } = await serving({ maxConcurrentCalls: 1 });
  const url = (endpoint: string) => `http://${service.address}/logged.shop.Shop/${endpoint}`;
  const refused = async (endpoint: string, init: RequestInit, expected: Record<string, unknown>) => {
    lines.length = 0;
    const response = await fetch(url(endpoint), { method: "POST", ...init });
    await response.text();
    const { service: name, level, status, method } = await line(({ message }) => message === "call failed");
    assert.deepEqual({ http: response.status, level, status, method }, {
      method: `Shop.${endpoint}`,
      ...expected,
    });
    assert.equal(name, "logged.shop");
    assert.equal(lines.length, 1, JSON.stringify(lines));
  };
  const type = (contentType: string) => ({ headers: { "content-type": contentType } });
  const json = type("application/json");
  await refused("Fnid", {}, { http: 404, level: "error", status: "unimplemented" });
  await refused("Find", { ...type("text/x"), body: "x" }, {
    http: 415,
    level: "info",
    status: "invalid_argument",
  });
  await refused("Find", { ...json, body: "{" }, { http: 400, level: "info", status: "invalid_argument" });
  await refused("Find", { method: "PUT", body: "{}" }, {
    http: 405,
    level: "error",
    status: "unimplemented",
  });
  await refused("Find", { ...json, body: " ".repeat(5_000_000) }, {
    http: 413,
    level: "warn",
    status: "resource_exhausted",
  });
  await refused("Find", { headers: { origin: "https://evil.example" } }, {
    http: 403,
    level: "warn",
    status: "permission_denied",
  });
  entered.hang = Promise.withResolvers();
  const hanging = new AbortController();
  const hangs = fetch(url("Hang"), { method: "POST", signal: hanging.signal }).catch(() => {});
  await entered.hang.promise;
  await refused("Find", {}, { http: 429, level: "warn", status: "resource_exhausted" });
  hanging.abort();
  await hangs;
  await service.stop();
});

test("a successful call is logged only at level debug", async () => {
  for (const logLevel of ["debug", "info"] as const) {
    const { service, lines } = await serving({ logLevel });
    await using mesh = await connect({ registry: "memory", broker: "memory", logLevel: "error" });
    const shop = mesh.client<Shop>("logged.shop");
    await shop.find({ id: "1" });
    await Array.fromAsync(shop.list());
    const calls = lines.filter(({ message }) => message === "call succeeded");
    assert.deepEqual(
      calls.map(({ level, method, status, items }) => [level, method, status, items]),
      logLevel === "info" ? [] : [["debug", "Shop.Find", "ok", undefined], ["debug", "Shop.List", "ok", 2]],
    );
    for (const { trace, peer, ms } of calls) {
      assert.ok(trace !== undefined && peer !== "" && ms !== undefined);
    }
    await service.stop();
  }
});

for (const routes of [false, true]) {
  const where = routes ? "beside routes of the user" : "at a service without routes";
  test(`a request that nothing serves leaves a line at debug, ${where}`, async () => {
    const { service, lines } = await serving({ logLevel: "debug" }, (created) => {
      if (routes) created.app((app) => app.get("/hello", (c) => c.text("hi")));
    });
    const url = `http://${service.address}`;
    const response = await fetch(`${url}/elsewhere?token=secret`);
    assert.equal(response.status, 404);
    await response.body?.cancel();
    const socket = new WebSocket(`${url.replace("http", "ws")}/socket`);
    await new Promise((resolve) => socket.addEventListener("error", resolve));
    assert.deepEqual(
      lines.filter(({ message }) => message === "nothing is served here").map(({ level, method, path }) => [
        level,
        method,
        path,
      ]),
      [["debug", "GET", "/elsewhere"], ["debug", "GET", "/socket"]],
    );
    await service.stop();
  });
}

test("a caller that gives up at its deadline, which the server sees a little later, has timed out", async () => {
  const clock = new VirtualClock();
  const memory = { ...inMemory(), system: createVirtualSystem({ clock }) };
  const { service, lines } = await serving(memory);
  for (const ms of [50, 95]) {
    const leave = new AbortController();
    const call = service.client<Shop>("logged.shop").hang(undefined, { timeout: 100, signal: leave.signal });
    const failed = assert.rejects(async () => await call);
    await clock.advance(ms);
    leave.abort();
    await Promise.all([failed, clock.advance(1)]);
  }
  const statuses = lines.map(({ status }) => status);
  await Promise.all([service.stop(), clock.advance(5_000)]);
  assert.deepEqual(statuses, ["canceled", "deadline_exceeded"]);
});

test("a handler that wraps the reason of its aborted signal logs no internal error, unlike one with another cause", async () => {
  const ended = [];
  @Service("logged.model")
  class Model {
    @Method({ input: z.boolean(), output: z.string() })
    async *answer(wrapsReason, { signal }) {
      yield "first";
      if (!signal.aborted) await new Promise((resolve) => signal.addEventListener("abort", resolve));
      ended.push(wrapsReason);
      throw new Error("outer", {
        cause: new Error("inner", { cause: wrapsReason ? signal.reason : "a bug" }),
      });
    }
  }
  const { service, lines, line } = await serving({}, (one) => void one.handle(Model));
  await using _ = { [Symbol.asyncDispose]: () => service.stop() };
  await using mesh = await connect({ registry: "memory", broker: "memory", logLevel: "error" });
  for (const wrapsReason of [true, false]) {
    for await (const _ of mesh.client("logged.model").answer(wrapsReason)) break;
    await until(() => ended.includes(wrapsReason));
  }
  await line(({ level }) => level === "error");
  const errors = lines.filter(({ level }) => level === "error");
  assert.equal(errors.length, 1);
  assert.match(JSON.stringify(errors), /a bug/);
});

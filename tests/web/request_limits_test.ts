/** One request cannot stall or end a process. */
// test: very heavy
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { connect, createService, Method, Service, SILENT } from "../../mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { currentRuntime } from "../../tools/runtimes.ts";
import { spawnOn } from "../support/processes.ts";
import { runMuon, startMuon } from "../support/command.ts";
import { rawRequest, responseOn, socketTo } from "../support/raw_http.ts";
import { defineWeb } from "../../web/site/mod.ts";

const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
const JSON_TYPE = { "content-type": "application/json" };
const FORM_TYPE = { "content-type": "application/x-www-form-urlencoded" };

// Bun has no limit for its heap.
test("a service with a heap of 256 MB refuses megabytes of wrong items on every transport, takes right ones, and bounds a batch", async () => {
  await using shop = spawnOn(currentRuntime(), "tests/fixtures/small_heap.ts", {
    env: { NODE_OPTIONS: "--max-old-space-size=256", DENO_V8_FLAGS: "--max-old-space-size=256" },
  });
  const [, own, open] = await shop.ready(/ready (\S+) (\S+)/);
  await using mesh = await connect(memory);
  const refused = { status: "invalid_argument", detail: /lines\[0\]\.sku/ };
  const wrong = { lines: Array(400_000).fill({}) };
  for (const scheme of ["ws", "http", "grpc", "mucp"]) {
    const options = { address: `${scheme}://${own}`, timeout: 60_000, contentType: "application/json" };
    await assert.rejects(mesh.call("shop", "Shop.Place", wrong, options), refused, scheme);
  }
  async function* orders() {
    yield wrong;
  }
  await assert.rejects(
    mesh.call("shop", "Shop.PlaceAll", orders(), { address: own, timeout: 60_000 }),
    refused,
  );
  const post = (input) =>
    rawRequest(open, "POST /orders", { headers: JSON_TYPE, body: JSON.stringify(input) });
  assert.equal((await post({ codes: Array(1_300_000).fill("") })).status, 400);
  assert.equal((await post({ copies: ",".repeat(1_300_000) })).status, 400);
  assert.equal((await post({ coupons: Array(1_300_000).fill("") })).status, 400);
  assert.equal((await post({ ids: Array(2_000_000).fill(1) })).bytes.toString(), "2000000");
  const form = { headers: FORM_TYPE, body: `ids=${"x,".repeat(2_000_000)}` };
  assert.equal((await rawRequest(open, "POST /orders", form)).status, 400);
  const batch = Array(100).fill({ jsonrpc: "2.0", id: 1, method: "Shop.Text", params: [3_000_000] });
  const { bytes } = await rawRequest(own, "POST /", { headers: JSON_TYPE, body: JSON.stringify(batch) });
  assert.deepEqual([JSON.parse(bytes.toString()).length, bytes.length < 4_000_000], [100, true]);
});

@Service("shop")
class Shop {
  @Method({
    input: z.looseObject({ ids: z.array(z.int()).optional() }),
    output: z.int(),
    http: "POST /count",
  })
  count(input) {
    return input.ids?.length ?? Object.keys(input).length;
  }

  @Method({ output: z.any(), http: "GET /deep" })
  deep() {
    return [[[[[1]]]]];
  }
}

describe("limits can be set", () => {
  const limits = {
    maxFields: 3,
    maxItems: 5,
    maxDepth: 4,
    maxMessage: 5_000_000,
    maxConnections: 9,
    bodyTimeout: 2_000,
  };

  for (const door of ["the public port", "muon api"]) {
    test(door, async () => {
      const isGateway = door === "muon api";
      const own = isGateway
        ? { limits: { maxMessage: limits.maxMessage } }
        : { limits, web: defineWeb(), publicAddress: "127.0.0.1:0" };
      await using service = createService({ ...memory, ...own }).handle(Shop);
      await service.start();
      const flag = Object.entries(limits).map((pair) => pair.join("=")).join();
      await using api = isGateway
        ? startMuon(`api --api_address 127.0.0.1:0 --api_limits ${flag}`, { code: memory })
        : null;
      const address = await api?.printed(/http:\/\/(\S+)/) ?? service.publicAddress;
      const ask = async (line, request) => {
        const { status, bytes } = await rawRequest(address, line, request);
        return `${status} ${bytes}`;
      };
      const post = (body) => ask("POST /count", { headers: JSON_TYPE, body: JSON.stringify(body) });
      assert.equal(await ask("POST /count?a&b&c"), "200 3");
      assert.match(await ask("POST /count?a&b&c&d"), /^413 .*limit maxFields/);
      assert.equal(await post({ ids: [1, 2, 3, 4] }), "200 4");
      assert.match(await post({ ids: [1, 2, 3, 4, 5] }), /^413 .*limit maxItems/);
      assert.match(await post({ a: [[[[1]]]] }), /^400 .*deeper than 4/);
      if (isGateway) assert.equal(await ask("GET /deep"), "200 [[[[[1]]]]]");
      assert.equal(await post({ a: "x".repeat(4_500_000) }), "200 1");
      assert.match(
        await ask("POST /count", { headers: { "content-length": "9" } }),
        /^408 .*limit bodyTimeout/,
      );

      // Earlier connections may still be closing, so only the end of the series is certain.
      const sockets = [];
      let status = 200;
      while (status === 200 && sockets.length < 20) {
        sockets.push(socketTo(address));
        sockets.at(-1).write(`POST /count HTTP/1.1\r\nhost: ${address}\r\n\r\n`);
        ({ status } = await responseOn(sockets.at(-1)));
      }
      assert.ok(status === 0 && sockets.length <= 10, `${status} for connection ${sockets.length}`);
      for (const socket of sockets) socket.destroy();
      await until(async () => await ask("POST /count") === "200 0");
    });
  }

  test("a wrong one fails the start of muon api", async () => {
    assert.match(
      await runMuon("api --api_limits maxField=1", { code: memory }),
      /maxField.*maxFields[^]*exit 2/,
    );
    assert.match(
      await runMuon("api --api_limits bodyTimeout=5s", { code: memory }),
      /bodyTimeout.*"5s"[^]*exit 2/,
    );
  });
});

test("forms of 100,000 fields are read, and larger ones refused, in any style", async () => {
  await using service = createService({ ...memory, web: defineWeb(), publicAddress: "127.0.0.1:0" }).handle(
    Shop,
  );
  await service.start();
  const post = async (length, field) => {
    const body = Array.from({ length }, (_, at) => field(at)).join("&");
    const { status, bytes } = await rawRequest(service.publicAddress, "POST /count", {
      headers: FORM_TYPE,
      body,
    });
    return status === 200 ? Number(bytes) : status;
  };
  // With quadratic work, these would exceed the timeout of the tests.
  for (const field of [(at) => `k${at}=1`, () => "ids[]=1", (at) => `ids[${at * 7_919 % 100_003}]=1`]) {
    assert.deepEqual([await post(100_000, field), await post(100_001, field)], [100_000, 413]);
  }
});

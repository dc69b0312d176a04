import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, createService, Method, MuonError, Service, SILENT } from "../../../mod.ts";
import type { CallPolicy } from "../../../plugin.ts";
import { CALL_OPTIONS } from "../../../runtime/client/internal/target.ts";
import type { MeshOptions } from "../../../runtime/config/options.ts";
import { MESH_OPTIONS, SERVICE_OPTIONS } from "../../../runtime/config/settings.ts";
import { openEdge } from "../../support/edge.ts";

@Service("echo", { version: undefined, metadata: undefined, handler: undefined, forward: undefined })
class Echo {
  @Method({
    input: z.string(),
    output: z.string(),
    timeout: undefined,
    idempotent: undefined,
    name: undefined,
  })
  say(text: string) {
    return text;
  }
}

const unset = (names: Iterable<string>, value: undefined | null) =>
  Object.fromEntries([...names].map((name) => [name, value]));
const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
/** What has options of its own, each of them `undefined` or, as in JSON, `null`. */
const nested = (value: undefined | null) => {
  const policy = { timeout: value, retries: value, backoff: value, maxBackoff: value };
  const limits = { maxMessage: value, maxMetadata: value, maxStreams: value, window: value, maxDepth: value };
  const ejection = { consecutiveFailures: value, baseTime: value, maxTime: value };
  return { policy, limits, ejection } as unknown as MeshOptions;
};

test("an option that is undefined or null is the default, in services, meshes and calls, over each transport", async () => {
  for (const transport of ["ws", "http", "mucp"]) {
    for (const value of [undefined, null]) {
      const common = { ...memory, ...nested(value), transport };
      await using service = createService({ ...unset(Object.keys(SERVICE_OPTIONS), value), ...common })
        .handle(Echo);
      await service.start();
      await using mesh = await connect({ ...unset(Object.keys(MESH_OPTIONS), value), ...common });
      const options = unset(CALL_OPTIONS, value);
      const { signal: _, idempotencyKey: __, ...ofClient } = options;
      assert.equal(await mesh.client<Echo>("echo").say("hi", options), "hi");
      assert.equal(await mesh.client<Echo>("echo", ofClient).say("hi", options), "hi");
      const { accepted } = await mesh.publish("nobody.listens", {}, {
        signal: value,
        metadata: value,
        contentType: value,
      } as object);
      assert.equal(accepted, 0);
      // Nobody listens there: it is refused, tried again twice, and given up.
      await assert.rejects(Promise.resolve(mesh.call("echo", "Echo.Say", "hi", { address: "127.0.0.1:9" })), {
        status: "unavailable",
      });
    }
  }
  const request = new Request("http://edge/echo.Echo/Say", {
    method: "POST",
    body: '"hi"',
    headers: { "content-type": "application/json" },
  });
  const { policy, limits } = nested(undefined);
  const answer = await openEdge(Echo, { policy, limits, registerTtl: undefined, log: SILENT }).fetch(
    request,
  );
  assert.equal(await answer.text(), '"hi"');
});

test("a log that is null counts as not given", async () => {
  const options = { ...memory, log: null as unknown as undefined, logLevel: "error" } as const;
  await using service = createService(options).handle(Echo);
  await service.start();
  await using mesh = await connect(options);
  assert.equal(await mesh.client<Echo>("echo").say("hi"), "hi");
  const request = new Request("http://edge/echo.Echo/Say", {
    method: "POST",
    body: '"hi"',
    headers: { "content-type": "application/json" },
  });
  const { log, logLevel } = options;
  assert.equal((await openEdge(Echo, { log, logLevel }).fetch(request)).status, 200);
});

test("a number that makes no sense is refused before anything starts", async () => {
  for (
    const options of [
      { policy: { timeout: NaN } },
      { policy: { timeout: 0 } },
      { policy: { retries: -1 } },
      { limits: { maxMessage: NaN } },
      { ejection: { baseTime: -1 } },
    ]
  ) {
    const name = JSON.stringify(options);
    await assert.rejects(() => connect({ ...memory, ...options }), RangeError, name);
    assert.throws(() => createService({ ...memory, ...options }), RangeError, name);
  }
});

test("a call whose policy makes no sense fails, and the process goes on", async () => {
  let policy = { timeout: 1_000 } as CallPolicy;
  await using mesh = await connect({ ...memory, policy: { call: () => policy } });
  const call = () => Promise.resolve(mesh.call("echo", "Echo.Say", "hi", { address: "127.0.0.1:9" }));
  await assert.rejects(call(), { status: "unavailable" });
  policy = { backoff: NaN } as CallPolicy;
  await assert.rejects(call(), (error) => {
    assert.ok(error instanceof MuonError);
    assert.match(error.detail, /policy\.backoff must be a number from 0: current value is NaN/);
    return true;
  });
});

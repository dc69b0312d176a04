/** Calls that wait for the thread of a real service. `overload_long_test.ts` has the peaks. */
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import * as z from "zod";
import { connect, type Context, createService, Method, MuonError, Service, SILENT } from "../mod.ts";
import { createGateway } from "../toolkit/gateway/mod.ts";
import { eventually } from "./support/command.ts";

const cell = new Int32Array(new SharedArrayBuffer(4));
const hold = (ms: number) => Atomics.wait(cell, 0, 0, ms);

async function start({ transport = "ws", stopTimeout = 10_000 } = {}) {
  const started: number[] = [];
  @Service("busy")
  class Busy {
    @Method({
      http: "POST /work",
      input: z.object({ id: z.number(), holds: z.number() }),
      output: z.number(),
    })
    work({ id, holds }: { id: number; holds: number }) {
      started.push(id);
      hold(holds);
      return id;
    }

    /** Returns the values that the bytes have. */
    @Method({ input: z.instanceof(Uint8Array), output: z.array(z.number()) })
    values(bytes: Uint8Array) {
      hold(10);
      return [...new Set(bytes)];
    }

    @Method({ output: z.number() })
    async meet(_: void, { signal }: Context) {
      started.push(started.length);
      await eventually(() => started.length >= 500 || signal.aborted);
      return started.length;
    }
  }
  const shared = { registry: "memory", broker: "memory", log: SILENT, transport } as const;
  await using stack = new AsyncDisposableStack();
  const mesh = stack.use(
    await connect({ ...shared, policy: { retries: 0, timeout: 60_000 } }),
  );
  const service = stack.use(createService({ ...shared, stopTimeout }).handle(Busy));
  await service.start();
  const busy = mesh.client<Busy>("busy");
  await busy.work({ id: -1, holds: 0 });
  started.length = 0;
  return Object.assign(stack.move(), { mesh, service, busy, started });
}

const ids = (count: number) => Array.from({ length: count }, (_, id) => id);

for (const transport of ["ws", "grpc", "http", "mucp", "memory"]) {
  test(`${transport}: calls that wait past their deadline do not run, and a later call does`, async () => {
    await using node = await start({ transport });
    const results = await Promise.allSettled(
      ids(100).map((id) => node.busy.work({ id, holds: 30 }, { timeout: 300 })),
    );
    assert.equal(await node.busy.work({ id: 100, holds: 0 }), 100);
    assert.ok(results.some(({ status }) => status === "rejected"));
    assert.ok(node.started.length < 50, `${node.started.length} handlers have run`);
  });

  test(`${transport}: calls keep their inputs while they wait`, async () => {
    await using node = await start({ transport });
    const results = ids(20).map((id) =>
      node.busy.values(new Uint8Array(id % 2 === 0 ? 5_000 : 100_000).fill(id))
    );
    assert.deepEqual(await Promise.all(results), ids(20).map((id) => [id]));
  });

  test(`${transport}: a burst that fits into its timeout is answered whole`, async () => {
    await using node = await start({ transport });
    assert.deepEqual(await Promise.all(ids(100).map((id) => node.busy.work({ id, holds: 2 }))), ids(100));
    if (transport === "ws" || transport === "memory") assert.deepEqual(node.started, ids(100));
  });
}

test("a health check overtakes the calls that wait", async () => {
  await using node = await start();
  const calls = Promise.all(ids(60).map((id) => node.busy.work({ id, holds: 20 })));
  await node.mesh.call("busy", "Debug.Health");
  assert.ok(node.started.length < 40, `${node.started.length} handlers have run before it`);
  await calls;
});

test("handlers that wait for each other all start", async () => {
  await using node = await start();
  assert.deepEqual(new Set(await Promise.all(ids(500).map(() => node.busy.meet()))), new Set([500]));
});

test("a service that stops answers the calls that wait", async () => {
  await using node = await start();
  const calls = Promise.all(ids(30).map((id) => node.busy.work({ id, holds: 20 })));
  await eventually(() => node.started.length > 0);
  await node.service.stop();
  assert.deepEqual(await calls, ids(30));
});

test("at the end of its stop timeout, a service refuses the calls that wait as not run", async () => {
  await using node = await start({ stopTimeout: 100 });
  const calls = ids(200).map((id) => node.busy.work({ id, holds: 20 }).catch((error: MuonError) => error));
  await eventually(() => node.started.length > 0);
  await node.service.stop().catch(() => {});
  const ran = node.started.length;
  const errors = (await Promise.all(calls)).filter((result) => result instanceof MuonError);
  assert.equal(node.started.length, ran, "no handler starts after the stop");
  assert.equal(errors.length, 200 - ran);
  assert.ok(
    errors.length > 0 && errors.every((error) => error.status === "unavailable" && error.notProcessed),
  );
});

test("at the gateway, a request that has waited is passed on in its own async context", async () => {
  await using node = await start();
  const user = new AsyncLocalStorage<number>();
  const seen: (number | undefined)[] = [];
  const mesh = await connect({
    registry: "memory",
    log: SILENT,
    callInterceptors: [(next) => (call) => {
      if (call.endpoint === "Busy.Work") seen.push(user.getStore());
      hold(2);
      return next(call);
    }],
  });
  node.use(mesh);
  const gateway = node.use(await createGateway({ mesh }));
  const post = (body: string, headers = {}) =>
    gateway.fetch(
      new Request("http://localhost/work", {
        method: "POST",
        body,
        headers: { "content-type": "application/json", ...headers },
      }),
    );
  const statuses = (responses: Response[]) => new Set(responses.map(({ status }) => status));

  const requests = ids(100).map((id) => user.run(id, () => post(JSON.stringify({ id, holds: 0 }))));
  const malformed = post("{");
  assert.deepEqual(statuses(await Promise.all(requests)), new Set([200]));
  assert.deepEqual(seen, ids(100));
  assert.equal((await malformed).status, 400);

  seen.length = 0;
  await Promise.all(
    ids(500).map((id) => post(JSON.stringify({ id, holds: 0 }), { "connect-timeout-ms": "200" })),
  );
  await post(JSON.stringify({ id: 0, holds: 0 }));
  assert.ok(seen.length < 400, `${seen.length} requests were passed on`);
});

/** Calls that wait for the thread of a real service. `overload_long_test.ts` has the peaks. */
// test: very heavy
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { connect as connectTcp } from "node:net";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Hono } from "hono";
import * as z from "zod";
import { connect, type Context, createService, Method, MuonError, Service, SILENT } from "../../../mod.ts";
import { realLimit, until } from "../../../testing/conformance/real_time.ts";
import { defineWeb } from "../../../web/site/mod.ts";
import { startMuon } from "../../support/command.ts";
import { testGateway } from "../../support/gateway.ts";

const cell = new Int32Array(new SharedArrayBuffer(4));
const hold = (ms: number) => Atomics.wait(cell, 0, 0, ms);

async function start(
  {
    limits = undefined,
    transport = "ws",
    stopTimeout = 10_000,
    beforeStop = () => {},
    overloadQueue = undefined,
  } = {},
) {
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

    @Method({ http: "GET /slow" })
    async slow(_: void, { signal }: Context) {
      await sleep(4_000, undefined, { signal });
    }

    @Method({ output: z.number() })
    async meet(_: void, { signal }: Context) {
      started.push(started.length);
      await until(() => started.length >= 500 || signal.aborted);
      return started.length;
    }
  }
  const shared = { registry: "memory", broker: "memory", log: SILENT, transport } as const;
  await using stack = new AsyncDisposableStack();
  const mesh = stack.use(
    await connect({ ...shared, policy: { retries: 0, timeout: 60_000 } }),
  );
  const service = stack.use(
    createService({ ...shared, stopTimeout, beforeStop, limits, overloadQueue }).handle(Busy),
  );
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
    // Over HTTP, this opens the connections. A node cannot see how long a connection waits to be accepted.
    await Promise.all(ids(100).map((id) => node.busy.work({ id, holds: 0 })));
    node.started.length = 0;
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

for (const transport of ["ws", "grpc"]) {
  test(`${transport}: the calls of a burst run although their caller has canceled them, also before a stop`, async () => {
    await using node = await start({ transport, stopTimeout: realLimit(30_000) });
    const calls = ids(40).map((id) => node.busy.work({ id, holds: 20 }));
    const ended = Promise.allSettled(calls);
    await until(() => node.started.length > 1);
    for (const call of calls) call.cancel();
    await ended;
    await node.service.stop();
    assert.deepEqual(node.started.toSorted((a, b) => a - b), ids(40));
  });
}

for (const transport of ["ws", "grpc"]) {
  test(`${transport}: canceled calls run before a later call of their method on their connection`, async () => {
    await using node = await start({ transport });
    const calls = ids(30).map((id) => node.busy.work({ id, holds: 20 }));
    const ended = Promise.allSettled(calls);
    await until(() => node.started.length > 1);
    for (const call of calls) call.cancel();
    await Promise.all([node.busy.work({ id: 30, holds: 0 }), ended]);
    assert.deepEqual(node.started, ids(31));
  });
}

test("canceled calls that wait give up their places on a connection that is full", async () => {
  await using node = await start({ limits: { maxStreams: 60 } });
  const calls = ids(60).map((id) => node.busy.work({ id, holds: 30 }));
  const ended = Promise.allSettled(calls);
  await until(() => node.started.length > 1);
  for (const call of calls) call.cancel();
  await ended;
  await Promise.all(ids(60).map((id) => node.busy.work({ id: 100 + id, holds: 30 })));
  const canceled = node.started.filter((id) => id < 100);
  await node.service.stop();
  assert.ok(canceled.length < 60 && node.started.length < 120, `${node.started.length} handlers have run`);
});

test("a health check overtakes the calls that wait", async () => {
  await using node = await start();
  const calls = Promise.all(ids(60).map((id) => node.busy.work({ id, holds: 20 })));
  await node.mesh.call("busy", "Debug.Health");
  assert.ok(node.started.length < 40, `${node.started.length} handlers have run before it`);
  await calls;
});

/** Opens a connection to a node, for requests that have only the headers that a test names. */
async function openSocket(node) {
  const [hostname, port] = node.service.address.split(":");
  const socket = connectTcp(Number(port), hostname).setEncoding("utf8");
  node.defer(() => void socket.destroy());
  await once(socket, "connect");
  return socket;
}

function workRequest(input, headers = []) {
  const body = JSON.stringify(input);
  return [
    "POST /busy.Busy/Work HTTP/1.1",
    "host: muon",
    "content-type: application/json",
    `content-length: ${body.length}`,
    ...headers,
    "",
    body,
  ].join("\r\n");
}

test("pipelined HTTP requests are all answered, although they make the event loop late", async () => {
  await using node = await start();
  const socket = await openSocket(node);
  socket.write(ids(10).map((id) => workRequest({ id, holds: 30 })).join(""));
  let text = "";
  const answers = () => Array.from(text.matchAll(/\r\n\r\n(\d)/g), ([, id]) => Number(id));
  for await (const chunk of socket) {
    text += chunk;
    if (answers().length === 10) break;
  }
  assert.deepEqual(answers(), ids(10));
});

test("without the queue, a client that pipelines keeps its connection, whatever its headers are", async () => {
  await using node = await start({ overloadQueue: false });
  const socket = await openSocket(node);
  const headers = ["user-agent: curl/8", "connect-timeout-ms: 60000"];
  socket.write(ids(10).map((id) => workRequest({ id, holds: 30 }, headers)).join(""));
  let text = "";
  const answers = () => Array.from(text.matchAll(/\r\n\r\n(\d)/g), ([, id]) => Number(id));
  for await (const chunk of socket) {
    text += chunk;
    if (answers().length === 10) break;
  }
  assert.deepEqual(answers(), ids(10));
});

for (const header of ["user-agent: curl/8", "connect-timeout-ms: 60000"]) {
  test(`a health check overtakes HTTP requests with the header ${header}`, async () => {
    await using node = await start();
    const sockets = await Promise.all(ids(60).map(() => openSocket(node)));
    const sendAll = (holds) =>
      Promise.all(sockets.map((socket, id) => {
        socket.write(workRequest({ id, holds }, [header]));
        return once(socket, "data");
      }));
    // After this, the node has accepted all connections.
    await sendAll(0);
    node.started.length = 0;
    const calls = sendAll(20);
    await until(() => node.started.length > 0);
    await node.mesh.call("busy", "Debug.Health");
    assert.ok(node.started.length < 40, `${node.started.length} handlers have run before it`);
    await calls;
  });
}

test("handlers that wait for each other all start", async () => {
  await using node = await start();
  assert.deepEqual(new Set(await Promise.all(ids(500).map(() => node.busy.meet()))), new Set([500]));
});

test("a stop begins when the calls that wait have run, however short its timeout is", async () => {
  let ranBefore = 0;
  await using node = await start({
    stopTimeout: 300,
    beforeStop: () => void (ranBefore = node.started.length),
  });
  const calls = Promise.all(ids(50).map((id) => node.busy.work({ id, holds: 20 })));
  await node.mesh.call("busy", "Debug.Health");
  await node.service.stop();
  assert.deepEqual(await calls, ids(50));
  assert.equal(ranBefore, 50);
});

test("at the end of its stop timeout, a service refuses later calls that wait as not run", async () => {
  let calls = [];
  await using node = await start({
    stopTimeout: 500,
    async beforeStop() {
      calls = ids(200).map((id) => node.busy.work({ id, holds: 20 }).catch((error: MuonError) => error));
      await until(() => node.started.length > 0);
    },
  });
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
  const gateway = node.use(await testGateway({ mesh }));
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

test("the gateway passes on the calls whose clients have left, but keeps no stream open for them", async () => {
  const seen = { saved: 0, open: 0 };
  @Service("hooks")
  class Hooks {
    @Method({ http: "GET /save" })
    save() {
      seen.saved++;
    }

    @Method({ http: "GET /watch" })
    async *watch(_: void, { signal }: Context) {
      seen.open++;
      if (!signal.aborted) await once(signal, "abort");
      seen.open--;
      yield 1;
    }
  }
  const shared = { registry: "memory", broker: "memory", log: SILENT } as const;
  await using service = createService(shared).handle(Hooks);
  await service.start();
  const left = new AbortController();
  const slow = (next) => (call) => {
    if (!call.endpoint.startsWith("Hooks.")) return next(call);
    hold(20);
    if (seen.saved > 0) left.abort();
    return next(call);
  };
  await using mesh = await connect({ ...shared, callInterceptors: [slow] });
  await using gateway = await testGateway({ mesh });
  const paths = [...Array(30).fill("save"), "watch", "save"];
  const sent = paths.map((path) =>
    gateway.fetch(new Request(`http://localhost/${path}`, { signal: left.signal }))
  );
  await Promise.allSettled(sent);
  await until(() => seen.saved === 31 && seen.open === 0);
});

/** Starts a gateway whose middleware holds the thread. */
async function startSite(options = {}) {
  const node = await start();
  const passed: number[] = [];
  const app = new Hono().use(async (c, next) => {
    passed.push(Number(c.req.query("id")));
    hold(10);
    await next();
  });
  app.get("/own", (c) => c.text("own"));
  const origin = "https://app.example";
  const web = defineWeb({ app, cors: [origin], errors: ({ status }) => ({ body: { problem: status } }) });
  const gateway = node.use(await testGateway({ mesh: node.mesh, web, ...options }));
  const send = (path: string, { headers = {}, ...init } = {}) =>
    gateway.fetch(new Request(`http://localhost${path}`, { ...init, headers: { origin, ...headers } }));
  const work = (id: number, headers = {}) =>
    send(`/work?id=${id}`, {
      method: "POST",
      body: '{"holds":0}',
      headers: { "content-type": "application/json", ...headers },
    });
  return Object.assign(node, { gateway, passed, origin, send, work });
}

test("at the gateway, requests wait before the middleware, and get the site's form of a refusal", async () => {
  await using site = await startSite();
  const responses = await Promise.all(ids(200).map((id) => site.work(id, { "connect-timeout-ms": "400" })));
  assert.ok(site.passed.length < 100, `${site.passed.length} requests have passed`);
  const refused = responses.filter(({ status }) => status === 429);
  assert.equal(refused.length, 200 - site.passed.length);
  assert.equal(refused[0].headers.get("access-control-allow-origin"), site.origin);
  assert.deepEqual(await refused[0].json(), { problem: "resource_exhausted" });
});

test("a gateway without the queue lets each request reach the middleware", async () => {
  await using site = await startSite({ overloadQueue: false });
  await Promise.all(ids(40).map((id) => site.work(id, { "connect-timeout-ms": "100" })));
  assert.deepEqual(site.passed, ids(40));
});

test("at the gateway, a request whose client has left does not reach the middleware", async () => {
  await using site = await startSite();
  const left = new AbortController();
  const requests = ids(60).map((id) => site.send(`/own?id=${id}`, id === 59 ? { signal: left.signal } : {}));
  left.abort();
  assert.deepEqual((await Promise.all(requests)).map(({ ok }) => ok), ids(60).map((id) => id < 59));
  assert.ok(!site.passed.includes(59));
});

test("a gateway that drains answers the requests that wait before its middleware", async () => {
  await using site = await startSite();
  const responses = Promise.all(
    ids(60).map((id) => site.work(id, { "connect-timeout-ms": id > 0 ? "60000" : "soon" })),
  );
  await until(() => site.passed.length > 0);
  await site.gateway.drain(AbortSignal.timeout(30_000));
  assert.deepEqual(site.passed, ids(60));
  assert.deepEqual((await responses).map(({ status }) => status), ids(60).map((id) => id > 0 ? 200 : 400));
});

test("muon api --timeout limits the calls that it passes on, also with --api_web", async () => {
  await using _node = await start();
  for (const flags of ["", "--api_web tests/fixtures/slow_site.ts"]) {
    await using api = startMuon(`api --api_address 127.0.0.1:0 --timeout 150ms ${flags}`, {
      code: { registry: "memory", broker: "memory" },
    });
    const response = await fetch(`${await api.printed(/http:\S+/)}/slow`);
    assert.equal(response.status, 504, await response.text());
  }
});

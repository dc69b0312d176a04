/** A value is taken when it is passed: each entry point, with a caller that reuses one object in a loop. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { describe, test } from "node:test";
import { z } from "zod";
import { connect, createService, Method, MuonError, Service, SILENT, system, topic } from "../../../mod.ts";
import {
  auth,
  configStore,
  event,
  kv,
  limit,
  sessions,
  table,
  Workflow,
  workflows,
} from "../../../os/mod.ts";
import { createMemoryTransport, MemoryNetwork } from "../../../runtime/transport/memory/memory.ts";
import { inMemory } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { createClient } from "../../../web/client/mod.ts";

const Item = z.object({ n: z.number(), inner: z.object({ list: z.array(z.number()) }) });
/** It reads its value only after a wait, and would refuse what the caller leaves in its object. */
const LateItem = {
  "~standard": {
    version: 1,
    vendor: "test",
    async validate(value) {
      await null;
      return value.n < 0 ? { issues: [{ message: "negative" }] } : { value };
    },
  },
};
const checked = topic("passed", Item);
const checkedLate = topic("passed", LateItem);
const items = kv("items", Item);
const withDefault = kv("defaults", Item.extend({ note: z.string().default("") }));
const rows = table("rows", Item, { unique: ["n"] });

/** Its state is hidden, so nothing but `toJSON` can take it. */
class Counter {
  #n = 0;
  reads = 0;
  set(n) {
    this.#n = n;
  }
  toJSON() {
    this.reads++;
    return this.#n;
  }
}

const waits = (next) => async (invocation) => {
  await null;
  return await next(invocation);
};
const reads = (next) => (invocation) => (void invocation.input, next(invocation));
const retries = (next) => (invocation) => next(invocation).catch(() => next(invocation));

/** Turns the error `aborted` into one after which the client tries again. */
function retrying(transport, sent) {
  async function dial(node, options) {
    const connection = await transport.dial(node, options);
    const unary = connection.unary.bind(connection);
    connection.unary = (head, input, sink) => {
      if (head.service === "taker" && input.length > 20_000) sent.push(input.buffer);
      const fail = sink.fail.bind(sink);
      sink.fail = (error) =>
        fail(
          error.status === "aborted" ? new MuonError("unavailable", "lost", { notProcessed: true }) : error,
        );
      return unary(head, input, sink);
    };
    return connection;
  }
  return { ...transport, dial };
}

async function world(own = {}, { transport } = {}) {
  const got = [];
  const buffers = [];
  const sentOnce = new Set();

  @Service("taker")
  class Taker {
    @Method({ input: z.any() })
    take(input) {
      got.push(input);
    }

    @Method({ input: z.any(), interceptors: [limit({ rate: 1_000, shared: true })] })
    limited(input) {
      got.push(input);
    }

    @Method({ input: z.any() })
    second(input, ctx) {
      if (sentOnce.has(ctx.metadata.get("call"))) return void got.push(input);
      sentOnce.add(ctx.metadata.get("call"));
      throw new MuonError("aborted", "not now");
    }

    @Method({ input: z.any(), output: z.number() })
    async *stream(input) {
      yield got.push(input);
    }

    @Workflow({ input: z.any() })
    async started(input, flow) {
      await flow.step("note", () => void got.push(input));
    }

    @Workflow({ signals: { item: z.any() } })
    async signaled(_, flow) {
      const { data } = await flow.wait("item", "item");
      await flow.step("note", () => void got.push(data));
    }
  }

  const network = { system: await system(), network: new MemoryNetwork() };
  const options = {
    ...inMemory({ isolated: true }),
    transport: transport ?? retrying(createMemoryTransport(network), buffers),
    log: SILENT,
  };
  const service = createService({ ...options, address: transport && "127.0.0.1:0" })
    .handle(Taker).subscribe("passed", (input) => void got.push(input), { everyNode: true });
  await service.start();
  const mesh = await connect({ ...options, ...own });
  return {
    got,
    buffers,
    mesh,
    taker: mesh.client("taker"),
    flows: workflows(mesh, "taker"),
    async [Symbol.asyncDispose]() {
      await mesh[Symbol.asyncDispose]();
      await service.stop();
    },
  };
}

const take = ({ taker }, value) => taker.take(value);
const second = ({ taker }, value, id) => taker.second(value, { metadata: { call: id }, retries: 1 });
const publish = (to, options?) => ({ mesh }, value) => mesh.publish(to, value, options);
const stored = (resource, options?) => async ({ mesh, got }, value, id) => {
  await mesh.use(resource).set(id, value, options);
  got.push(await mesh.use(resource).get(id));
};
const other = (id) => ({ n: Number(id), inner: { list: [] } });

/** Each row passes the value, and makes what has arrived show up in `got`. */
const ROWS = {
  "a call": [take],
  "a call by name": [({ mesh }, value) => mesh.call("taker", "Taker.Take", value)],
  "a call over WebSocket": [take, {}, { transport: "ws" }],
  "a call over HTTP": [take, {}, { transport: "http" }],
  "a call in JSON": [take, { contentType: "application/json" }],
  "a call with credentials": [
    ({ taker }, value) => taker.take(value, { credentials: () => Promise.resolve({}) }),
  ],
  "a call behind an interceptor that waits": [take, { callInterceptors: [reads, waits, reads] }],
  "an attempt behind an interceptor that waits": [take, { attemptInterceptors: [reads, waits, reads] }],
  "a call that waits for a limit": [({ taker }, value) => taker.limited(value)],
  "a retry": [second],
  "a retry behind interceptors that read": [second, {
    callInterceptors: [reads],
    attemptInterceptors: [reads],
  }],
  "a retry by an interceptor": [
    ({ taker }, value, id) => taker.second(value, { metadata: { call: id }, retries: 0 }),
    { callInterceptors: [retries] },
  ],
  "the input of a server stream": [({ taker }, value) => Array.fromAsync(taker.stream(value))],
  "the start of a workflow": [({ flows }, value, id) => flows.started(id).start(value)],
  "an event": [publish("passed")],
  "an event with a schema": [publish(checked)],
  "an event with an asynchronous schema": [publish(checkedLate)],
  "an event for later": [publish(checked, { delay: 1 })],
  "an event with a token": [publish("passed", { metadata: { authorization: "Bearer x" } })],
  "an event behind an interceptor that waits": [publish(checked), {
    callInterceptors: [reads, waits, reads],
  }],
  "a write to a bucket": [stored(items)],
  "a write to a table with a unique field": [stored(rows)],
  "a write of settings": [async ({ mesh, got }, value, id) => {
    got.push((await mesh.use(configStore).create(`s${id}`, value, { author: "test" })).values);
  }],
  "the result of an update": [async ({ mesh, got }, value, id) => {
    const copy = structuredClone(value);
    got.push(
      await mesh.use(items).update(id, () => Object.assign(SHARED, copy)).then(() => mesh.use(items).get(id)),
    );
  }],
  ...Object.fromEntries(
    [["a", checked], ["an asynchronous", checkedLate]].flatMap(([what, to]) =>
      Object.entries({
        "a write": (mesh, id, options) => mesh.use(items).set(id, other(id), options),
        "a write that gets a default": (mesh, id, options) =>
          mesh.use(withDefault).set(id, other(id), options),
        "a write to a table": (mesh, id, options) => mesh.use(rows).set(id, other(id), options),
        "an update": (mesh, id, options) => mesh.use(items).update(id, () => other(id), options),
        "an update of a table": (mesh, id, options) => mesh.use(rows).update(id, () => other(id), options),
        "a deletion": (mesh, id, options) => mesh.use(items).delete(id, options),
      }).map(([name, write]) => [`the event of ${name}, with ${what} schema`, [
        ({ mesh }, value, id) => write(mesh, id, { publish: event(to, value) }),
      ]])
    ),
  ),
};
const SHARED = {};

/** Passes one object three times, and changes it after each time. Returns what should arrive. */
async function reuse(pass, first) {
  const value = { n: 0, inner: { list: [0] } };
  const numbers = [first, first + 1, first + 2];
  const passes = numbers.map((n) => {
    value.n = value.inner.list[0] = n;
    return pass(value, `${n}`);
  });
  value.n = value.inner.list[0] = -1;
  await Promise.all(passes);
  return numbers.map((n) => ({ n, inner: { list: [n] } }));
}

async function expectAll(got, expected) {
  await until(() => got.length >= expected.length);
  assert.deepEqual(got.splice(0).sort((a, b) => a.n - b.n), expected);
}

describe("a caller may change its object right after", () => {
  for (const [name, [pass, own, how]] of Object.entries(ROWS)) {
    test(name, async () => {
      await using parts = await world(own, how);
      // The first round opens connections and stores.
      for (const first of [1, 11]) {
        await expectAll(parts.got, await reuse((value, id) => pass(parts, value, id), first));
      }
    });
  }

  test("a signal of a workflow", async () => {
    await using parts = await world({ callInterceptors: [waits] });
    for (const id of "123") await parts.flows.signaled(id).start();
    await expectAll(parts.got, await reuse((value, id) => parts.flows.signaled(id).send("item", value), 1));
  });

  test("a call of the browser's client, also its metadata", async () => {
    const got = [];
    const client = createClient("taker", {
      url: "http://gateway.test",
      token: () => Promise.resolve("token"),
      timeout: 60_000,
      async fetch(request) {
        got.push({ ...await request.json(), n: Number(request.headers.get("n")) });
        return new Response(null, { status: 503 });
      },
    });
    const options = { metadata: { n: "" } };
    const pass = (value, id) => (options.metadata.n = id, client.take(value, options).catch(() => {}));
    await expectAll(got, await reuse(pass, 1));
  });

  test("a retry of a long input, whose buffer other calls would like to use", async () => {
    await using parts = await world();
    await parts.taker.take();
    for (const first of [1, 11, 21]) {
      parts.got.length = 0;
      await reuse((value, id) => second(parts, Object.assign(value, { text: id.repeat(20_000) }), id), first);
      assert.deepEqual(parts.got.map(({ n }) => n).sort(), [first, first + 1, first + 2]);
      assert.ok(parts.got.every(({ n, text }) => text === `${n}`.repeat(20_000)));
    }
  });

  test("a call whose connection turns out to need another encoding", async () => {
    const got = [];
    // A plain HTTP server gets JSON, whereas the call has expected CBOR.
    const server = createServer(async (request, response) => {
      if (request.method === "POST") got.push(JSON.parse(await text(request)));
      response.writeHead(200, { "content-type": "application/json" }).end("{}");
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    try {
      await using mesh = await connect({ ...inMemory(), transport: "http", log: SILENT });
      const options = { address: `http://127.0.0.1:${server.address().port}` };
      const pass = (value) => mesh.call("taker", "Taker.Take", value, options);
      for (const first of [1, 11]) await expectAll(got, await reuse(pass, first));
    } finally {
      server.close();
    }
  });

  test("it has asked for the token of an account", async () => {
    await using parts = await world();
    const account = { id: "" };
    const tokens = ["issued", "started"].map((id) => {
      account.id = id;
      return id === "issued" ? parts.mesh.use(auth).issue(account) : parts.mesh.use(sessions).start(account);
    });
    account.id = "other";
    const accounts = await Promise.all(tokens.map(async (token) => parts.mesh.use(auth).verify(await token)));
    assert.deepEqual(accounts.map(({ id }) => id), ["issued", "started"]);
  });

  test("it has passed options", async () => {
    await using parts = await world();
    const options = {};
    const asked = [];
    await reuse((value, id) => {
      options.credentials = () => (asked.push(id), {});
      return parts.taker.take(value, options);
    }, 1);
    assert.deepEqual(asked.sort(), ["1", "2", "3"]);
    const writing = { revision: 0 };
    const write = parts.mesh.use(rows).set("a", other("1"), writing);
    writing.revision = 99;
    await write;
  });
});

test("the buffer of a long input serves the next call, unless two attempts have sent it", async () => {
  await using parts = await world();
  const long = { text: "x".repeat(30_000) };
  await take(parts, long);
  await second(parts, long, "a");
  await take(parts, long);
  const [first, attempt, retry, last] = parts.buffers;
  assert.deepEqual([attempt === first, retry === first, last === first], [true, true, false]);
});

test("an interceptor gets a copy if the caller has put something into its object that cannot be encoded", async () => {
  await using parts = await world({ callInterceptors: [waits, reads] });
  const value = { n: 1 };
  const call = take(parts, value);
  value.n = () => {};
  await call;
  assert.deepEqual(parts.got, [{ n: 1 }]);
});

test("options keep what they inherit", async () => {
  await using parts = await world();
  const options = Object.create({ signal: AbortSignal.abort() });
  await assert.rejects(async () => await parts.taker.take(1, options), { status: "canceled" });
});

describe("a value is read once", () => {
  const cases = {
    "by a call": [take],
    "by a call with credentials": ROWS["a call with credentials"],
    "by a call with interceptors": [take, { callInterceptors: [reads], attemptInterceptors: [waits] }],
    "by a call with a retry": [second],
    "by a write": [({ mesh }, value) => mesh.use(rows).set("a", { ...other("1"), ...value })],
  };
  for (const [name, [pass, own]] of Object.entries(cases)) {
    test(name, async () => {
      await using parts = await world(own);
      for (const id of ["cold", "warm"]) {
        const counter = new Counter();
        await pass(parts, { counter }, id);
        assert.equal(counter.reads, 1, id);
      }
    });
  }
});

describe("an interceptor", () => {
  for (const list of ["callInterceptors", "attemptInterceptors"]) {
    test(`of ${list} gets the caller's own object, also after a wait and in a retry`, async () => {
      const seen = [];
      const looks = (next) => (invocation) => (seen.push(invocation.input), next(invocation));
      await using parts = await world({ [list]: [waits, looks] });
      const counter = new Counter();
      await second(parts, counter, "a");
      assert.deepEqual(
        seen.map((input) => input === counter),
        list === "callInterceptors" ? [true] : [true, true],
      );
    });

    test(`of ${list} can change or replace the input after a wait`, async () => {
      const changes = (next) => async (invocation) => {
        await null;
        invocation.input.n++;
        invocation.input.token = await "token";
        return await next(invocation);
      };
      const replaces = (next) => async (invocation) => {
        await null;
        invocation.input = { wrapped: invocation.input };
        return await next(invocation);
      };
      await using parts = await world({ [list]: [changes, waits, replaces] });
      await take(parts, { n: 1 });
      assert.deepEqual(parts.got, [{ wrapped: { n: 2, token: "token" } }]);
    });

    test(`of ${list} can change the input that it holds before it calls next again`, async () => {
      const repeats = (next) => (invocation) => {
        const { input } = invocation;
        return next(invocation).catch(() => (input.again = true, next(invocation)));
      };
      await using parts = await world({ [list]: [repeats, reads] });
      await parts.taker.second({ n: 1 }, { metadata: { call: "a" }, retries: 0 });
      assert.deepEqual(parts.got, [{ n: 1, again: true }]);
    });
  }

  test("of attempts can change the input for the next attempt", async () => {
    const notes = (next) => (invocation) =>
      next(invocation).catch((error) => {
        invocation.input.again = true;
        throw error;
      });
    await using parts = await world({ attemptInterceptors: [notes] });
    await second(parts, { n: 1 }, "a");
    assert.deepEqual(parts.got, [{ n: 1, again: true }]);
  });

  test("can replace what cannot be encoded, and otherwise that is a rejection", async () => {
    const replaces = (next) => async (invocation) => {
      await null;
      if (invocation.metadata.has("replace")) invocation.input = invocation.input();
      return await next(invocation);
    };
    await using parts = await world({ callInterceptors: [replaces] });
    await parts.taker.take(() => ({ n: 1 }), { metadata: { replace: "" } });
    await parts.mesh.publish("passed", () => ({ n: 2 }), { metadata: { replace: "" } });
    await expectAll(parts.got, [{ n: 1 }, { n: 2 }]);
    await assert.rejects(parts.taker.take(() => {}), /Cannot encode the input/);
    await assert.rejects(parts.mesh.publish("passed", () => {}), /Cannot encode the event/);
  });

  test("never gets a copy that lacks the methods or getters of the input", async () => {
    const seen = [];
    const looks = (next) => (invocation) => (seen.push(invocation.input), next(invocation));
    await using parts = await world({ callInterceptors: [waits, looks] });
    let reads = 0;
    class Command {
      n = 0;
    }
    const command = new Command();
    const inputs = [
      { toJSON: () => reads++ },
      { inner: [Object.defineProperty({}, "n", { enumerable: true, get: () => reads++ })] },
      { byName: new Map([["a", command]]) },
    ];
    const calls = inputs.map((input) => parts.mesh.call("taker", "Taker.Take", input));
    command.n++;
    await Promise.allSettled(calls);
    assert.deepEqual(seen.map((input, at) => input === inputs[at]), [true, true, true]);
  });

  test("has the value as it was passed also after a success, and in a spread of its invocation", async () => {
    const seen = [];
    const audits = (next) => async (invocation) => {
      const output = await next(invocation);
      seen.push({ ...invocation }.input);
      return output;
    };
    await using parts = await world({ callInterceptors: [audits] });
    const input = { n: 1 };
    const call = parts.mesh.call("taker", "Taker.Take", input);
    input.n = 2;
    await call;
    assert.deepEqual(seen, [{ n: 1 }]);
  });

  test("of events can pass a copy of the invocation on", async () => {
    const copies = (next) => async (invocation) => await next({ ...invocation, input: { n: await 2 } });
    await using parts = await world({ callInterceptors: [copies, waits] });
    await parts.mesh.publish("passed", { n: 1 });
    await expectAll(parts.got, [{ n: 2 }]);
  });
});

test("the function of an update can complete the event of that update", async () => {
  await using parts = await world();
  const value = other("0");
  await parts.mesh.use(items).update("a", async () => other(value.n = await 5), {
    publish: event(checked, value),
  });
  await expectAll(parts.got, [other("5")]);
});

test("the function of an update can choose the lifetime of its value", async () => {
  await using parts = await world();
  const options = { ttl: undefined };
  const updating = parts.mesh.use(items).update("a", () => (options.ttl = -1, other("1")), options);
  await assert.rejects(updating, /ttl/);
});

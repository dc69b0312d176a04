/** The browser's client against a real gateway, without a network. */
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { z } from "zod";
import { connect, type Context, createService, Method, MuonError, Service, SILENT } from "../../mod.ts";
import { JSON_CODEC } from "../rest/json.ts";
import { seeded } from "../../runtime/base/system/random.ts";
import { textStreamOf } from "../../runtime/transport/http/text_stream.ts";
import { createClient, isDeclared, safe } from "./mod.ts";
import { tag, TAGGED_JSON, untag } from "./tagged_json.ts";
import { testGateway } from "../../tests/support/gateway.ts";

const errors = {
  Taken: { status: "already_exists", data: z.object({ until: z.date() }) },
  WrongPin: { status: "unauthenticated" },
} as const;
let ended = Promise.withResolvers();
let started = Promise.withResolvers();
const aborted = (ctx) => new Promise((resolve) => ctx.signal.addEventListener("abort", resolve));

@Service("lab")
class Lab {
  @Method({ input: z.any(), output: z.any() })
  echo(value) {
    return value;
  }

  @Method({ input: z.object({ id: z.string() }), output: z.string(), http: "POST /lab/:id" })
  shadow() {
    return "route";
  }

  @Method({
    input: z.object({ data: z.instanceof(Uint8Array) }),
    output: z.instanceof(Uint8Array),
    http: "POST /file",
    body: "data",
    download: true,
  })
  file({ data }) {
    return data;
  }

  @Method({ input: z.string(), output: z.any() })
  header(key, ctx: Context) {
    return ctx.metadata.get(key);
  }

  @Method({ input: z.string(), errors })
  fail(type, ctx) {
    throw type === "crash" ? new Error("/secret/path") : ctx.error(type, { until: new Date(5) });
  }

  @Method({})
  async hang(_, ctx: Context) {
    started.resolve();
    ended.resolve(await aborted(ctx));
  }

  @Method({ input: z.string(), output: z.any(), errors })
  async *items(then, ctx) {
    yield 1n;
    if (then === "fail") throw ctx.error("Taken", { until: new Date(5) });
    if (then === "hang") return ended.resolve(await aborted(ctx));
    if (then === "pause") await new Promise((resolve) => setTimeout(resolve, 1_600));
    yield new Date(2);
  }

  @Method({})
  hidden() {}
}

const stack = new AsyncDisposableStack();
let gateway;
before(async () => {
  const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
  await stack.use(createService(memory).handle(Lab)).start();
  gateway = stack.use(
    await testGateway({
      mesh: stack.use(await connect(memory)),
      expose: "lab,!lab.hidden",
      expect: ["lab"],
      limits: { maxItems: 500 },
      authorize({ header }) {
        if (header("authorization") !== "Bearer good") throw new MuonError("unauthenticated", "who?");
        return { name: "ada" };
      },
    }),
  );
});
after(() => stack.disposeAsync());

const url = "http://localhost/";
const lab = (options = {}) =>
  createClient<Lab>("lab", { url, token: "good", fetch: (request) => gateway.fetch(request), ...options });
const answering = (body, type, status = 200) =>
  lab({ fetch: () => Promise.resolve(new Response(body, { status, headers: { "content-type": type } })) });

function valueOf(random, depth = 3) {
  const below = (n) => Math.floor(random.next() * n);
  const pick = (...all) => all[below(all.length)];
  const text = () =>
    pick("", "~", "~~", "~i1", "~d") + pick("", "é😀", "\n\ndata: 1\n", "\u2028", "event: end");
  const some = (make) => Array.from({ length: below(4) }, make);
  return pick(
    text,
    () => pick(null, true, 0.5, -7, 2 ** 53, 1e20, -1e300, NaN, Infinity),
    () => pick(1n, -1n) * BigInt(below(1e9)) ** BigInt(below(12)),
    () => new Date(pick(1, -1) * below(8e15)),
    () => Uint8Array.from(some(() => below(256))),
    ...depth === 0 ? [] : [
      () => some(() => pick(undefined, valueOf(random, depth - 1), valueOf(random, depth - 1))),
      () => Object.fromEntries(some(() => [text(), valueOf(random, depth - 1)])),
    ],
  )();
}

test("random values come back as they were sent", async () => {
  const random = seeded(35);
  for (let round = 0; round < 150; round++) {
    const value = [valueOf(random), valueOf(random)];
    assert.deepEqual(untag(JSON_CODEC.decode(JSON_CODEC.encode(tag(value)))), value);
    assert.deepEqual(tag(await lab().echo(value)), tag(value));
  }
  assert.equal(await lab().echo(), undefined);
  const data = new Uint8Array(100_000).fill(200);
  assert.deepEqual(await lab({ routes: true }).file({ data }), data);
});

test("a stream is read in any pieces, and one that is cut anywhere is an error", async () => {
  const random = seeded(36);
  const format = textStreamOf("text/event-stream");
  for (let round = 0; round < 100; round++) {
    const values = [valueOf(random), valueOf(random), undefined];
    const items = values.flatMap((
      value,
    ) => [...format.item(JSON_CODEC.encode(tag(value)), false), ...format.heartbeat]);
    const bytes = Uint8Array.from([...items, ...format.end({ trailer: new Map() }, String)]);
    const read = (rest) => {
      const body = new ReadableStream({
        pull(controller) {
          const size = 1 + Math.floor(random.next() * 20);
          if (rest.length === 0) return controller.close();
          controller.enqueue(rest.slice(0, size));
          rest = rest.slice(size);
        },
      });
      return Array.fromAsync(answering(body, "text/event-stream").items());
    };
    assert.deepEqual(await read(bytes), values);
    await assert.rejects(read(bytes.slice(0, random.next() * (bytes.length - 1))), { status: "unavailable" });
  }
});

test("what cannot be sent is refused with its place", async () => {
  const circle = {};
  circle.self = circle;
  for (const value of [new Map(), new Date(NaN), () => {}, Symbol(), new Blob([]), 10n ** 200n, circle]) {
    await assert.rejects(lab().echo({ a: [value] }), { status: "invalid_argument", message: /at a\.0/ });
  }
  for (
    const options of [{ timeout: 0 }, { idempotencyKey: "" }, { timout: 1 }, 5, {
      metadata: { "muon-x": "1" },
    }]
  ) {
    await assert.rejects(lab().echo(1, options), { status: "invalid_argument" });
  }
  assert.throws(() => lab({ tokn: "a" }), { name: "TypeError", message: /"tokn".* token/ });
  await assert.rejects(lab({ token: "se\ncret" }).echo(1), (error) => !error.message.includes("cret"));
});

test("the gateway keeps its exposure, its guard, its limits and its secrets", async () => {
  await assert.rejects(lab().hidden(), { status: "not_found" });
  await assert.rejects(lab({ token: undefined }).echo(1), { status: "unauthenticated" });
  await assert.rejects(lab().echo(Array(600).fill(1)), { status: "resource_exhausted" });
  await assert.rejects(
    lab().fail("crash"),
    (error) => error.status === "internal" && !/secret/.test(error.message),
  );
  for (const text of ["~x", "~d2026-02-30", "~b*", "~n", `~i${"9".repeat(200)}`]) {
    const headers = { "content-type": TAGGED_JSON, authorization: "Bearer good" };
    const request = new Request(`${url}lab/echo`, { method: "POST", headers, body: JSON.stringify(text) });
    assert.equal((await gateway.fetch(request)).status, 400, text);
  }
});

test("declared errors have their data, also in a stream", async () => {
  const { error } = await safe(lab().fail("Taken"));
  assert.deepEqual([error.status, error.type, error.data], ["already_exists", "Taken", {
    until: new Date(5),
  }]);
  await assert.rejects(
    Array.fromAsync(lab().items("fail")),
    (error) => isDeclared(error, lab().items, "Taken"),
  );
});

test("metadata and the idempotency key arrive", async () => {
  const client = lab({ metadata: { a: " grüß ", b: "client" } });
  assert.equal(await client.header("a"), " grüß ");
  assert.equal(await client.header("b", { metadata: { B: "call" } }), "call");
  assert.equal(await client.header("idempotency-key", { idempotencyKey: "k 1" }), "k 1");
});

test("a token is renewed once at most, and not for a declared error", async () => {
  let renewals = 0;
  const renewing = (first, second) => lab({ token: ({ renew }) => renew ? (renewals++, second) : first });
  assert.deepEqual(await Array.fromAsync(renewing("old", "good").items("end")), [1n, new Date(2)]);
  await assert.rejects(renewing("old", "bad").echo(1), { status: "unauthenticated" });
  await assert.rejects(renewing("good", "good").fail("WrongPin"), { type: "WrongPin" });
  assert.equal(renewals, 2);
});

test("a signal, a timeout and leaving the loop end the call", async () => {
  [started, ended] = [Promise.withResolvers(), Promise.withResolvers()];
  const control = new AbortController();
  const call = lab().hang(undefined, { signal: control.signal });
  await started.promise;
  control.abort();
  await assert.rejects(call, { status: "canceled" });
  await assert.rejects(lab().echo(1, { signal: control.signal }), { status: "canceled" });
  await assert.rejects(lab({ token: () => new Promise(() => {}), timeout: 5 }).echo(1), {
    status: "deadline_exceeded",
  });
  await ended.promise;

  ended = Promise.withResolvers();
  for await (const _ of await lab().items("hang")) break;
  await ended.promise;
});

test("a stream outlives its timeout once it has begun", async () => {
  assert.equal((await Array.fromAsync(lab().items("pause", { timeout: 1_500 }))).length, 2);
});

test("responses of others, and failures of the network, have a status", async () => {
  await assert.rejects(answering("<h1>", "text/html", 502).echo(), {
    status: "unavailable",
    message: /HTTP 502, text\/html/,
  });
  await assert.rejects(answering("<h1>", "text/html").echo(), { status: "internal" });
  await assert.rejects(answering("{}", "application/json", 403).echo(), { status: "permission_denied" });
  await assert.rejects(answering("{", "application/json").echo(), { status: "internal" });
  await assert.rejects(lab({ fetch: () => Promise.reject(new TypeError()) }).echo(), {
    status: "unavailable",
  });
});

test("a file counts against maxMessage with its own size, not with that of its base64", async () => {
  await using mesh = await connect({ registry: "memory", broker: "memory", log: SILENT });
  await using small = await testGateway({ mesh, expose: "lab", limits: { maxMessage: 4_000 } });
  const client = lab({ fetch: (request) => small.fetch(request), routes: true });
  assert.equal((await client.file({ data: new Uint8Array(3_950) })).length, 3_950);
  await assert.rejects(client.echo("a".repeat(4_000)), {
    status: "resource_exhausted",
    detail: /4002 bytes: at most 4000/,
  });
  await assert.rejects(client.file({ data: new Uint8Array(4_001) }), { status: "resource_exhausted" });
});

test("a fetch without body streams makes calls, and is named as the reason why a stream fails", async () => {
  const client = lab({
    async fetch(request) {
      const response = await gateway.fetch(request);
      const text = await response.text();
      return {
        ok: response.ok,
        status: response.status,
        headers: response.headers,
        text: () => Promise.resolve(text),
      };
    },
  });
  assert.equal(await client.echo(1), 1);
  await assert.rejects(Array.fromAsync(client.items("end")), {
    status: "unimplemented",
    detail: /option fetch/,
  });
});

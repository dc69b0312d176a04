/** JSON-RPC 2.0, with the client of the package `json-rpc-2.0` and the examples of the specification. */
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { JSONRPCClient } from "json-rpc-2.0";
import { z } from "zod";
import { type Context, createService, Method, MuonError, Service, SILENT } from "../../../mod.ts";
import { once } from "../../../os/mod.ts";
import { MAX_BATCH } from "./json_rpc_2.ts";

const PLAIN = { "content-type": "application/json; charset=utf-8" };
const noted: unknown[] = [];

@Service("calc")
class Calc {
  @Method({ input: z.object({ a: z.number(), b: z.number() }) })
  subtract({ a, b }, ctx: Context) {
    ctx.setTrailer({ "x-by": ctx.metadata.get("x-user") ?? "" });
    return a - b;
  }

  @Method()
  note(value: unknown) {
    noted.push(value);
  }

  @Method()
  missing() {
    throw new MuonError("not_found", "größer", { details: [{ type: "calc.Hint", value: 1 }] });
  }

  @Method({ interceptors: [once({ compare: () => "anyone" })] })
  pay(value: unknown) {
    return noted.push(value);
  }

  @Method()
  text(length: number) {
    return "x".repeat(length);
  }

  @Method()
  complain(length: number) {
    throw new MuonError("aborted", "no", { details: [{ type: "calc.Text", value: "x".repeat(length) }] });
  }

  @Method()
  crash() {
    throw new Error("a bug");
  }
}

const options = { registry: "memory", broker: "memory", log: SILENT, settings: { kv: "memory:" } } as const;
const service = createService(options).handle(Calc);
before(() => service.start());
after(() => service.stop());

const post = (body: string, headers = {}) =>
  fetch(`http://${service.address}/`, {
    method: "POST",
    headers: { "content-type": "application/json-rpc", ...headers },
    body,
  });
const client = new JSONRPCClient(async (request) => {
  const response = await post(JSON.stringify(request), PLAIN);
  if (response.status === 200) client.receive(await response.json());
});
const request = (method: string, params?: unknown, id?: unknown) => ({ jsonrpc: "2.0", method, params, id });

test("the input is the named params, or the only positional one", async () => {
  assert.equal(await client.request("Calc.Subtract", { b: 23, a: 42 }), 19);
  assert.equal(await client.request("Calc.Subtract", [{ a: 1, b: 2 }]), -1);
  assert.equal(await client.request("Calc.Note", undefined), null);
});

test("errors are objects, with the specification's codes and muon's error as data", async () => {
  const failed = (method: string, params?: unknown) =>
    client.request(method, params).then(assert.fail, (error) => error);
  const { code, message, data } = await failed("Calc.Missing");
  assert.deepEqual([code, message, data.status, data.details.length], [404, "größer", "not_found", 1]);
  assert.equal((await failed("Calc.Nothing")).code, -32601);
  assert.equal((await failed("Calc.Subtract", { a: "1" })).code, -32602);
  assert.match((await failed("Calc.Subtract", [42, 23])).message, /one input/);
  assert.equal((await failed("Calc.Crash")).code, -32603);
});

test("a notification runs and gets no response, even if it fails", async () => {
  for (const body of [request("Calc.Note", { n: 1 }), [request("Calc.Note", [2]), request("Calc.Crash")]]) {
    const response = await post(JSON.stringify(body));
    assert.deepEqual([response.status, await response.text()], [204, ""]);
  }
  assert.deepEqual(noted.slice(-2), [{ n: 1 }, 2]);
});

test("a batch has a response for each request with an id", async () => {
  const responses = await client.requestAdvanced([
    request("Calc.Subtract", { a: 3, b: 1 }, "a"),
    request("Calc.Note", ["in a batch"]),
    request("Calc.Missing", undefined, 0),
  ]);
  assert.deepEqual(responses.map(({ id, result, error }) => [id, result ?? error.code]), [["a", 2], [
    0,
    404,
  ]]);
  assert.equal(noted.at(-1), "in a batch");
});

test("malformed requests are refused, and none of a batch that is too long runs", async () => {
  const before = noted.length;
  const refusal = async (body: unknown) => {
    const response = await (await post(typeof body === "string" ? body : JSON.stringify(body))).json();
    return JSON.stringify(response, ["id", "error", "code"]);
  };
  const error = (code: number, id: unknown = null) => JSON.stringify({ id, error: { code } });
  assert.equal(await refusal('{"jsonrpc": "2.0", "method": "foobar, "params": "bar", "baz]'), error(-32700));
  assert.equal(await refusal({ jsonrpc: "2.0", method: 1, params: "bar" }), error(-32600));
  assert.equal(await refusal(request("Calc.Note", "bar", 1)), error(-32600, 1));
  assert.equal(await refusal(request("Calc.Note", {}, {})), error(-32600));
  assert.equal(await refusal({ ...request("Calc.Note", {}, 1), jsonrpc: "3.0" }), error(-32600, 1));
  for (const body of [[], 1, null, '"a"', " ".repeat(4_200_000)]) {
    assert.equal(await refusal(body), error(-32600));
  }
  assert.equal(await refusal([1, null]), `[${error(-32600)},${error(-32600)}]`);
  assert.equal(await refusal(Array(MAX_BATCH + 1).fill(request("Calc.Note", [1]))), error(-32600));
  assert.equal(noted.length, before);
});

test("ids keep their digits, and headers are metadata", async () => {
  const body = '{"jsonrpc":"2.0","method":"Calc.Subtract","params":{"a":1,"b":1},"id":12345678901234567890}';
  const response = await post(body, { "x-user": "ada" });
  assert.equal(await response.text(), '{"jsonrpc":"2.0","id":12345678901234567890,"result":0}');
  assert.equal(response.headers.get("trailer-x-by"), "ada");
});

test("callers of version 1.0 get its responses, and keep named params", async () => {
  for (const params of [[{ a: 2, b: 1, jsonrpc: "2.0" }], { a: 2, b: 1 }]) {
    const response = await post(JSON.stringify({ method: "Calc.Subtract", params, id: 3 }));
    assert.equal(await response.text(), '{"id":3,"result":1,"error":null}\n');
  }
});

test("the text of a plain Error goes only to clients of Go Micro, in any envelope", async () => {
  const old = JSON.stringify({ method: "Calc.Crash", params: [{}], id: 1 });
  const bare = { "content-type": "application/json", "micro-endpoint": "Calc.Crash" };
  for (const [body, headers] of [[JSON.stringify(request("Calc.Crash", {}, 1))], [old], ["{}", bare]]) {
    const said = async (more = {}) => {
      const response = await post(body, { ...headers, ...more });
      return `${await response.text()} ${response.headers.get("micro-error")}`;
    };
    assert.match(await said(), /^(?![^]*a bug)[^]*internal error [\da-f-]{36}/);
    assert.match(await said({ timeout: "60000000000" }), /a bug/);
    assert.match(await said({ "micro-id": "1" }), /a bug/);
  }
});

test("a body that is no JSON is a parse error, and other JSON than JSON-RPC gets 404", async () => {
  for (const body of ["", "{"]) assert.equal((await (await post(body)).json()).error.code, -32700);
  const response = await post("{}", { "content-type": "application/json" });
  assert.match(`${response.status} ${await response.text()}`, /^404 .*must be an object with/);
});

test("the program's own POST / gets plain JSON, and its other routes do not matter", async () => {
  const cases = [
    [(app) => app.post("/", (c) => c.text("mine")), "mine"],
    [(app) => app.post("/", (c) => c.notFound()), "404 Not Found"],
    [
      (app) => app.use((_, next) => next()).get("/", (c) => c.text("mine")),
      '{"jsonrpc":"2.0","id":1,"result":"x"}',
    ],
  ];
  for (const [routes, expected] of cases) {
    await using own = createService(options).handle(Calc).app(routes);
    await own.start();
    const init = { method: "POST", headers: PLAIN, body: JSON.stringify(request("Calc.Text", [1], 1)) };
    assert.equal(await (await fetch(`http://${own.address}/`, init)).text(), expected);
  }
});

test("the outputs and errors of a batch share maxMessage, and notifications take none of it", async () => {
  const outputs = await client.requestAdvanced([
    request("Calc.Text", [3_000_000]),
    ...[3_000_000, 3_000_000, 5].map((length, id) => request("Calc.Text", [length], id)),
  ]);
  assert.deepEqual(outputs.map(({ result, error }) => result?.length ?? error.code), [3_000_000, 413, 5]);
  assert.match(outputs[1].error.message, /has run.*limit maxMessage/);
  const errors = await client.requestAdvanced(
    Array.from({ length: 30 }, (_, id) => request("Calc.Complain", [200_000], id)),
  );
  assert.ok(errors.every(({ error }) => error.data.status === "aborted"));
  assert.equal(errors.filter(({ error }) => error.data.details !== undefined).length, 20);
});

test("each call of a batch runs once for the batch's idempotency key", async () => {
  const results = async (key: string, ...requests: unknown[]) =>
    (await (await post(JSON.stringify(requests), { "idempotency-key": key })).json()).map(({ result }) =>
      result
    );
  const batch = (
    id: number,
  ) => [
    request("Calc.Text", [1], id),
    ...[5, 5, 6].map((sum, at) => request("Calc.Pay", [sum], id + at + 1)),
  ];
  const key = "k".repeat(255);
  const before = noted.length;
  const first = await results(key, ...batch(0));
  assert.deepEqual(await results(`"${key}"`, ...batch(10)), first);
  // As an older node has stored it.
  assert.deepEqual(await results(key, request("Calc.Pay", [5], 1)), [first[1]]);
  await results(`${key}k`, ...batch(0));
  assert.equal(noted.length, before + 3);
  await results("another", ...batch(0));
  assert.equal(noted.length, before + 6);
});

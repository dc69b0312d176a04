/** A value means the same at every door: seeded random schemas and values, for methods and workflows. */
// test: once
// test: very heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { Hono } from "hono";
import { z } from "zod";
import { Method, Service } from "../../mod.ts";
import { Workflow } from "../../os/mod.ts";
import { seeded } from "../../runtime/base/system/random.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { createClient } from "../../web/client/mod.ts";
import { defineWeb, typedCalls } from "../../web/site/mod.ts";
import { commandDoor, doorAt, edgeDoor, publicDoor } from "../support/entry_points.ts";

const random = seeded(64);
const pick = (...all) => all[Math.floor(random.next() * all.length)];
const TEXTS = [
  "",
  "tea",
  '"quoted"',
  "123",
  "null",
  "~d",
  '{"a":1}',
  "Grüße 🍵\n",
  "2030-01-01T00:00:00Z",
  "AAE=",
];

/** Each kind has a schema, and a function that returns a random value. */
const SCALARS = [
  [z.string(), () => pick(...TEXTS)],
  [z.enum(["yes", "1", "true"]), () => pick("yes", "1", "true")],
  [z.number(), () => pick(0, -1.5, 1e21)],
  [z.boolean(), () => pick(true, false)],
  [z.date(), () => new Date(Math.floor(random.next() * 2e12))],
  [z.bigint(), () => pick(0n, -7n, 2n ** 70n)],
  [z.instanceof(Uint8Array), () => Uint8Array.from(pick([], [34], [255, 0, 1]))],
  [z.string().nullable(), () => pick(null, "null")],
  [z.union([z.string(), z.int()]), () => pick("1", 1)],
];

function kindOf(depth) {
  if (depth === 0) return pick(...SCALARS);
  const [[a, nextA], [b, nextB]] = [kindOf(depth - 1), kindOf(pick(0, depth - 1))];
  return pick(
    [z.array(a), () => Array.from({ length: pick(0, 2) }, nextA)],
    [z.object({ id: a, data: b }), () => ({ id: nextA(), data: nextB() })],
    [z.object({ a, b: b.optional() }), () => pick({ a: nextA() }, { a: nextA(), b: nextB() })],
    [z.record(z.string(), a), () => ({ [pick("x", "input")]: nextA() })],
    [z.tuple([a, b]), () => [nextA(), nextB()]],
    [a.nullable(), () => pick(null, nextA())],
  );
}

const jsonOf = (whole) =>
  JSON.stringify(whole, (_, value) => {
    if (value instanceof Uint8Array) return btoa(String.fromCharCode(...value));
    return typeof value === "bigint" ? String(value) : value;
  });

const KINDS = [...SCALARS, ...Array.from({ length: 25 }, () => kindOf(pick(1, 2)))];
const received = [];

function methodsFor([schema], n) {
  @Service(`m${n}`)
  class Values {
    @Method({ input: schema, output: schema, http: `POST /echo/${n}` })
    echo(value) {
      received.push(value);
      return value;
    }
  }
  return Values;
}

function workflowFor([schema], n) {
  @Service(`w${n}`)
  class Values {
    @Workflow({
      input: schema,
      signals: { go: schema },
      perAccount: false,
      http: { start: `POST /jobs/${n}/:id`, send: `POST /jobs/${n}/:id/:signal` },
    })
    async job(input, flow) {
      const { data } = await flow.wait("go", "go");
      await flow.step("note", () => void received.push({ input, data }));
    }
  }
  return Values;
}

async function post(door, path, value, type = "application/json") {
  const body = type === "application/json" ? jsonOf(value) : value;
  const { status, text } = await door.send(`POST ${path}`, { headers: { "content-type": type }, body });
  assert.ok(status < 300, `${path} ${body}: ${text}`);
  return text;
}

const typed = ({ address }, service) => createClient(service, { url: `http://${address}`, routes: true });
const site = () => defineWeb({ app: new Hono(), handlers: [typedCalls] });

test("the input and the output of a method", async () => {
  const classes = KINDS.map(methodsFor);
  await using plain = await publicDoor(classes);
  await using web = await publicDoor(classes, { web: site() });
  await using edge = await edgeDoor(classes, { web: site() });
  await using api = await commandDoor("api");
  await using sidecar = await commandDoor("sidecar");
  for (const [n, [, next]] of KINDS.entries()) {
    for (const value of [next(), next(), next()]) {
      received.length = 0;
      const output = await post(doorAt(plain.service.address), `/m${n}.M${n}/Echo`, value);
      for (const door of [plain, web, edge, api]) assert.equal(await post(door, `/echo/${n}`, value), output);
      assert.equal(await post(sidecar, `/m${n}/echo`, value), output);
      for (const door of [web, edge, api]) {
        assert.deepEqual(await typed(door, `m${n}`).echo(value), value);
      }
      assert.deepEqual(received, Array(9).fill(value));
    }
  }
});

test("the input and a signal of a workflow", async () => {
  const classes = KINDS.map(workflowFor);
  await using web = await publicDoor(classes, { web: site() });
  await using plain = await publicDoor(classes);
  await using api = await commandDoor("api");
  await using sidecar = await commandDoor("sidecar");
  const byRoute = (door) => async (n, { id, input, data }) => {
    await post(door, `/jobs/${n}/${id}`, input);
    await post(door, `/jobs/${n}/${id}/go`, data);
  };
  const byName = (call) => async (n, { id, input, data }) => {
    await call(`w${n}`, "jobStart", { id, input });
    await call(`w${n}`, "jobSend", { id, signal: "go", data });
  };
  const ways = [
    ...[plain, web, api].map(byRoute),
    byName((service, member, value) => post(sidecar, `/${service}/${member}`, value)),
    ...[web, api].map((door) => byName((service, member, value) => typed(door, service)[member](value))),
  ];
  for (const [n, [, next]] of KINDS.entries()) {
    received.length = 0;
    const values = { input: next(), data: next() };
    await Promise.all(ways.map((way, at) => way(n, { id: `run${at}`, ...values })));
    await until(() => received.length === ways.length);
    assert.deepEqual(received, ways.map(() => values));
  }
  received.length = 0;
  await post(plain, "/jobs/0/raw", '"text"', "text/plain");
  await post(plain, "/jobs/0/raw/go", { paid: true });
  await until(() => received.length > 0);
  assert.deepEqual(
    received,
    [{ input: '"text"', data: '{"paid":true}' }],
    "a body that is no JSON string stays raw",
  );
});

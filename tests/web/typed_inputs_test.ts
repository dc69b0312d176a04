/** Seeded random inputs: the typed client sends what plain REST sends, and each input arrives unchanged. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { edge } from "../../edge/mod.ts";
import { Method, Service, SILENT } from "../../mod.ts";
import { seeded } from "../../runtime/base/system/random.ts";
import { createClient } from "../../web/client/mod.ts";
import { defineWeb, typedCalls } from "../../web/site/mod.ts";
import { fetchDoor } from "../support/entry_points.ts";

const random = seeded(83);
const pick = (...all) => all[Math.floor(random.next() * all.length)];
const some = (next, ...lengths) => Array.from({ length: pick(...lengths) }, next);
const WORDS = ["tea", "01", "null", "~", "~d", "a b+c", "a/b?c#d&e=f", "%41", "Grüße 🍵", "\ufeff\n", "a,b"];
const text = () => pick(...WORDS);
const date = () => new Date(Math.floor(random.next() * 2e12));
const someBytes = () => Uint8Array.from(pick([34], [255, 0, 254]));

/** What a schema lets plain REST read, too. Each kind has a schema, and a function that returns a random value. */
const SCALARS = [
  [z.string(), text],
  [z.number(), () => pick(0, -1.5, 7, 1e21)],
  [z.boolean(), () => pick(true, false)],
  [z.date(), date],
  [z.bigint(), () => pick(0n, -7n, 2n ** 70n)],
  [z.instanceof(Uint8Array), someBytes],
];

function kind() {
  const [[a, nextA], [b, nextB]] = [pick(...SCALARS), pick(...SCALARS)];
  return pick(
    [a, nextA],
    [z.array(a), () => some(nextA, 0, 1, 3)],
    [z.object({ a, b: z.array(b) }), () => ({ a: nextA(), b: some(nextB, 0, 2) })],
  );
}

function anything(depth) {
  const name = () => pick(text(), "__proto__", "_charset_", "1", "a.b", "a[]", "");
  const odd = () =>
    pick("", null, NaN, -Infinity, 2 ** 60, "2030-01-01T00:00:00.000Z", "[1]", new Uint8Array());
  if (depth === 0) return pick(odd, pick(...SCALARS)[1])();
  return pick(
    () => anything(0),
    () => some(() => pick(undefined, anything(depth - 1), anything(depth - 1)), 0, 1, 3),
    () => Object.fromEntries(some(() => [name(), anything(depth - 1)], 0, 1, 3)),
  )();
}

const received = [];

function serviceOf(name, options) {
  @Service(name)
  class Inputs {
    @Method(options)
    take(input) {
      received.push(input);
    }
  }
  return Inputs;
}

/** Starts a site behind a proxy that records each request. */
async function recorded(classes) {
  const site = edge(classes, { log: SILENT, web: defineWeb({ handlers: [typedCalls] }) });
  const seen = [];
  const door = await fetchDoor(async (request) => {
    const { pathname, searchParams } = new URL(request.url);
    seen.push([request.method, pathname, [...searchParams], await request.clone().text()]);
    return await site.fetch(request);
  });
  return { ...door, seen, url: `http://${door.address}` };
}

const plain = (value) =>
  value instanceof Uint8Array
    ? btoa(String.fromCharCode(...value))
    : typeof value === "bigint"
    ? `${value}`
    : value;
const jsonOf = (whole) => JSON.stringify(whole, (_, value) => plain(value));
const textOf = (value) => jsonOf(value)[0] === '"' ? JSON.parse(jsonOf(value)) : jsonOf(value);

/** Sends an input as a person would write it for `fetch`. */
function sendAsRest(url, { verb, body: bodyField }, { id, ...others }) {
  const { [bodyField]: content, ...fields } = others;
  const hasQuery = bodyField !== undefined || verb === "GET" || verb === "DELETE";
  const query = new URLSearchParams(
    Object.entries(hasQuery ? fields : {}).flatMap(([name, value]) =>
      (value.length > 0 && Array.isArray(value) ? value : [value]).map((item) => [name, textOf(item)])
    ),
  );
  const isRaw = typeof content === "string" || content instanceof Uint8Array;
  return fetch(`${url}/${encodeURIComponent(textOf(id))}?${query}`, {
    method: verb,
    headers: { "content-type": isRaw ? "application/octet-stream" : "application/json" },
    body: isRaw ? content : hasQuery ? jsonOf(content) : jsonOf(fields),
  });
}

test("a proxy sees the same verb, path, query and body as for plain REST", async () => {
  const routes = some(() => {
    const verb = pick("GET", "DELETE", "POST", "PUT", "PATCH");
    const fields = Object.entries({
      id: pick(...SCALARS),
      a: kind(),
      b: kind(),
      c: pick(...SCALARS.slice(0, 5)),
    });
    return { verb, body: verb === "GET" ? undefined : pick(undefined, undefined, "c"), fields };
  }, 40);
  await using site = await recorded(routes.map(({ verb, body, fields }, n) => {
    const input = z.object(Object.fromEntries(fields.map(([name, [schema]]) => [name, schema])));
    return serviceOf(`s${n}`, { input, http: `${verb} /r${n}/:id`, ...body && { body } });
  }));
  for (const [n, route] of routes.entries()) {
    const client = createClient(`s${n}`, { url: site.url, routes: true });
    for (
      const input of some(() => Object.fromEntries(route.fields.map(([name, [, next]]) => [name, next()])), 4)
    ) {
      received.length = 0;
      await client.take(input);
      const response = await sendAsRest(`${site.url}/r${n}`, route, input);
      assert.equal(await response.text(), "", jsonOf(input));
      assert.deepEqual(site.seen.at(-2), site.seen.at(-1));
      assert.deepEqual(received, [input, input]);
    }
  }
});

test("without a schema, any input arrives unchanged, in the query and in the body", async () => {
  const anyBody = { input: z.looseObject({ content: z.any() }), body: "content" };
  const options = [{ http: "GET /:id" }, { http: "DELETE /:id" }, { http: "PUT /:id" }, {
    http: "POST /:id",
    ...anyBody,
  }];
  await using site = await recorded(options.map((one, n) => serviceOf(`s${n}`, one)));
  for (const n of options.keys()) {
    const client = createClient(`s${n}`, { url: site.url, routes: true });
    for (let round = 0; round < 100; round++) {
      const input = {
        id: pick(...SCALARS)[1](),
        content: anything(2),
        [text()]: anything(2),
        _charset_: "latin1",
      };
      await client.take(input);
      assert.deepEqual(received.at(-1), input);
    }
  }
});

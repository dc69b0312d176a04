/** Seeded tests of the parsers of queries, forms and routes. */
// test: heavy
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { z } from "zod";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { parseHttpRoute } from "../../runtime/base/model/http_route.ts";
import { LIMITS } from "../../runtime/base/model/policy.ts";
import { jsonSchema } from "../../runtime/base/schema/schema.ts";
import { seeded } from "../../runtime/base/system/random.ts";
import { lossyTextOf, readUrlEncodedFields } from "./fields.ts";
import { restInputOf } from "./input.ts";
import { JSON_CODEC } from "./json.ts";
import { readMultipart } from "./internal/multipart.ts";
import { RouteTable } from "./route_table.ts";

const FORM = "application/x-www-form-urlencoded";
const MULTIPART = "multipart/form-data; boundary=X";

const Node: z.ZodType = z.object({
  n: z.int(),
  s: z.string(),
  b: z.boolean(),
  ns: z.array(z.int()),
  ss: z.array(z.string()),
  bytes: z.instanceof(Uint8Array),
  any: z.any(),
  get next() {
    return Node;
  },
  get list() {
    return z.array(Node);
  },
}).partial();
const target = { input: jsonSchema(Node, "input").schema };
const read = (parts, limits = LIMITS) => JSON_CODEC.decode(restInputOf(target, parts, limits));
const bodyOf = (text: string, contentType: string) => ({ body: { bytes: Buffer.from(text), contentType } });

function fuzz(runs: number, check: (random) => void): void {
  for (let seed = 1; seed <= runs; seed++) {
    const source = seeded(seed);
    const below = (count: number) => Math.floor(source.next() * count);
    const pick = (all) => all[below(all.length)];
    const text = (pieces, most = 12) => Array.from({ length: below(most) }, () => pick(pieces)).join("");
    try {
      check({ below, pick, text });
    } catch (cause) {
      throw new Error(`seed ${seed}: ${cause.message}`, { cause });
    }
  }
}

const LETTERS = ["a", "7", " ", "+", "%", "&", "=", "ü", "😀", ",", ".", "]", '"', "\r\n", "--"];
const NOISE = [
  ..."n s b ns ss bytes any next list __proto__ constructor 0 9999999999 1e999 null on".split(" "),
  ...'[ ] [] [] . . = = = & & % %E4 %5B + , { } " [0] [next] .list.0'.split(" "),
];

function nodeOf(random, depth: number) {
  const { below, text } = random;
  const some = (item) => Array.from({ length: 2 + below(11) }, item);
  return {
    n: below(2_000) - 1_000,
    ...(below(2) && { s: text(LETTERS) }),
    ...(below(2) && { b: below(2) === 0 }),
    ...(below(2) && { ns: some(() => below(99)) }),
    ...(below(2) && { ss: some(() => text(LETTERS)) }),
    ...(depth > 0 && below(2) && { next: nodeOf(random, depth - 1) }),
    ...(depth > 0 && below(4) === 0 && { list: some(() => nodeOf(random, depth - 1)) }),
  };
}

/** Writes a value as clients do, each place in a style of its own. */
function fieldsOf(value, name: string, random): [string, string][] {
  if (typeof value !== "object") return [[name, String(value)]];
  if (name !== "" && random.below(6) === 0) return [[name, JSON.stringify(value)]];
  const isFlat = Array.isArray(value) && typeof value[0] !== "object";
  const style = random.below(isFlat ? 4 : 2);
  const nameOf = (key: string) =>
    name === "" ? key : [`${name}[${key}]`, `${name}.${key}`, `${name}[]`, name][style];
  return Object.entries(value).flatMap(([key, inner]) => fieldsOf(inner, nameOf(key), random));
}

const multipartOf = (fields) =>
  fields.map(([name, value]) => `--X\r\nContent-Disposition: form-data; name="${name}"\r\n\r\n${value}\r\n`)
    .join("") +
  "--X--";

test("a value arrives as it was sent, in any style, as a query and as both kinds of form", () => {
  fuzz(200, (random) => {
    const value = nodeOf(random, 2);
    const fields = fieldsOf(value, "", random);
    const query = new URLSearchParams(fields).toString();
    assert.deepEqual(read({ query }), value);
    assert.deepEqual(read(bodyOf(query, FORM)), value);
    assert.deepEqual(read(bodyOf(multipartOf(fields), MULTIPART)), value);
  });
});

test("names and values are split and decoded as URLSearchParams does it", () => {
  fuzz(2_000, ({ text }) => {
    const query = text(["a", "=", "&", "+", "%", "%4", "%41", "%C3%BC", "%E4", "%2B", "%26", "g"], 20);
    const fields = readUrlEncodedFields(query, LIMITS).map(([name, value]) => [name, lossyTextOf(value)]);
    assert.deepEqual(fields, [...new URLSearchParams(query)], query);
  });
});

/** Anything is read, or refused as the client's fault. */
function readOrRefused(parts): void {
  try {
    read(parts);
  } catch (error) {
    if (!(error instanceof MuonError && error.status === "invalid_argument")) throw error;
  }
}

test("any query is read or refused, and changes no prototype", () => {
  fuzz(4_000, ({ text }) => {
    readOrRefused({ query: text(NOISE, 16), path: { s: text(LETTERS) }, ...bodyOf(text(NOISE), FORM) });
  });
  assert.deepEqual([Object.keys(Object.prototype), Object.keys(Array.prototype)], [[], []]);
});

test("a damaged multipart form is read or refused, and one that is cut off is refused", () => {
  fuzz(1_000, (random) => {
    const { below, text } = random;
    const whole = multipartOf(fieldsOf(nodeOf(random, 0), "", random));
    const at = below(whole.length);
    const noise = text(["\r\n", "--X", "--", '"', "\\", ";", "filename=", "filename*=utf-8''%", ":"], 4);
    readOrRefused(bodyOf(whole.slice(0, at) + noise + whole.slice(at + below(9)), MULTIPART));
    assert.throws(
      () => readMultipart(Buffer.from(whole.slice(0, at)), { ...LIMITS, contentType: MULTIPART }),
      {
        status: "invalid_argument",
      },
    );
  });
});

test("a route is parsed or refused, and matches the paths that are made from it", () => {
  fuzz(1_500, ({ text, pick }) => {
    const parts = [
      "/",
      "/",
      "/a",
      "/b.c",
      "/:x",
      "/:y",
      "(",
      ")",
      "+",
      "$",
      "'",
      "*",
      "{",
      "?",
      "%",
      ":",
      "~",
    ];
    let route;
    try {
      route = parseHttpRoute(`${pick(["GET", "POST", "get"])} ${text(parts, 6)}`);
    } catch (error) {
      return assert.ok(error instanceof TypeError && /^http/.test(error.message), error.message);
    }
    const table = new RouteTable([{ route, target: 1 }]);
    const parameters = Object.fromEntries(
      route.parameters.map((name) => [name, `v${text([...LETTERS, "/"])}`]),
    );
    const path = route.path.replace(/:(\w+)/g, (_, name) => encodeURIComponent(parameters[name]));
    assert.deepEqual(table.match(route.method, path), { target: 1, parameters }, route.path);
    assert.equal(table.match(route.method, `${path}/more`), undefined, route.path);
    table.match(route.method, `/${text([...parts, "%E4", "\xff"])}`);
  });
});

test("names that open many lists and objects count against maxFields, and so do parts", () => {
  const limits = { ...LIMITS, maxFields: 20 };
  const refused = { status: "resource_exhausted", detail: /more than 20 fields/ };
  const deep = (at: number) => `list[${at}]${".next".repeat(10)}.n=1`;
  assert.ok(read({ query: deep(0) }, limits));
  assert.throws(() => read({ query: `${deep(0)}&${deep(1)}` }, limits), refused);
  assert.throws(() => read(bodyOf(multipartOf(Array(21).fill(["ss", "a"])), MULTIPART), limits), refused);
});

// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { json } from "../codec/json.ts";
import { PayloadText } from "./internal/payload_text.ts";
import { Payloads } from "./payloads.ts";

function written(values: unknown[], longest = 200) {
  const text = new PayloadText(longest);
  for (const value of values) text.add(value);
  return { ...text };
}

test("values are written as a line of JSON each", () => {
  const value = {
    $typeName: "A",
    id: 2n ** 60n,
    at: new Date(0),
    no: undefined,
    map: new Map([["a", new Set([1, null])]]),
  };
  assert.deepEqual(written([value, undefined, [["a", 1]], { name: "a", value: 1 }]), {
    text:
      '{"id":1152921504606846976,"at":"1970-01-01T00:00:00.000Z","map":{"a":[1,null]}}\n[["a",1]]\n{"name":"a","value":1}',
    isCut: false,
  });
});

test("credentials are redacted wherever they are", () => {
  const values = [
    { user: { password: "hunter2" } },
    new Map([["apiKey", "hunter2"]]),
    [["cookie", "hunter2"]],
    ...["name", "key", "case"].map((member) => ({ [member]: "token", value: "hunter2" })),
    "redis://a:hunter2@db",
    { link: "/reset/eyJhbGciOiJI.hunter2.x" },
    { "eyJhbGciOiJI.hunter2.x": 1 },
  ];
  for (const value of values) {
    const { text } = written([value]);
    assert.ok(text.includes("[redacted]") && !text.includes("hunter2"), text);
  }
  assert.equal(written(["redis://a:hunter2@db"], 15).text, '"redis://a:[red');
  assert.equal(written([{ inputTokens: 12, pin: 12 }]).text, '{"inputTokens":12,"pin":"[redacted]"}');
});

test("what is too long, endless, bytes or unreadable is cut", () => {
  const ring = { self: {} };
  ring.self = ring;
  assert.deepEqual(written(["abc", "def", "ghi"], 8), { text: '"abc"\n"d', isCut: true });
  assert.deepEqual(written(["abc"], 5), { text: '"abc"', isCut: false });
  assert.deepEqual(written([new Uint8Array(3)]), { text: '"[3 bytes]"', isCut: true });
  assert.deepEqual(written([`eyJhbGciOiJI.${"a".repeat(999)} end`]), { text: '"[redacted]"', isCut: true });
  assert.ok(written([ring], 8_000).text.length < 300);
  assert.equal(written([{ toJSON: assert.fail }]).isCut, true);
});

test("the latest 500 calls keep their payloads, and a login's bare text is redacted", async () => {
  const payloads = new Payloads();
  const spans = Array.from({ length: 501 }, (_, at) => ({ id: String(at).padStart(16, "0") }));
  for (const [at, { id }] of spans.entries()) {
    const tap = payloads.tap(
      json().bind(),
      ["A.Get", "A.Author", "A.Login", "A.Authenticate"][at] ?? "A.NewToken",
    );
    assert.equal(tap.decode(tap.encode("text")), "text");
    tap.keepFor({ traceparent: `00-${"1".repeat(32)}-${id}-01` });
  }
  const items = await Array.fromAsync(payloads.addedTo([{ calls: [], lines: [], spans }]));
  const texts = items.flatMap(({ spans }) => spans).map(({ payload }) =>
    payload && payload.input.text + payload.output.text
  );
  assert.deepEqual(texts, [undefined, '"text""text"', ...Array(499).fill('"[redacted]""[redacted]"')]);
  assert.equal(Math.max(...items.map(({ spans }) => spans.length)), 20);
});

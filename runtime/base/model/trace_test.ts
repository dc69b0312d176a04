import assert from "node:assert/strict";
import { test } from "node:test";
import { fromHex } from "../util/bytes.ts";
import { Metadata } from "./metadata.ts";
import {
  callTraceparent,
  eventTraceparent,
  isSyntheticTrace,
  newTraceparent,
  readTrace,
  traceIdOf,
  traceOfEvent,
} from "./trace.ts";

const TRACE = "4bf92f3577b34da6a3ce929d0e0e4736";
const VALID = `00-${TRACE}-00f067aa0ba902b7-01`;

test("a traceparent is read as W3C Trace Context has it", () => {
  for (
    const valid of [VALID, VALID.replace(/01$/, "ff"), VALID.replace(/^00/, "cc"), `cc${VALID.slice(2)}-x`]
  ) {
    assert.equal(traceIdOf(valid), TRACE, valid);
  }
  const malformed = [
    undefined,
    "",
    "00-1-2-01",
    VALID.toUpperCase(),
    `${VALID}-x`,
    `${VALID}x`,
    `cc${VALID.slice(2)}x`,
    ` ${VALID}`,
    `${VALID}, ${VALID}`,
    VALID.replace(/^00/, "ff"),
    VALID.replace(TRACE, "0".repeat(32)),
    VALID.replace("00f067aa0ba902b7", "0".repeat(16)),
  ];
  for (const each of malformed) assert.equal(traceIdOf(each), undefined, each);
});

test("a new traceparent is valid for any random bytes", () => {
  assert.equal(traceIdOf(newTraceparent({ fill: (bytes) => bytes })), `01${"0".repeat(30)}`);
  assert.equal(
    newTraceparent({ fill: (bytes) => bytes.fill(255) }),
    `00-${"f".repeat(32)}-6d756f6effffffff-00`,
  );
  assert.match(
    traceIdOf(callTraceparent("0".repeat(16), Number.MAX_SAFE_INTEGER))!,
    /^0{16}(?!0{16})[\da-f]{16}$/,
  );
  assert.equal(
    traceIdOf(eventTraceparent("2F1C5CAE-9D4B-4A0E-8C43-0A3F0C6B7D11")),
    "2f1c5cae9d4b4a0e8c430a3f0c6b7d11",
  );
  assert.equal(eventTraceparent("7"), undefined);
  assert.equal(eventTraceparent("00000000-0000-0000-0000-000000000000"), undefined);
});

test("a derived trace is that of protocol.md", () => {
  assert.equal(
    callTraceparent("0102030405060708", 3),
    "00-01020304050607080ad27c510a401e3b-6d756f6e0a401e3b-00",
  );
});

test("the right 7 bytes of derived trace ids are evenly spread, over calls and over connections", () => {
  const seeds = (n: number) => n.toString(16).padStart(16, "0");
  for (const derive of [(n) => callTraceparent(seeds(7), 2 * n + 1), (n) => callTraceparent(seeds(n), 1)]) {
    const ends = Array.from({ length: 4_000 }, (_, n) => BigInt(`0x${derive(n).slice(21, 35)}`));
    assert.equal(new Set(ends).size, ends.length);
    for (let bit = 0n; bit < 56n; bit++) {
      const ones = ends.filter((end) => end >> bit & 1n).length;
      assert.ok(ones > 1_850 && ones < 2_150, `bit ${bit} is set in ${ones} of ${ends.length}`);
    }
  }
  assert.notEqual(callTraceparent(seeds(7), 1), callTraceparent(seeds(7), 2 ** 32 + 1));
});

test("a trace that muon made up differs from a tracer's decision, also in earlier releases", () => {
  const invented = [
    newTraceparent({ fill: (bytes) => bytes.fill(7) }),
    callTraceparent("0102030405060708", 3),
    callTraceparent("0102030405060708", 3),
    eventTraceparent("2F1C5CAE-9D4B-4A0E-8C43-0A3F0C6B7D11"),
  ];
  // Zipkin's tracers give the first span the right half of the trace id.
  const decided = [
    VALID.replace(/1$/, "0"),
    `00-${TRACE}-${TRACE.slice(16)}-00`,
    invented[0].replace(/0$/, "1"),
  ];
  assert.deepEqual([...invented, ...decided].filter(isSyntheticTrace), invented);
});

test("an event's trace is that of its header, however that is spelt, or its id", () => {
  const id = "2f1c5cae-9d4b-4a0e-8c43-0a3f0c6b7d11";
  assert.equal(traceOfEvent({ id, header: { Traceparent: VALID } }), TRACE);
  assert.equal(traceOfEvent({ id, header: { traceparent: "x" } }), "2f1c5cae9d4b4a0e8c430a3f0c6b7d11");
  assert.equal(traceOfEvent({ id: "7", header: {} }), undefined);
});

test("metadata keeps a valid traceparent, and gets a new one if it is missing or malformed", () => {
  let asked = 0;
  const otherwise = {
    get traceparent() {
      asked++;
      return VALID;
    },
  };
  const own = Metadata.from({ traceparent: VALID.replace("4", "5"), tracestate: "a=1" });
  assert.equal(own.traced(otherwise), own);
  const traced = Metadata.from({ "x-tenant": "acme", tracestate: "a=1", baggage: "b=2" }).traced(otherwise);
  assert.deepEqual([traced.get("X-Tenant"), traced.get("authorization"), traced.get("tracestate")], [
    "acme",
    undefined,
    undefined,
  ]);
  assert.equal(asked, 0, "it is made for who asks");
  assert.equal(traced.traced(otherwise), traced);
  assert.equal(traced.get("TraceParent"), VALID);
  assert.deepEqual(traced.toJSON(), { "x-tenant": "acme", baggage: "b=2", traceparent: VALID });
  assert.deepEqual([traced.size, asked], [3, 1]);
  const tenant = Metadata.from({ "x-tenant": "acme" });
  const forwarded = Metadata.EMPTY.traced(otherwise);
  assert.equal(forwarded.with({}), forwarded);
  assert.equal(forwarded.with(tenant).bare, tenant);
  assert.equal(asked, 1, "nor is it when other metadata is laid over it");
  assert.equal(forwarded.with(tenant).get("traceparent"), VALID);
  assert.equal(forwarded.with(own).get("traceparent"), own.get("traceparent"));
  const malformed = Metadata.from({ traceparent: "00-1-2-01", a: "1" }).traced(otherwise);
  assert.deepEqual([...malformed], [["a", "1"], ["traceparent", VALID]]);
  assert.equal(Metadata.EMPTY.traced(otherwise).byteLength, 66);
  assert.equal(Metadata.EMPTY.size, 0);
});

test("a binary trace is read, unless one of its ids is all zeros", () => {
  const read = (trace: string, parent: string) => readTrace(fromHex(`ff${trace}${parent}01`), 1);
  assert.equal(read(TRACE, "00f067aa0ba902b7"), VALID);
  assert.equal(read(TRACE, "0".repeat(16)), undefined);
  assert.equal(read("0".repeat(32), "00f067aa0ba902b7"), undefined);
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../testing/virtual_clock.ts";
import { seeded } from "../base/system/random.ts";
import { text, toBase64, utf8 } from "../base/util/bytes.ts";
import { RefusedMessage } from "./broker.ts";
import { createBroker } from "./create_broker.ts";
import { readNative, writeNative } from "./native.ts";

const header = { "Content-Type": "text/plain", "Micro-Topic": "t", "Micro-Id": "7", tenant: "ä" };
const message = { id: "7", header, body: utf8("hi"), key: "k" };
const foreign = (body, more = {}) => readNative("t", { header: {}, body: utf8(body), ...more });

test("a message is written with its body as it is, or in Go Micro's envelope, and read from both", () => {
  assert.deepEqual(writeNative("t", message), { header: { ...header, "Muon-Key": "k" }, body: message.body });
  assert.deepEqual(writeNative("t", message, { hasKeys: true }).header, header);
  const wrapped = writeNative("t", message, { format: "micro", hasKeys: true });
  assert.deepEqual(JSON.parse(text(wrapped.body)), { Header: header, Body: "aGk=" });
  assert.deepEqual(readNative("t", { ...wrapped, key: "k" }), message);
  for (const format of ["native", "micro"]) {
    assert.deepEqual(readNative("t", writeNative("t", message, { format })), message);
  }
});

test("a publisher's headers do not replace the id, the topic or the key", () => {
  const forged = {
    id: "7",
    header: { "micro-id": "8", "MICRO-TOPIC": "u", "muon-key": "k" },
    body: utf8(""),
  };
  assert.deepEqual(writeNative("t", forged).header, { "Micro-Topic": "t", "Micro-Id": "7" });
});

test("a foreign message is JSON, and has the same id at each delivery", () => {
  assert.deepEqual(foreign("1").header, { "Content-Type": "application/json", "Micro-Topic": "t" });
  assert.equal(foreign("1", { header: { "content-type": "text/csv" } }).header["Content-Type"], undefined);
  assert.equal(foreign("1").id, foreign("1", { header: { "x-delivery-count": "2" } }).id);
  assert.equal(new Set([foreign("1").id, foreign("2").id, foreign("1", { key: "k" }).id]).size, 3);
  assert.equal(foreign("1", { id: "0-17" }).id, "0-17");
  assert.equal(foreign("1", { id: "0-17", header: { "Micro-ID": "go" } }).id, "go");
});

test("an event that only looks like an envelope stays as it is", () => {
  for (const body of ['{"Header":{},"Body":"","More":1}', '{"Header":{"a":1},"Body":""}', '{"Header":']) {
    assert.equal(text(foreign(body).body), body);
  }
  const nested = { ...message, body: writeNative("t", message, { format: "micro" }).body };
  assert.deepEqual(readNative("t", writeNative("t", nested)), nested);
});

test("with envelope=marked, only an envelope with a Micro-* header is opened", () => {
  const bare = '{"Header":{"Subject":"hi"},"Body":"aGk="}';
  assert.equal(text(foreign(bare).body), "hi");
  const whole = foreign(bare, { envelope: "marked" });
  assert.deepEqual([text(whole.body), whole.header.Subject], [bare, undefined]);
  for (const name of ["Micro-Topic", "Micro-ID", "X-Micro-Id"]) {
    assert.equal(text(foreign(bare.replace("Subject", name), { envelope: "marked" }).body), "hi");
  }
});

test("a damaged envelope is read without an error, and has an id", () => {
  const random = seeded(32);
  for (let i = 0; i < 2_000; i++) {
    const { body } = writeNative("t", message, { format: "micro" });
    body[Math.floor(random.next() * body.length)] = Math.floor(random.next() * 256);
    assert.notEqual(readNative("t", { header: {}, body }).id, "");
  }
});

test("with can.maxHeader, an exact event that does not fit is sent as CBOR, and another header is refused", async () => {
  const sent = [];
  const driver = { name: "small", can: { maxHeader: 16 }, publish: (_, one) => sent.push(one) };
  const broker = createBroker(driver, { system: { clock: new VirtualClock(), random: seeded(1) } });
  const exact = (size) => ({
    ...message,
    header: { ...header, "Muon-Event": toBase64(new Uint8Array(size)) },
  });
  await broker.publish("t", exact(12));
  await broker.publish("t", exact(13));
  assert.deepEqual(sent, [
    exact(12),
    { ...message, header: { ...header, "Content-Type": "application/cbor" }, body: new Uint8Array(13) },
  ]);
  await assert.rejects(
    broker.publish("t", { ...message, header: { note: "ä".repeat(9) } }),
    (error) =>
      error instanceof RefusedMessage && /"note" of event "7" has 18 bytes.* at most 16/.test(error.message),
  );
});

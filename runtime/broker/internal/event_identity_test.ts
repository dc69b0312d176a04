/** Unique ids, above all of the messages that other programs publish. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { messageOfDelivery as fromPubSub } from "../../../engines/googlepubsub/broker/dead_letters.ts";
import { messageOfRecord } from "../../../engines/kafka/broker/records.ts";
import { COPY_HEADERS, copyOf, decodeEvent } from "../../../engines/rabbitmq/broker/message.ts";
import { utf8 } from "../../base/util/bytes.ts";
import { notBeforeOf, occurrenceOf, uniqueIdOf, withOccurrence } from "./event_identity.ts";
import { writeNative } from "../native.ts";

const body = utf8("{}");
const countEvents = (messages) => new Set(messages.map((message) => uniqueIdOf("t", message))).size;

test("the unique id, which programs store, is half the SHA-256 of topic, id and occurrence", () => {
  const hash = (text: string) => createHash("sha256").update(text).digest("hex").slice(0, 32);
  assert.equal(uniqueIdOf("t", { id: "7", header: {} }), hash('["t","7",""]'));
  assert.equal(uniqueIdOf("t", { id: "", header: { "muon-occurrence": "5/a" } }), hash('["t","","5/a"]'));
  assert.equal(uniqueIdOf("t", { id: "", header: {} }), undefined);
  assert.deepEqual([occurrenceOf(5), occurrenceOf(undefined, "a")], ["5/", "/a"]);
});

test("an occurrence without a valid time has no time", () => {
  const timeIn = (occurrence: string) => notBeforeOf(withOccurrence({ header: {} }, occurrence));
  assert.equal(timeIn(occurrenceOf(1_800_000_000_000, "7/")), 1_800_000_000_000);
  for (const wrong of ["", "/7/", "-1/a", "12", "1e3/", `${"9".repeat(400)}/`]) {
    assert.equal(timeIn(wrong), undefined);
  }
});

test("Kafka's records differ in a topic that is created again, but not when they are sent again", () => {
  const read = (id: string, headers = []) =>
    messageOfRecord("t", { topic: { name: "t", id }, index: 0 }, {
      offset: 0,
      time: 5,
      value: body,
      headers,
    });
  const original = read("first");
  assert.deepEqual([original.id, notBeforeOf(original)], ["0-0", 5]);
  assert.equal(countEvents([original, read("second")]), 2);
  const redriven = read(
    "of the queue",
    Object.entries(writeNative("t", original).header).map((pair) => pair.map(utf8)),
  );
  assert.equal(countEvents([original, read("first"), redriven]), 1);
  assert.equal(countEvents(["first", "second"].map((id) => read(id, [["Micro-Id", "7"].map(utf8)]))), 1);
});

test("Pub/Sub's messages with the same id differ by their time", () => {
  const read = (seconds: number) =>
    fromPubSub("t", {
      message: { data: body, attributes: {}, messageId: "1", publishTime: { seconds, nanos: 0 } },
    });
  assert.equal(countEvents([1, 1, 2].map(read)), 2);
});

test("RabbitMQ's messages with the same body differ by their properties, unless they have an id", () => {
  const read = (properties) => decodeEvent("t", { content: body, properties });
  const different = [{}, { timestamp: 1 }, { correlationId: "a" }, { headers: { n: 1 } }, {
    headers: { n: 2 },
  }];
  assert.equal(countEvents(different.map(read)), different.length);
  assert.equal(countEvents(different.map((properties) => read({ ...properties, messageId: "7" }))), 1);

  const original = { timestamp: 1, headers: { b: 1, a: 2 } };
  const redelivered = { timestamp: 1, headers: { a: 2, b: 1, "x-delivery-count": 1 } };
  const retry = copyOf({ content: body, properties: original }, { [COPY_HEADERS.attempt]: 2 }).properties;
  const letter = copyOf({ content: body, properties: { ...retry, timestamp: 2 } }, {}).properties;
  assert.equal(countEvents([original, redelivered, retry, letter].map(read)), 1);
});

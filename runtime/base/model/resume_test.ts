import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeValue } from "../../transport/internal/header_values.ts";
import { Metadata } from "./metadata.ts";
import { encodeEventId, lastEventIdOf } from "./resume.ts";

const read = (header) => lastEventIdOf({ metadata: Metadata.from({ "last-event-id": decodeValue(header) }) });

test("usual ids travel unchanged", () => {
  for (const id of [0, -1.5, 2n ** 70n, "1700000000-3", "2027-01-04T10:00:00.000Z", "a/b+c==", "ending"]) {
    assert.equal(encodeEventId(id), `${id}`);
  }
});

test("every text survives as one word of printable ASCII, which is not the id of the last event", () => {
  const parts = ["", "end", "%", "%65", " ", "\n", "\r", "\0", "\t", "=?UTF-8?B?YQ==?=", "é", "😀", "\ufeff"];
  for (const id of parts.flatMap((a) => parts.flatMap((b) => parts.map((c) => a + b + c)))) {
    const sent = encodeEventId(id);
    assert.match(sent, /^(?!end$)[!-~]+$/);
    assert.equal(read(sent), id);
  }
});

test("a header that muon has not written stays as it is, and an empty one is no id", () => {
  assert.deepEqual(["50%", "%ff", ""].map(read), ["50%", "%ff", undefined]);
  assert.equal(lastEventIdOf({ metadata: Metadata.EMPTY }), undefined);
});

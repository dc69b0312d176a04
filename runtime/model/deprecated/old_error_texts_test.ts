import assert from "node:assert/strict";
import { test } from "node:test";
import { errorReason, MuonError } from "../errors.ts";

const reasonOf = (text) => errorReason(new MuonError("resource_exhausted", text, { id: "muon.nats" }));

/** As the releases up to 793fbd99 wrote them. */
const TEXTS = {
  "the input has 11 bytes: at most 10 are taken (limit maxMessage)": "input_too_large",
  "the output has 11 bytes, and the peer takes 10 (its limit maxMessage)": "output_too_large",
  "a message has 11 bytes: at most 10 are taken (limit maxMessage)": "envelope_too_large",
  "the input has more than 10 bytes: at most 10 are taken (limit maxMessage)": "body_too_large",
  "the metadata has 11 bytes, and the peer takes 10 (its limit maxMetadata)": "metadata_too_large",
  "Cannot encode the event for t: it is a Map": "unencodable",
  "NATS at 10.0.0.2:4222: maximum bytes exceeded": "engine_full",
  "A service that this one depends on is unavailable": "dependency_unavailable",
  "The time for the call is over": "inner_call_failed",
  "The call was canceled": "inner_call_failed",
  "A call to another service failed": "inner_call_failed",
  "internal error": "hidden",
};

test("the texts of earlier releases have their reasons", () => {
  assert.deepEqual(Object.keys(TEXTS).map(reasonOf), Object.values(TEXTS));
});

test("an error that only quotes such a text does not have its reason", () => {
  for (const [text, reason] of Object.entries(TEXTS)) {
    if (reason !== "body_too_large") assert.notEqual(reasonOf(`No order: ${text}`), reason);
    if (/^(output|envelope|dependency|inner|hidden)/.test(reason)) {
      assert.notEqual(reasonOf(`${text}!`), reason);
    }
  }
});

test("a value that is no MuonError has no reason", () => {
  for (const thrown of [undefined, null, "internal error", new Error("internal error")]) {
    assert.equal(errorReason(thrown), undefined);
  }
});

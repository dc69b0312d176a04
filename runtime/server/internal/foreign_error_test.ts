import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../base/model/errors.ts";
import { withoutForeignText } from "./foreign_error.ts";

const replyTo = (thrown) => withoutForeignText(MuonError.from(thrown, { id: "shop" }), thrown);
const cause = new DOMException("db.internal", "TimeoutError");

test("a library's timeout or abort keeps its status and loses its text, also inside an error of a store", () => {
  const ofStore = new MuonError("deadline_exceeded", "db.internal", { id: "muon.kv", cause });
  assert.deepEqual(
    [cause, new DOMException("db.internal", "AbortError"), ofStore].map((thrown) => {
      const { id, status, detail } = replyTo(thrown);
      return `${id} ${status}: ${detail}`;
    }),
    [
      "shop deadline_exceeded: Something that this service depends on did not respond in time",
      "shop canceled: The call was canceled",
      "muon.kv deadline_exceeded: Something that this service depends on did not respond in time",
    ],
  );
});

test("the text of a handler or of muon stays", () => {
  for (
    const own of [
      new MuonError("deadline_exceeded", "the bank is slow", { cause }),
      new MuonError("deadline_exceeded", "late", { id: "muon.http" }),
      new MuonError("canceled", "gone", { id: "muon.kv", cause: new MuonError("canceled", "gone") }),
      new MuonError("invalid_argument", "no JSON", { id: "muon.codec", cause }),
    ]
  ) assert.equal(replyTo(own), own);
});

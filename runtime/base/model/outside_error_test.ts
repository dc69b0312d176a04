import assert from "node:assert/strict";
import { test } from "node:test";
import { DECLARED_ERROR_DETAIL } from "./declared_detail.ts";
import { MuonError, withReason } from "./errors.ts";
import { restStatusOf } from "../../../web/rest/errors.ts";
import { errorForCaller } from "../../../web/rest/errors.ts";
import { errorForOutside } from "./outside_error.ts";
import { asRetryEventResponse } from "../../../web/rest/reconnect.ts";

const FULL = "resource_exhausted";
const BUSY = "429 shop has too many calls now";
const ANSWERED = { answered: true };
const UNSENT = { notProcessed: true };

/** The cases of each reason. `…` stands for the text of the error. */
const CASES = {
  input_too_large: [
    [FULL, UNSENT, "413 …"],
    [FULL, ANSWERED, "429 …"],
    ["unavailable", {}, "503 shop is not available now"],
  ],
  output_too_large: [
    [FULL, {}, "500 internal error"],
    [FULL, ANSWERED, "500 internal error"],
    ["aborted", ANSWERED, "409 …"],
  ],
  envelope_too_large: [
    [FULL, {}, "500 internal error"],
    [FULL, ANSWERED, "429 …"],
  ],
  body_too_large: [
    [FULL, UNSENT, BUSY],
  ],
  metadata_too_large: [
    [FULL, UNSENT, "431 …"],
    [FULL, {}, BUSY],
    [FULL, { ...UNSENT, ...ANSWERED }, "429 …"],
  ],
  unencodable: [
    ["invalid_argument", {}, "400 …"],
    ["internal", {}, "500 internal error"],
  ],
  engine_full: [
    [FULL, { id: "muon.redis", ...ANSWERED }, "429 Something that this service depends on has failed"],
    [FULL, { id: "shop", ...ANSWERED }, "429 …"],
  ],
};

function shown(error) {
  const outside = errorForOutside(error, "shop");
  return `${restStatusOf(outside)} ${outside.detail === error.detail ? "…" : outside.detail}`;
}

for (const [reason, cases] of Object.entries(CASES)) {
  test(`${reason} decides what outsiders see, whatever the wording`, () => {
    for (const [status, options, expected] of cases) {
      assert.equal(shown(withReason(new MuonError(status, "Other words", options), reason)), expected);
    }
  });
}

test("an error that has no reason is judged by its status", () => {
  assert.equal(shown(new MuonError(FULL, "Other words", UNSENT)), BUSY);
  assert.equal(shown(new MuonError(FULL, "Other words", { id: "muon.redis", ...ANSWERED })), "429 …");
  assert.equal(
    shown(new MuonError("aborted", "Redis at a:1: no", { id: "muon.redis", ...ANSWERED })),
    "409 …",
  );
  assert.equal(shown(new MuonError(FULL, "the output has 3 rows", ANSWERED)), "429 …");
  assert.equal(shown(new MuonError(FULL, "Other words", { id: "muon.rest", ...UNSENT })), "413 …");
});

test("an EventSource connects again if a dependency is unavailable, also if the text has lost a secret", () => {
  const reconnects = (error) =>
    asRetryEventResponse({ status: 503, headers: {}, body: "", error: errorForOutside(error, "shop") })
      .status === 200;
  const away = (text) => new MuonError("unavailable", text, { id: "shop", ...ANSWERED });
  assert.equal(reconnects(away("Other words")), false);
  assert.ok(reconnects(withReason(away("Other words"), "dependency_unavailable")));
  assert.ok(reconnects(withReason(away("No redis://ann:secret@host"), "dependency_unavailable")));
});

test("the status alone hides the failure of one of muon's parts, unless a method declares the error", () => {
  const isHidden = (status, id, more) =>
    !shown(new MuonError(status, "No", { id, ...ANSWERED, ...more })).endsWith("…");
  for (const status of ["unavailable", "failed_precondition"]) {
    assert.ok(["muon.kv", "muon.services", "muon.servers"].every((id) => isHidden(status, id)));
    assert.ok(!["muon.service", "muon.server", "my.muon.kv"].some((id) => isHidden(status, id)));
    assert.ok(
      !isHidden(status, "muon.kv", { details: [{ type: DECLARED_ERROR_DETAIL, value: { type: "Closed" } }] }),
    );
  }
});

test("the client learns what the codec has refused", () => {
  assert.equal(shown(new MuonError("invalid_argument", "No", { id: "muon.codec" })), "400 …");
});

test("a foreign error of the entry point itself loses its text, whatever its name", () => {
  const abort = new DOMException("db.internal", "AbortError");
  assert.equal(errorForOutside(abort, "shop").detail, "shop was called, but the call was canceled");
  const { status, id, detail } = errorForCaller(abort);
  assert.deepEqual([status, id, detail], ["internal", "muon.rest", "internal error"]);
});

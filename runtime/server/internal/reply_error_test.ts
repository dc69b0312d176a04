import assert from "node:assert/strict";
import { test } from "node:test";
import { codeOf, MuonError, ofCall, type Status } from "../../base/model/errors.ts";
import { asReply } from "./reply_error.ts";

const entry = { service: { name: "greeter" }, definition: {} };

test("asReply sets the service's name as the error's id, and never sends notProcessed", () => {
  const reply = (error: unknown) => asReply(error, { entry, over: false });
  const own = new MuonError("aborted", "x", { id: "mine", details: [{ type: "t", value: 1 }] });
  assert.equal(reply(own), own);
  const named = reply(new MuonError("aborted", "x", { code: 418, details: [{ type: "t", value: 1 }] }));
  assert.deepEqual([named.id, named.code, named.status], ["greeter", 418, "aborted"]);
  assert.deepEqual(named.details, [{ type: "t", value: 1 }]);
  const unrun = reply(new MuonError("unavailable", "x", { id: "mine", notProcessed: true }));
  assert.deepEqual([unrun.id, unrun.notProcessed, unrun.detail], ["mine", false, "x"]);
  assert.equal(reply(new Error("plain")).status, "internal");
});

test("asReply hides the details of a handler's own failed call, except whether to retry", () => {
  const inner = (status: Status) =>
    ofCall(
      new MuonError(status, "no user 42", {
        id: "users",
        notProcessed: true,
        details: [{ type: "t", value: "secret" }],
        where: { service: "users", node: "u1", address: "10.0.0.1:1" },
      }),
    );
  const reply = (error: unknown, over = false) => {
    const { id, status, code, notProcessed, detail, details, where } = asReply(error, { entry, over });
    assert.deepEqual([id, notProcessed, details, where], ["greeter", false, undefined, {}]);
    assert.doesNotMatch(detail, /user/);
    assert.equal(code, codeOf(status));
    return status;
  };
  assert.equal(reply(inner("unavailable")), "unavailable");
  assert.equal(reply(inner("resource_exhausted")), "unavailable");
  for (const status of ["not_found", "invalid_argument", "deadline_exceeded", "canceled"] as const) {
    assert.equal(reply(inner(status)), "internal", status);
  }
  assert.equal(reply(inner("deadline_exceeded"), true), "deadline_exceeded");
  assert.equal(reply(inner("canceled"), true), "canceled");
  assert.equal(reply(inner("not_found"), true), "internal");
  assert.equal(reply(inner("unavailable").at({ service: "other" })), "unavailable", "more said about where");
  const two = (a: Status, b: Status) =>
    new AggregateError([inner(a), inner(b)], "All promises were rejected");
  assert.equal(reply(two("unavailable", "resource_exhausted")), "unavailable");
  assert.equal(reply(two("unavailable", "not_found")), "internal");

  const wrapped = new MuonError("not_found", "no such order", { cause: inner("not_found") });
  const said = asReply(wrapped, { entry, over: false });
  assert.deepEqual([said.status, said.detail], ["not_found", "no such order"], "the handler's own");
});

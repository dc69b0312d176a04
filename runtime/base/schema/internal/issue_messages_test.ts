import assert from "node:assert/strict";
import { test } from "node:test";
import * as v from "valibot";
import { z } from "zod";
import { messageWithoutSecret } from "./issue_messages.ts";
import { validate } from "../schema.ts";

/** Returns the text of a refusal, after checking that its details have the same message. */
function refusalOf(schema, value) {
  try {
    validate(schema, value, "input");
  } catch ({ detail, details }) {
    assert.ok(detail.endsWith(details[0].value[0].message));
    return detail.replace("The input does not fit its schema: ", "");
  }
  assert.fail("the value was accepted");
}

test("the value of a secret field, or of a text without a name, is hidden", () => {
  const digits = v.pipe(v.string(), v.trim(), v.regex(/\d/));
  const hidden = "Invalid format: Expected /\\d/ but received [redacted]";
  assert.equal(refusalOf(v.object({ password: digits }), { password: ' a"b ' }), `password: ${hidden}`);
  assert.equal(refusalOf(digits, "abc"), `(root): ${hidden}`);
  assert.equal(refusalOf(v.array(digits), ["abc"]), `[0]: ${hidden}`);
  const nested = v.object({ credentials: v.object({ value: digits }) });
  assert.equal(refusalOf(nested, { credentials: { value: "abc" } }), `credentials.value: ${hidden}`);
  assert.equal(
    refusalOf(v.object({ pin: v.pipe(v.number(), v.minValue(1000)) }), { pin: -10.25 }),
    "pin: Invalid value: Expected >=1000 but received [redacted]",
  );
  assert.match(refusalOf(v.object({ pin: v.string() }), { pin: 1234n }), /received \[redacted\]$/);
});

test("other values, and a message for a form, stay", () => {
  assert.match(refusalOf(v.object({ size: v.number() }), { size: "large" }), /received "large"$/);
  assert.match(refusalOf(v.string(), 7), /received 7$/);
  const password = z.string().min(8, "Use 8 characters");
  assert.equal(refusalOf(z.object({ password }), { password: "8" }), "password: Use 8 characters");
  assert.equal(refusalOf(z.object({ pin: z.int("Use 4 digits") }), { pin: [4] }), "pin: Use 4 digits");
});

test("the value is also found for libraries that quote it as JSON, or do not put it into the issue", () => {
  const issue = { message: 'was "a\\nb"', path: ["user", "token"] };
  assert.equal(messageWithoutSecret({ ...issue, data: "a\nb" }, undefined), "was [redacted]");
  const schema = { "~standard": { version: 1, vendor: "other", validate: () => ({ issues: [issue] }) } };
  assert.equal(refusalOf(schema, { user: { token: "a\nb" } }), "user.token: was [redacted]");
});

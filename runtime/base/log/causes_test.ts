import assert from "node:assert/strict";
import { test } from "node:test";
import { withCauses } from "./causes.ts";

function textOfChain(...messages: readonly string[]): string {
  const error = messages.reduceRight<Error | undefined>(
    (cause, message) => new Error(message, { cause }),
    undefined,
  );
  return withCauses(messages[0]!, error);
}

test("an error's text gets its first and deepest cause, unless it contains them", () => {
  assert.equal(textOfChain("a", "b", "c", "d"), "a; caused by: b; caused by: d");
  assert.equal(textOfChain("cannot write: disk full", "disk full"), "cannot write: disk full");
  assert.equal(
    withCauses("failed", new AggregateError([new Error("refused")])),
    "failed; caused by: refused",
  );
});

test("a long message leaves room for its cause, and secrets are removed before it is cut", () => {
  const text = textOfChain(
    `${"x".repeat(125)} redis://user:hunter2hunter2@host ${"x".repeat(900)}`,
    "no such table",
  );
  assert.match(text, /^.{150}…; caused by: no such table$/);
  assert.doesNotMatch(text, /hunter2/);
});

test("a circle of causes, a getter that throws and a cause that is data add nothing", () => {
  const circle = new Error("failed");
  circle.cause = circle;
  const throwing = Object.defineProperty(new Error("failed"), "cause", {
    get: () => assert.fail("unreadable"),
  });
  for (const error of [circle, throwing, new Error("failed", { cause: { card: 4242 } })]) {
    assert.equal(withCauses("failed", error), "failed");
  }
});

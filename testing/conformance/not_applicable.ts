/**
 * Tests that do not apply, because an engine, a harness or a runtime lacks what they test. They are reported as skipped,
 * with a reason that begins with "not applicable".
 *
 * ```ts
 * test("keeps events", ifApplicable(async () => {
 *   await using broker = await open();
 *   if (!broker.can.durable) notApplicable("the broker is not durable");
 * }));
 * ```
 *
 * @module
 */

import type { TestContext } from "node:test";

/** The beginning of the reason of a test that does not apply. It tells such a test from one that could not run. */
export const NOT_APPLICABLE = "not applicable: ";

class NotApplicable extends Error {}

/**
 * Ends a test that does not apply. The body of the test must be wrapped in {@link ifApplicable}, or the test fails.
 *
 * @param reason What is lacking, in one line.
 */
export function notApplicable(reason: string): never {
  throw new NotApplicable(NOT_APPLICABLE + reason);
}

/**
 * Wraps the body of a test that may call {@link notApplicable}. The test is marked only after the body has cleaned up,
 * because Deno and Bun ignore what a test throws after `skip`.
 */
export function ifApplicable(
  body: (context: TestContext) => unknown,
): (context: TestContext) => Promise<void> {
  return async (context) => {
    try {
      await body(context);
    } catch (error) {
      if (!(error instanceof NotApplicable)) throw error;
      await skip(context, error.message);
    }
  };
}

async function skip(context: TestContext, reason: string): Promise<void> {
  // Deno reports a test that calls `skip` as passed. It does report a step that is skipped from the start.
  if ("Deno" in globalThis) return await context.test(reason, { skip: true }, () => {});
  // Bun shows no reason, neither in its output nor in its JUnit report.
  if ("Bun" in globalThis) context.diagnostic(`${reason} (test: ${context.name})`);
  context.skip(reason);
}

/**
 * Skips tests that do not apply, because an engine, a harness or a runtime lacks the feature that they test. Such tests
 * are reported as skipped, with a reason that begins with "not applicable".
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

/**
 * The prefix of the skip reason of a test that does not apply. It distinguishes such a test from a test that could not
 * run.
 */
export const NOT_APPLICABLE = "not applicable: ";

class NotApplicable extends Error {}

/**
 * Ends a test that does not apply. The body of the test must be wrapped in {@link ifApplicable}, or the test fails.
 *
 * @param reason The feature that is missing, in one line.
 */
export function notApplicable(reason: string): never {
  throw new NotApplicable(NOT_APPLICABLE + reason);
}

/**
 * Wraps the body of a test that may call {@link notApplicable}. The test is marked as skipped only after the body has
 * cleaned up, because Deno and Bun ignore errors that a test throws after `skip`.
 */
export function ifApplicable(
  body: (context: TestContext) => unknown,
): (context: TestContext) => Promise<void> {
  return async (context) => {
    try {
      await body(context);
    } catch (error) {
      if (!(error instanceof NotApplicable)) throw error;
      await skipTest(context, error.message);
    }
  };
}

async function skipTest(context: TestContext, reason: string): Promise<void> {
  // On Deno, add a skipped subtest instead. Deno reports a test that calls `skip` as passed, but does report a subtest
  // that is skipped from the start.
  if ("Deno" in globalThis) return await context.test(reason, { skip: true }, () => {});
  // On Bun, print the reason as a diagnostic, because Bun shows skip reasons neither in its output nor in its JUnit
  // report.
  if ("Bun" in globalThis) context.diagnostic(`${reason} (test: ${context.name})`);
  context.skip(reason);
}

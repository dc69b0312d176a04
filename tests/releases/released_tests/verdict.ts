/**
 * Compares the failures of a test file with the accepted failures.
 *
 * @module
 */

/** Why a change breaks no correct program. */
export interface Excuse {
  /**
   * There are no other kinds. A step in the upgrade guide does not excuse a break. A result is wrong only if the release has
   * broken its own promise. If it was right, and muon now accepts or offers more, the change is an addition.
   */
  readonly kind: "addition" | "corrected wrong result" | "private detail" | "text of a message";
  /** What the test expects, and what happens now. */
  readonly reason: string;
}

/** A test of the release that fails, although no correct program breaks. */
export interface AcceptedFailure extends Excuse {
  /** The path of the test file in the release. */
  readonly file: string;
  /** The name of the test, as the task prints it after `FAILED`. If several failed tests have it, list each. */
  readonly test: string;
  /**
   * Whether the test would end its process, or fail later tests with its unhandled rejections. It then fails without running.
   *
   * @default {false}
   */
  readonly endsProcess?: boolean;
}

/** Returns the source of a test file in which the tests with these names fail at their start. A name may be computed. */
export function withFailingTests(source: string, tests: readonly string[]): string {
  return `${source.replaceAll(/^( *)test\(/gm, "$1testOrFail(")}
function testOrFail(name, ...rest) {
  if (!${JSON.stringify(tests)}.includes(name)) return test(name, ...rest);
  return test(name, () => { throw new Error("this test would harm the others of its process"); });
}`;
}

/**
 * Returns the failures of a file that are not accepted. An entry whose test no longer fails is a failure, too, because
 * the entry would hide a later break.
 */
export function unacceptedFailures(
  { file, failed, missing }: {
    readonly file: string;
    readonly failed: readonly string[];
    readonly missing: readonly string[];
  },
  accepted: readonly AcceptedFailure[],
): string[] {
  const left = [...failed];
  for (const { test } of accepted.filter((entry) => entry.file === file)) {
    if (left.includes(test)) left.splice(left.indexOf(test), 1);
    // Without its server, the test may not have run.
    else if (missing.length === 0) {
      left.push(`did not fail, so remove it from the accepted failures: ${test}`);
    }
  }
  return left;
}

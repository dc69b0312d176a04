/**
 * Collects what prevents a start, so that one error names it all.
 *
 * @module
 */

import { messageOf, MuonError } from "../model/errors.ts";
import { isForLackOfPermission } from "./deno_permissions.ts";
import { StartError } from "./start_error.ts";
import { getOrCreate } from "../util/maps.ts";

/** Thrown if a start has more than one problem. Its message lists them. */
export class SeveralProblems extends StartError {
  /** The error of each problem. */
  readonly errors: readonly unknown[];

  constructor(errors: readonly unknown[]) {
    const lines = errors.map((error) => `\n  - ${problemText(error).replaceAll(/\n {0,2}/g, "\n    ")}`);
    // A missing permission has a cure of its own, which is found through `cause`.
    super(`The start has ${errors.length} problems:${lines.join("")}`, {
      cause: errors.find(isForLackOfPermission) ?? errors[0],
    });
    this.errors = errors;
  }
}

/** Returns the single problems that an error stands for. */
export function problemsOf(error: unknown): readonly unknown[] {
  return error instanceof SeveralProblems ? error.errors : [error];
}

/** Returns what a user reads of a problem. */
export function problemText(error: unknown): string {
  return error instanceof MuonError ? error.detail : messageOf(error);
}

/** The problems of one start. A check that fails adds its error here, and the other checks still run. */
export class StartProblems {
  readonly #errorsByText = new Map<string, unknown>();

  constructor(errors: readonly unknown[] = []) {
    for (const error of errors) this.add(error);
  }

  /** Whether no check has failed so far. */
  get isEmpty(): boolean {
    return this.#errorsByText.size === 0;
  }

  /** Adds the problems that an error stands for, except those that are known. */
  add(error: unknown): void {
    for (const problem of problemsOf(error)) {
      getOrCreate(this.#errorsByText, problemText(problem), () => problem);
    }
  }

  /** Runs a check, and returns its result. If it throws, adds the error, and returns `undefined`. */
  check<T>(check: () => T): T | undefined {
    try {
      return check();
    } catch (error) {
      this.add(error);
      return undefined;
    }
  }

  /** Waits for a check, and returns whether it has passed. If it fails, adds the error. */
  passes(check: Promise<unknown> | undefined): Promise<boolean> {
    return Promise.resolve(check).then(() => true, (error) => {
      this.add(error);
      return false;
    });
  }

  /** Returns the error for the problems, of which there must be at least one. A single problem is its own error. */
  toError(): unknown {
    const errors = [...this.#errorsByText.values()];
    return errors.length === 1 ? errors[0] : new SeveralProblems(errors);
  }

  /** @throws The result of {@link StartProblems.toError}, if there is a problem. */
  throwAny(): void {
    if (!this.isEmpty) throw this.toError();
  }
}

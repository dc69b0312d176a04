/**
 * Lets a step report the progress of its run.
 *
 * @module
 */

import type { Context } from "../../runtime/base/model/context.ts";
import { valueText } from "../../runtime/base/model/errors.ts";
import { LIMITS } from "../../runtime/base/model/policy.ts";
import { serializable } from "../../runtime/base/util/serializable.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";

/** The context of a step. */
export interface ReportsProgress {
  /** Takes the run's new progress as JSON. */
  readonly onProgress?: ((json: string) => void) | undefined;
}

/** The maximum size of a progress as JSON, in bytes. It is part of the run record, which most commits write. */
const MAX_PROGRESS_BYTES = 1_024;

/**
 * Sets the progress of the run whose step or undo has the context `ctx`. Callers see it in `watch` and `status`. Call it
 * as often as you like: muon stores the latest value twice a second, and with the end of the step. With any other
 * context, such as the fake of a test, it only checks the value.
 *
 * @throws {TypeError | RangeError} If the value has no JSON form, or more than 1 KiB.
 *
 * @example
 * ```ts
 * await flow.step("import", async (ctx) => {
 *   for (const [index, row] of rows.entries()) {
 *     await save(row);
 *     reportProgress(ctx, { done: index + 1, total: rows.length });
 *   }
 * });
 * ```
 */
export function reportProgress(ctx: Pick<Context, "signal">, value: unknown): void {
  if (!("signal" in Object(ctx))) {
    throw new TypeError("reportProgress needs the context of a step, and then the value");
  }
  const json: string | undefined = JSON.stringify(value);
  if (json === undefined) {
    throw new TypeError(`A progress must be a JSON value: current value is ${valueText(value)}`);
  }
  // Refuse what `JSON.stringify` would change silently, such as `NaN` or a `Map`.
  serializable(value, { format: "JSON", maxDepth: LIMITS.maxDepth });
  // Encode only a long text, because a UTF-16 unit takes at most three bytes.
  if (3 * json.length > MAX_PROGRESS_BYTES && utf8(json).length > MAX_PROGRESS_BYTES) {
    throw new RangeError(
      `A progress may have ${MAX_PROGRESS_BYTES} bytes as JSON: this one has ${utf8(json).length}`,
    );
  }
  (ctx as ReportsProgress).onProgress?.(json);
}

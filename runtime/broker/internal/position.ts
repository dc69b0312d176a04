/**
 * Positions that are sequence numbers, as those of `sqlite` and `jetstream`.
 *
 * @module
 */

import type { ReadFrom } from "../../base/model/event.ts";

/** @throws {TypeError} If `from` has a position that is not a sequence number. */
export function checkSequencePosition(from: ReadFrom | undefined, broker: string): void {
  if (typeof from !== "object" || !("after" in from)) return;
  if (/^\d+$/.test(from.after) && Number.isSafeInteger(Number(from.after))) return;
  throw new TypeError(
    `"${from.after}" is not a position of the ${broker} broker: take one from an event that was read`,
  );
}

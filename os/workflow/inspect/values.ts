/**
 * Decodes the values of an exported journal. Tools do that themselves, so only those who may export a run can read them.
 *
 * @module
 */

import type { ExportedJournal } from "../../../runtime/model/workflow.ts";
import { fromBase64 } from "../../../runtime/util/bytes.ts";
import { decode, decodeError, type Fact } from "../replay/facts.ts";

/** A value that a run has recorded. */
export interface RunValue {
  /** `output` is that of a task, and `result` that of the run. An `error` without a task has ended the run. */
  readonly kind: "input" | "output" | "signal" | "error" | "result";
  /** When it was recorded, in ms since the epoch. */
  readonly time: number;
  /** The type of its task. */
  readonly type?: string;
  /** The name of its task. */
  readonly name?: string;
  /** The name of its signal. */
  readonly signal?: string;
  /** An error has `status`, `detail`, and perhaps `details`. */
  readonly value: unknown;
}

/** Returns the values of a run in the order in which they were recorded. */
export function valuesOf({ facts }: ExportedJournal): RunValue[] {
  const values: RunValue[] = [];
  let hasFailed = false;
  for (const exported of facts) {
    if (exported.value === undefined) continue;
    const bytes = fromBase64(exported.value);
    const fact = exported as unknown as Fact;
    const { time } = fact;
    if (fact.kind === "start") values.push({ kind: "input", time, value: decode(bytes) });
    else if ("name" in fact) {
      const { kind, type, name, signal } = fact;
      const task = { time, type, name };
      if (kind === "error") values.push({ kind, ...task, value: errorIn(bytes) });
      else if (kind !== "ok") continue;
      else if (signal === undefined) values.push({ kind: "output", ...task, value: decode(bytes) });
      else values.push({ kind: "signal", ...task, signal, value: decode(bytes) });
    } else if (!hasFailed) {
      // The end of a failed run repeats the error with which its undos began.
      hasFailed = fact.kind === "undo" || ("reason" in fact && fact.reason !== undefined);
      values.push(
        hasFailed
          ? { kind: "error", time, value: errorIn(bytes) }
          : { kind: "result", time, value: decode(bytes) },
      );
    }
  }
  return values;
}

function errorIn(bytes: Uint8Array): unknown {
  const { status, detail, details } = decodeError(bytes);
  return { status, detail, ...details?.length ? { details } : {} };
}

/**
 * Decodes the values of an exported journal. Tools decode them on their side, so only users who may export a run can
 * read its values.
 *
 * @module
 */

import type { ExportedJournal } from "../../../runtime/server/workflows.ts";
import { fromBase64 } from "../../../runtime/base/util/bytes.ts";
import { decode, decodeError, type JournalEntry } from "../replay/journal_entries.ts";

/** A value that a run has recorded. */
export interface RunValue {
  /**
   * The kind of value. `output` is the output of a task, and `result` is the output of the run. An `error` without a
   * task is the error that ended the run.
   */
  readonly kind: "input" | "output" | "signal" | "error" | "result" | "view";
  /** When the value was recorded, in ms since the epoch. A view has the time of the journal's last entry. */
  readonly time: number;
  /** The type of the task that the value belongs to. */
  readonly type?: string;
  /** The name of the task that the value belongs to. */
  readonly name?: string;
  /** The name of the signal, if the value is a signal's data. */
  readonly signal?: string;
  /** The decoded value. For an error, it has `status`, `detail`, and perhaps `details`. */
  readonly value: unknown;
}

/** Returns the values of a run in the order in which they were recorded. */
export function recordedValuesOf({ facts, view }: ExportedJournal): RunValue[] {
  const values: RunValue[] = [];
  let hasFailed = false;
  for (const exportedEntry of facts) {
    if (exportedEntry.value === undefined) continue;
    const bytes = fromBase64(exportedEntry.value);
    const journalEntry = exportedEntry as unknown as JournalEntry;
    const { time } = journalEntry;
    if (journalEntry.kind === "start") values.push({ kind: "input", time, value: decode(bytes) });
    else if ("name" in journalEntry) {
      const { kind, type, name, signal } = journalEntry;
      const task = { time, type, name };
      if (kind === "error") values.push({ kind, ...task, value: decodeErrorFields(bytes) });
      else if (kind !== "ok") continue;
      else if (signal === undefined) values.push({ kind: "output", ...task, value: decode(bytes) });
      else values.push({ kind: "signal", ...task, signal, value: decode(bytes) });
    } else if (!hasFailed) {
      // List the run's error only once: the `end` entry of a failed run repeats the error of its `undo` entry.
      hasFailed = journalEntry.kind === "undo" ||
        ("reason" in journalEntry && journalEntry.reason !== undefined);
      values.push(
        hasFailed
          ? { kind: "error", time, value: decodeErrorFields(bytes) }
          : { kind: "result", time, value: decode(bytes) },
      );
    }
  }
  if (view !== undefined) {
    values.push({ kind: "view", time: facts.at(-1)!.time, value: decode(fromBase64(view)) });
  }
  return values;
}

function decodeErrorFields(bytes: Uint8Array): unknown {
  const { status, detail, details } = decodeError(bytes);
  return { status, detail, ...details?.length ? { details } : {} };
}

/**
 * The note in which a schedule reports the last run of a job, for people and for `muon doctor`.
 *
 * @module
 */

import { isoTime } from "../../runtime/util/iso_time.ts";

/** Describes a stored run. */
export function lastRunNote(
  { began, node, status }: { readonly began: number; readonly node: string; readonly status: string },
): string {
  return `last run ${isoTime(began)} on ${node}: ${status}`;
}

/** Describes when a job is due, in ms since the epoch. */
export function nextRunText(due: number): string {
  return due < Infinity ? `next run ${isoTime(due)}` : "no further run";
}

/** Reads a text of {@link nextRunText}. Returns `Infinity` if the text names no time. */
export function nextRunIn(text: unknown): number {
  return new Date(/^next run (\S+)$/.exec(String(text))?.[1] ?? "").getTime() || Infinity;
}

/** Reads a note of {@link lastRunNote}. `time` is the start of the run, in ms since the epoch. */
export function lastRunIn(note: string = ""): { readonly time: number; readonly status: string } | undefined {
  const [, began = "", status] = /^last run (\S+) on .*: (\w+)$/.exec(note) ?? [];
  const time = new Date(began).getTime();
  return status === undefined || Number.isNaN(time) ? undefined : { time, status };
}

/**
 * Formats and parses the texts in which a schedule reports the last and the next run of a job, for people and for `muon
 * doctor`.
 *
 * @module
 */

import { isoTime } from "../../runtime/base/util/iso_time.ts";

/** Returns the text that reports a job's last run. */
export function lastRunText(
  { began, node, status }: { readonly began: number; readonly node: string; readonly status: string },
): string {
  return `last run ${isoTime(began)} on ${node}: ${status}`;
}

/** Returns the text that reports a job's next run. `due` is in ms since the epoch. */
export function nextRunText(due: number): string {
  return due < Infinity ? `next run ${isoTime(due)}` : "no further run";
}

/** Parses the time from a text of {@link nextRunText}. Returns `Infinity` if the text names no time. */
export function parseNextRunText(text: unknown): number {
  return new Date(/^next run (\S+)$/.exec(String(text))?.[1] ?? "").getTime() || Infinity;
}

/** Parses a text of {@link lastRunText}. `time` is the start of the run, in ms since the epoch. */
export function parseLastRunText(
  note: string = "",
): { readonly time: number; readonly status: string } | undefined {
  const [, beganText = "", status] = /^last run (\S+) on .*: (\w+)$/.exec(note) ?? [];
  const beganAt = new Date(beganText).getTime();
  return status === undefined || Number.isNaN(beganAt) ? undefined : { time: beganAt, status };
}

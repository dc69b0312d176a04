/**
 * The versions of what muon stores. `contributing/stored_formats.md` says where each marker is.
 *
 * @module
 */

import { MuonError } from "./errors.ts";

const ID = "muon.format";

/**
 * Checks the marker of stored data. Data without one has version 1.
 *
 * @param what Names the data and its place, without secrets: `the events in "events.db"`.
 * @param known The newest version that the caller reads.
 * @throws {MuonError} `failed_precondition`, if the version is newer, or is no version at all.
 */
export function checkFormat(what: string, marker: string | number | null | undefined, known = 1): void {
  if (marker === undefined || marker === null) return;
  const version = /^\s*([1-9]\d{0,8})\s*$/.exec(String(marker))?.[1];
  if (Number(version) <= known) return;
  const found = version === undefined ? "an unknown format" : `format ${version}`;
  throw new MuonError(
    "failed_precondition",
    `Cannot use ${what}: written by a later version of muon, in ${found}. This version reads format ${known}, and ` +
      "leaves the data as it is: update this program",
    { id: ID },
  );
}

/** Returns the marker of a name or text that begins like `muon_format_2`. */
export function markerIn(text: string): string | undefined {
  return /^muon_format_(\S+)/.exec(text)?.[1];
}

/** Whether {@link checkFormat} has thrown an error, in this process or in another. */
export function isNewerFormat(error: unknown): error is MuonError {
  return error instanceof MuonError && error.id === ID;
}

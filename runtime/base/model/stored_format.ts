/**
 * Checks the format version of the data that muon stores. `contributing/stored_formats.md` says where each version
 * marker is stored.
 *
 * @module
 */

import { MuonError } from "./errors.ts";

const ERROR_ID = "muon.format";

/**
 * Checks the version marker of stored data. Data without a marker has version 1.
 *
 * @param dataLabel Describes the data and its location, without secrets: `the events in "events.db"`.
 * @param newestSupported The newest version that the caller can read.
 * @throws {MuonError} `failed_precondition`, if the version is newer, or the marker is not a version.
 */
export function checkFormat(
  dataLabel: string,
  marker: string | number | null | undefined,
  newestSupported = 1,
): void {
  if (marker === undefined || marker === null) return;
  const version = /^\s*([1-9]\d{0,8})\s*$/.exec(String(marker))?.[1];
  if (Number(version) <= newestSupported) return;
  const foundFormat = version === undefined ? "an unknown format" : `format ${version}`;
  throw new MuonError(
    "failed_precondition",
    `Cannot use ${dataLabel}: written by a later version of muon, in ${foundFormat}. This version reads format ${newestSupported}, and ` +
      "leaves the data as it is: update this program",
    { id: ERROR_ID },
  );
}

/** Returns the version marker of a name or text that begins with `muon_format_`, such as `2` for `muon_format_2`. */
export function formatMarkerIn(text: string): string | undefined {
  return /^muon_format_(\S+)/.exec(text)?.[1];
}

/** Whether an error was thrown by {@link checkFormat}, in this process or in another. */
export function isNewerFormat(error: unknown): error is MuonError {
  return error instanceof MuonError && error.id === ERROR_ID;
}

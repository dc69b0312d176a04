/**
 * The lines of the release's golden files after which `muon doctor` now shows an error's text.
 *
 * @module
 */

import type { AcceptedLine } from "./golden.ts";

const NO_MUON_ERROR = "The method has thrown an error that is no MuonError";

/** Each file, line and text of the release, and the cause that follows. */
const CAUSES: readonly (readonly [string, number, string, string])[] = [
  ["doctor.txt", 49, "    → muon trace", "the mail server is down"],
  ["doctor.txt", 51, "    → muon events", "the mail server is down"],
  ["trace.txt", 30, "    → muon trace", "no user nobody"],
  [
    "workflows.txt",
    97,
    "    → muon workflows parcels ship --state blocked",
    `${NO_MUON_ERROR}: The weight is missing`,
  ],
  [
    "workflows.txt",
    122,
    "    → muon workflows orders fulfil --state blocked",
    `${NO_MUON_ERROR}: adress is not defined`,
  ],
];

/** The accepted lines. */
export const DOCTOR_CAUSES: readonly AcceptedLine[] = CAUSES.map(([file, line, was, cause]) => ({
  file,
  line,
  was,
  now: [was, `    cause: ${cause}`],
  kind: "text of a message",
  reason: "A finding shows the text of its error.",
}));

/**
 * The lines of the release's golden files after which `muon doctor` now shows an error's text.
 *
 * @module
 */

import type { AcceptedLine } from "./golden.ts";

const NO_MUON_ERROR = "The method has thrown an error that is no MuonError";

/** Each file, line and text of the release, and the cause that follows. */
const CAUSES: readonly (readonly [string, number, string, string])[] = [
  [
    "doctor.txt",
    48,
    "! shop.mailer on order.placed: 1 of 1 deliveries failed in the last minute",
    "the mail server is down",
  ],
  ["doctor.txt", 50, "! order.placed has 1 dead letter", "the mail server is down"],
  [
    "trace.txt",
    29,
    "! shop.orders place: 1 of 1 calls failed through mistakes of their callers in the last minute",
    "no user nobody",
  ],
  ["workflows.txt", 96, "! parcels ship has 1 blocked run", `${NO_MUON_ERROR}: The weight is missing`],
  ["workflows.txt", 121, "! orders fulfil has 3 blocked runs", `${NO_MUON_ERROR}: adress is not defined`],
];

/** The accepted lines. */
export const DOCTOR_CAUSES: readonly AcceptedLine[] = CAUSES.map(([file, line, was, cause]) => ({
  file,
  line,
  was,
  now: [was, `    ${cause}`],
  kind: "text of a message",
  reason: "A finding shows the text of its error.",
}));

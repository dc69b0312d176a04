/**
 * The lists of `muon events` in the last release's golden files. Delete this file when `LAST_RELEASE` changes.
 *
 * @module
 */

import type { AcceptedLine } from "./golden.ts";

type Row = readonly [line: number, was: string, now: string];

const EVENTS: readonly Row[] = [
  [23, "EVENT                                 ", "LETTER            "],
  [24, "aaee3fad-9b61-4f0a-8d27-c86eebdd4b78  ", "231438eded082f9e  "],
  [74, "EVENT                                 ", "LETTER            "],
  [75, "37153275-149d-4bfa-9c49-39e292bf1fb3  ", "0317e9e2a7449744  "],
  [76, "82f15444-f39c-46c5-b493-6baa642d72da  ", "277b36f3b0227072  "],
  [77, "4d6d1bd2-5427-4bfe-918b-61e8e93277b4  ", "3aac92d2e90241ed  "],
  [78, "ab537bf9-9cd6-405b-8065-bf8f29b1e73d  ", "f8ae8e28221bdf18  "],
  [79, "5cdf370a-5087-4056-8c88-620c049d0c08  ", "ffb0007cbb9c8c69  "],
  [80, "3b123214-2fc7-4875-9abb-65710d0de546  ", "050d28aa5a57130d  "],
  [81, "549af88b-17e9-436e-a1d3-e83baea1b3ff  ", "3ff669128a328565  "],
  [82, "62b0d2c7-2ba0-446e-84fe-81a1b314582e  ", "15195cafde70932c  "],
  [83, "0dbeb1e0-4145-40f2-9860-5d9ada22c91d  ", "4a12c33d087466d7  "],
  [84, "c06e50f1-3cef-45ea-bb6c-0d26bfa6f7a2  ", "0d327a61a9bc30cd  "],
  [85, "fd8ed5bc-ca94-4556-8942-6bfc9062d70f  ", "ccdcc76d13d328fd  "],
  [86, "9afd9d87-f3be-4353-b8a1-af1ccf083655  ", "6990938199e43a83  "],
  [87, "66e673c7-c2fe-4954-ac35-dfe4df470a79  ", "8a9d5a9f0b0b1cb8  "],
  [88, "18945564-339d-4b6c-a66b-f4edeb42c120  ", "4dae27128c122e9e  "],
  [89, "636e398b-2129-4293-8fae-793ab58d310b  ", "3d23b9ce1611e9b0  "],
  [90, "a5d231a8-6e71-4256-9784-28ddb79427b5  ", "4b52c672bdcdc224  "],
  [91, "ca29a205-b828-4c6d-bc43-7d6a223bb9d5  ", "433806dbb6ede4d5  "],
  [92, "32050733-e1eb-4bf0-903d-c4fd417f2c13  ", "76e9f6517b816f9a  "],
  [93, "552e49c9-cdaf-451c-813b-15d94e072e9a  ", "5a7468bcfcccfbdc  "],
  [94, "cc5066c8-b0b5-49ac-a5b2-9550ee2bd21a  ", "63b68d8a68d7a73f  "],
];

const SHARED_IDS: readonly Row[] = [
  [10, "EVENT                             ", "LETTER            "],
  [11, "8277822ddfb6ae9237a2056569054783  ", "144b9449074de6b1  "],
  [12, "fe4f20a0423e998f09633280b87862b9  ", "fe91ddd8f5ad4c83  "],
];

function accepted(file: string, rows: readonly Row[]): AcceptedLine[] {
  const reason =
    "A row has the id of its letter. With the id of its event, --discard deleted the letters of all queues.";
  return rows.map(([line, was, now]) => ({
    file,
    line,
    isPart: true,
    was,
    now: [now],
    kind: "corrected wrong result",
    reason,
  }));
}

/** The first column of each list of dead letters. */
export const LETTER_IDS: readonly AcceptedLine[] = [
  ...accepted("events.txt", EVENTS),
  ...accepted("shared_event_ids.txt", SHARED_IDS),
];

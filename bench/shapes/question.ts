/**
 * Data of other shapes than a page of like rows. A change of the encoding must slow none of them down: compare with
 * `--against`.
 *
 * @module
 */
import type { Question } from "../question.ts";
import { askAbout } from "../workload/question.ts";

const questions: readonly Question[] = [
  askAbout("shapes_unicode", {
    workload: "unicode",
    what: "50 rows of text that is not ASCII",
    calls: 320,
    atMost: 1.1,
  }),
  askAbout("shapes_keys", {
    workload: "keys",
    what: "100 rows with differing keys",
    calls: 240,
    atMost: 1.1,
  }),
  askAbout("shapes_tree", {
    workload: "tree",
    what: "a tree that is 18 nodes deep",
    calls: 480,
    atMost: 1.1,
  }),
  askAbout("shapes_series", {
    workload: "series",
    what: "1,000 points of a time series",
    calls: 200,
    atMost: 1.1,
  }),
  // The peers send JSON, which has no bytes.
  askAbout("shapes_bytes", {
    workload: "bytes",
    what: "1 MB of bytes",
    calls: 100,
    inflight: 1,
    hasPeers: false,
  }),
];
export default questions;

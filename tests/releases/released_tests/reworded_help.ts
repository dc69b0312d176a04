/**
 * The texts of `--help` that have other words than in the last release. Empty the table when `LAST_RELEASE` changes.
 *
 * @module
 */

/** The present words, by those of the release. They are replaced wherever a golden file of the release has them. */
export const REWORDED_HELP: Readonly<Record<string, string>> = {
  "For Cloudflare Workers, with a wrangler configuration":
    "For Cloudflare Workers; with --runtime deno, for Deno Deploy",
  "Backs up, restores, copies": "Shows, backs up, restores, copies",
  "Write backup FILE [STORE],":
    "Write buckets [STORE], get BUCKET KEY, find TABLE [QUERY], backup FILE [STORE],",
  "allows duplicates in a field that no program declares unique any more.":
    "allows duplicates in a field that no program declares unique any more.\n" +
    "The actions buckets [STORE], get BUCKET KEY and find TABLE [QUERY] show your data, but no entry of muon's own.\n" +
    "QUERY is pairs such as team=red score:=700, or the JSON of a table's query, with where, order and limit.",
};

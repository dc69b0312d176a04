/**
 * How the search compares words and ranks its results. The build uses these options of MiniSearch for the index, and
 * the theme uses them for queries.
 *
 * @module
 */

import { stemmer } from "stemmer";

/** Common queries, with the headings that they stand for. */
const TITLES = new Map([["getting started", "start"], ["get started", "start"], ["quick start", "start"], [
  "deploy",
  "deploy and operate",
]]);

/** The words of the current query. MiniSearch ranks each word alone, and shows the whole query only to `tokenize`. */
let query = "";

/** The options of MiniSearch, in the form that VitePress takes. */
export const MINI_SEARCH = {
  options: { processTerm: formsOf },
  searchOptions: {
    // With a typing error allowed, "dead" would also find "read".
    fuzzy: (term) => term.length > 5 ? 0.2 : false,
    tokenize(text) {
      query = TITLES.get(wordsOf(text).toLowerCase()) ?? wordsOf(text);
      return query.split(" ");
    },
    boostDocument: (id, _term, { title, titles }) =>
      weightOfFolder(id) * weightOfSection(titles) * weightOfTitle(id, title, titles),
  },
};

/**
 * The stem lets "retry" find "retries". The word itself is needed, too: an unfinished query such as "deploym" is not
 * the beginning of a stem, and the results mark only text that is in the index.
 */
function formsOf(term) {
  const word = term.toLowerCase();
  return [...new Set([word, stemmer(word)])];
}

function weightOfFolder(id) {
  if (id.includes("/docs/guides/")) return 1.3;
  return id.includes("/docs/") ? 1 : 0.6;
}

/** The beginning of a page has no headings above it. A page about a subject comes before a section about it. */
function weightOfSection(headingsAbove) {
  return headingsAbove.length === 0 ? 2 : 1;
}

/** An export with exactly the query's name comes first, then a page with that title, and then a section. */
function weightOfTitle(id, title, headingsAbove) {
  if (id.includes("/api/")) {
    // The title is like "Function: run()". Of the exports with one name, prefer that of the main entry point.
    if (wordsOf(title.replace(/^.*?: |&lt;.*/g, "")) !== query) return 1;
    return /\/api\/muon\/[a-z-]+\/[^/]+$/.test(id) ? 10_000 : 1_000;
  }
  if (wordsOf(title.replaceAll(/&\w+;/g, " ")).toLowerCase() !== query.toLowerCase()) return 1;
  if (headingsAbove.length === 0) return 100;
  // A heading of one word, such as "Limits", is on many pages, and must not push the subject's page aside.
  return query.includes(" ") ? 30 : 1;
}

/** Splits a text as MiniSearch does, and joins the words with single spaces. */
function wordsOf(text) {
  return text.split(/[\s\p{Z}\p{P}]+/u).filter(Boolean).join(" ");
}

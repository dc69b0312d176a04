/**
 * How the search compares words and ranks its results. The build uses these options of MiniSearch for the index, and
 * the theme uses them for queries.
 *
 * @module
 */

import { stemmer } from "stemmer";

/** The options of MiniSearch, in the form that VitePress takes. */
export const MINI_SEARCH = {
  options: { processTerm: formsOf },
  searchOptions: {
    // With a typing error allowed, "dead" would also find "read".
    fuzzy: (term) => term.length > 5 ? 0.2 : false,
    boostDocument: (id, _term, { titles }) => weightOfFolder(id) * weightOfSection(titles),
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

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

/** The words that make a question of a subject. They are on every page, or in the headings of unrelated ones. */
const COMMON_WORDS = new Set(
  `a about an and any are as at be by can could do does doing for from get how i if in into is it its make me muon must
  my need of on or our should so some that the their them there this to use using want was way we what when where which
  who why will with would you your`.split(/\s+/),
);

/** A verb that the manual also writes as one word, such as "log in" and "login". */
const SPLIT_VERB = /\b(?:log (?:in|out)|back up|shut down|time out)\b/gi;

/**
 * The current query: all its words, and whether it is one name such as `ctx.waitUntil`. MiniSearch ranks each word
 * alone, and shows the whole query only to `tokenize`.
 */
let query = "";
let isName = false;

/** The options of MiniSearch, in the form that VitePress takes. */
export const MINI_SEARCH = {
  options: {
    fields: ["title", "titles", "text", "task"],
    tokenize: (text) => [...wordsOf(text).split(" "), ...(text.match(SPLIT_VERB) ?? []).map(joinVerbs)],
    processTerm: formsOf,
  },
  searchOptions: {
    boost: { title: 4, task: 4, text: 2, titles: 1 },
    // With a typing error allowed, "dead" would also find "read".
    fuzzy: (term) => term.length > 5 ? 0.2 : false,
    // Only the last word may be unfinished.
    prefix: (term) => formsOf(query.split(" ").at(-1)).includes(term),
    tokenize(text) {
      query = TITLES.get(wordsOf(text).toLowerCase()) ?? wordsOf(text);
      isName = !/\s/.test(text.trim());
      const words = joinVerbs(query).split(" ");
      const subject = words.filter((word) => !COMMON_WORDS.has(word.toLowerCase()));
      return subject.length === 0 || isName ? words : subject;
    },
    boostDocument: (id, _term, { title, titles }) =>
      id.includes("/api/") && titles.length > 0
        ? weightOfMember(id, title, titles[0])
        : weightOfFolder(id) * weightOfSection(titles) * weightOfTitle(id, title, titles),
  },
};

function joinVerbs(text) {
  return text.replaceAll(SPLIT_VERB, (verb) => verb.replace(" ", ""));
}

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
    if (nameOf(title) !== query) return 1;
    return isOfMainEntryPoint(id) ? 10_000 : 1_000;
  }
  if (wordsOf(title.replaceAll(/&\w+;/g, " ")).toLowerCase() !== query.toLowerCase()) return 1;
  if (headingsAbove.length === 0) return 100;
  // A heading of one word, such as "Limits", is on many pages, and must not push the subject's page aside.
  return query.includes(" ") ? 30 : 1;
}

/**
 * A member is found only by its name. It comes first if the query can only be code, as `waitUntil` or `ctx.signal`. A
 * plain word such as "timeout" is the name of many members, which must not push its guide aside.
 */
function weightOfMember(id, title, owner) {
  const words = query.split(" ");
  const [name, wanted] = [nameOf(title), words.at(-1)];
  if (!isName || !name.toLowerCase().startsWith(wanted.toLowerCase())) return 0;
  const isCode = name.length === wanted.length && (words.length > 1 || /[a-z][A-Z]/.test(name));
  const ownerName = words.at(-2) === "ctx" ? "Context" : words.at(-2);
  return (isCode ? 50 : 0.5) * (isOfMainEntryPoint(id) ? 2 : 1) * (nameOf(owner) === ownerName ? 4 : 1);
}

/** Returns the name in the title of an API page or a member, such as "Function: run()". */
function nameOf(title) {
  return wordsOf(title.replace(/^.*?: |&lt;.*/g, ""));
}

/** Of the exports and members with one name, those of the main entry point are preferred. */
function isOfMainEntryPoint(id) {
  return /\/api\/muon\/[a-z-]+\/[^/]+$/.test(id);
}

/** Splits a text as MiniSearch does, and joins the words with single spaces. */
function wordsOf(text) {
  return text.split(/[\s\p{Z}\p{P}]+/u).filter(Boolean).join(" ");
}

/**
 * Tells additions to a golden file from changes. Help may gain lines, and the output of `--json` may gain fields.
 *
 * @module
 */

/** The start of a command in a golden file, in a shell or in a chat. */
const COMMAND = /^(?=\$ muon|@muon)/m;

/** `muon` alone, which lists the commands of each group in one line. */
const OVERVIEW = /^\$ muon( --json)?$/;

/** The other commands that print help. A completion does so for a command's name and for a flag. */
const HELP = /^(\$ |@)muon (help\b|(?!.* -- ).*(--help|-h)$|completion words -- (\S*|.* --\S*)$)/;

/** A line that reports a failure or a warning, which is never help. */
const PROBLEM = /^(2> |error {2}|exit \d+$)/;

/** Returns the text of a golden file in which each output that has only additions is as in the release. */
export function withoutAdditions(current: string, released: string): string {
  const transcripts = released.split(COMMAND);
  return current.split(COMMAND).map((now, index) => {
    const was = transcripts[index];
    return was !== undefined && hasOnlyAdditions(was, now) ? was : now;
  }).join("");
}

function hasOnlyAdditions(was: string, now: string): boolean {
  const [first = "", ...before] = was.split("\n");
  const [firstNow, ...after] = now.split("\n");
  if (first !== firstNow) return false;
  const command = first.replace(/ +# .*/, "");
  const isOverview = OVERVIEW.test(command);
  const isHelp = isOverview || HELP.test(command);
  if (/ --json\b/.test(command)) {
    return matchInPairs(before, after, (old, line) => keepsJsonLine(old, line, isHelp));
  }
  const problems = (lines: string[]): string => lines.filter((line) => PROBLEM.test(line)).join("\n");
  return isHelp && problems(before) === problems(after) &&
    matchInOrder(before, after, isOverview ? keepsOverviewLine : keepsHelpLine);
}

/** A longer name widens its column in all lines, so the spaces between words do not count. */
function keepsHelpLine(was: string, now: string): boolean {
  const narrow = (line: string): string => line.replace(/(?<=\S) +/g, " ");
  return narrow(was) === narrow(now);
}

function keepsOverviewLine(was: string, now: string): boolean {
  if (!was.startsWith("  ")) return was === now;
  return matchInOrder(was.split(/ +/), now.split(/ +/), Object.is);
}

function keepsJsonLine(was: string, now: string, isHelp: boolean): boolean {
  if (was === now) return true;
  const [before, after] = [jsonIn(was), jsonIn(now)];
  return before !== undefined && was.startsWith("2> ") === now.startsWith("2> ") &&
    keepsValue(before, after, isHelp);
}

/** Parses a line, or returns `undefined`. Numbers become marked texts, because parsing would round a long number. */
function jsonIn(line: string): unknown {
  const quoted = line.replace(/^2> /, "").replace(
    /"(?:\\.|[^"\\])*"|-?\d[\d.eE+-]*/g,
    (token) => token.startsWith('"') ? token : `"\\u0000${token}"`,
  );
  try {
    return JSON.parse(quoted);
  } catch {
    return undefined;
  }
}

/** An object may gain fields. Only in help, a list may gain elements, and a text of several lines may gain lines. */
function keepsValue(was: unknown, now: unknown, isHelp: boolean): boolean {
  const keeps = (old: unknown, value: unknown): boolean => keepsValue(old, value, isHelp);
  if (Array.isArray(was)) {
    return Array.isArray(now) && (isHelp ? matchInOrder : matchInPairs)(was, now, keeps);
  }
  if (isObject(was)) return isObject(now) && Object.keys(was).every((key) => keeps(was[key], now[key]));
  if (isHelp && typeof was === "string" && typeof now === "string" && was.includes("\n")) {
    return matchInOrder(was.split("\n"), now.split("\n"), keepsHelpLine);
  }
  return was === now;
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

type Matches<Item> = (was: Item, now: Item) => boolean;

/** Whether both lists have the same length, and match at each position. */
function matchInPairs<Item>(was: readonly Item[], now: readonly Item[], matches: Matches<Item>): boolean {
  return was.length === now.length && was.every((item, index) => matches(item, now[index]!));
}

/** Whether each old item has a match, in the same order. Other items may stand between the matches. */
function matchInOrder<Item>(was: readonly Item[], now: readonly Item[], matches: Matches<Item>): boolean {
  let found = 0;
  for (const item of now) if (found < was.length && matches(was[found]!, item)) found++;
  return found === was.length;
}

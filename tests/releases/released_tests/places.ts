/**
 * Finds the files of a release in a checkout, by a table of moves.
 *
 * @module
 */

/**
 * New paths by old paths, from the project's root. The path of a folder ends with `/`, and the longest path that matches a
 * file counts. `null` says that a file is deleted, or that its exports are spread over other files.
 */
export type Moves = Readonly<Record<string, string | null>>;

/** The two trees that {@link placesOf} compares. */
export interface Trees {
  /** The paths of all files of the release. */
  readonly release: readonly string[];
  /** The paths of all files of the checkout. */
  readonly checkout: readonly string[];
  /** Whether a file belongs to the tests. Such a file may vanish without an entry. */
  isOfTests(path: string): boolean;
}

/**
 * Returns the new path of each file of the release that has moved, and `null` for each that is declared as deleted.
 *
 * @throws {Error} With a line for each entry that is wrong, and for each source file that is not where the table says.
 */
export function placesOf(moves: Moves, { release, checkout, isOfTests }: Trees): Map<string, string | null> {
  const present = new Set(checkout);
  const entries = Object.keys(moves).sort((a, b) => b.length - a.length);
  const unused = new Set(entries);
  const places = new Map<string, string | null>();
  const problems: string[] = [];
  for (const path of release) {
    const entry = entries.find((from) => from.endsWith("/") ? path.startsWith(from) : path === from);
    const to = entry === undefined ? path : moves[entry]!;
    const place = entry === undefined || to === null ? to : to + path.slice(entry.length);
    const problem = problemOf(path, place, present);
    if (problem === undefined && place !== path) places.set(path, place);
    if (entry !== undefined && (problem === undefined || !isOfTests(path))) unused.delete(entry);
    if (isOfTests(path)) continue;
    if (problem !== undefined) problems.push(problem);
    else if (place !== null && isOfTests(place)) {
      problems.push(`${path} has become a part of the tests, as ${place}. Declare it as deleted, with null.`);
    }
  }
  for (const entry of unused) {
    problems.push(`No file of the release has moved from ${entry} to ${moves[entry]}.`);
  }
  if (problems.length > 0) throw wrongMoves(problems);
  return places;
}

/** Returns the error for a table that does not describe the checkout. */
export function wrongMoves(problems: readonly string[]): Error {
  return new Error(
    ["Correct the table in tests/releases/released_tests/moved.ts:", ...problems].join("\n  "),
  );
}

function problemOf(path: string, place: string | null, present: ReadonlySet<string>): string | undefined {
  if (place === path) {
    return present.has(path) ? undefined : `${path} is gone. Add its new path, or null if it is deleted.`;
  }
  if (present.has(path)) return `${path} still exists, but the table says that it has moved or is deleted.`;
  if (place !== null && !present.has(place)) {
    return `${path} should be at ${place}, but there is no such file.`;
  }
  return undefined;
}

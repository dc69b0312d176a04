/**
 * Versions and version ranges, as in npm.
 * Source: {@link https://semver.org | Semantic Versioning 2.0.0} and
 * {@link https://github.com/npm/node-semver#ranges | node-semver's ranges}.
 *
 * @module
 */

/** Returns whether a version is in the range. */
export type VersionRange = (version: string) => boolean;

interface Version {
  /** Major, minor, patch. */
  readonly numbers: readonly [number, number, number];
  /** Prerelease identifiers, such as `beta` and `1` of `-beta.1`; empty for a release. */
  readonly prerelease: readonly (string | number)[];
}

interface Comparator {
  readonly operator: ">" | ">=" | "<" | "<=" | "=";
  readonly version: Version;
}

/** Maximum length of a version or range, in characters. */
const MAX_LENGTH = 256;

const PRERELEASE_PATTERN = String
  .raw`(?:-((?:0|[1-9]\d*|\d*[A-Za-z-][\dA-Za-z-]*)(?:\.(?:0|[1-9]\d*|\d*[A-Za-z-][\dA-Za-z-]*))*))?`;
const BUILD_PATTERN = String.raw`\+[\dA-Za-z-]+(?:\.[\dA-Za-z-]+)*`;
const NUMBER_PATTERN = String.raw`(0|[1-9]\d*)`;
const NUMBER_OR_WILDCARD = String.raw`(0|[1-9]\d*|[xX*])`;
const PARTIAL_VERSION_PATTERN = String
  .raw`v?${NUMBER_OR_WILDCARD}(?:\.${NUMBER_OR_WILDCARD}(?:\.${NUMBER_OR_WILDCARD}${PRERELEASE_PATTERN})?)?`;

const VERSION_REGEX = new RegExp(
  `^v?${NUMBER_PATTERN}(?:\\.${NUMBER_PATTERN}(?:\\.${NUMBER_PATTERN}${PRERELEASE_PATTERN}(?:${BUILD_PATTERN})?)?)?$`,
);
const HYPHEN_RANGE = new RegExp(`^(${PARTIAL_VERSION_PATTERN})\\s+-\\s+(${PARTIAL_VERSION_PATTERN})$`);
const COMPARATOR_REGEX = new RegExp(`^(\\^|~>?|[<>]=?|=)?\\s*${PARTIAL_VERSION_PATTERN}(?=\\s|$)\\s*`);
/** A number after an `x`, which has no meaning: `1.x.3`. */
const NUMBER_AFTER_X = /^v?(?:[xX*]\.\d|[\dxX*]+\.[xX*]\.\d)/;
/** Build metadata, which comparisons ignore. */
const BUILD_METADATA = new RegExp(BUILD_PATTERN, "g");
/** A version that is a name, such as `latest`. */
const VERSION_NAME = /^[\dA-Za-z][\w.+-]*$/;

/**
 * Parses a range as npm's `semver` does: `^1.2`, `~1.2.3`, `1.x`, `>=1.2 <3`, `1.2 - 2.3`, `1 || 3`. A version that is
 * a name, such as `latest` or `2024-11-03`, matches only itself. It can be combined with ranges: `latest || ^2`.
 *
 * The version of a service may omit the last numbers: `1.2` means `1.2.0`.
 *
 * @throws {TypeError} If the range is not valid; the message has the range.
 *
 * @example
 * ```ts
 * const fits = parseVersionRange("^1.2");
 * fits("1.4.0"); // true
 * fits("2.0.0"); // false
 * ```
 */
export function parseVersionRange(range: string): VersionRange {
  if (typeof range !== "string" || range.length > MAX_LENGTH) throw invalidRangeError(range);
  const alternatives = range.split("||").map((part) => parseAlternative(part.trim(), range));
  return (version) => {
    const parsedVersion = parseVersion(version);
    return alternatives.some((alternative) =>
      typeof alternative === "string"
        ? alternative === version
        : parsedVersion !== undefined && isWithin(parsedVersion, alternative)
    );
  };
}

/**
 * Parses one side of `||`. Returns the comparators that a version must satisfy, or the name that the version must
 * equal.
 */
function parseAlternative(text: string, range: string): readonly Comparator[] | string {
  let remainingText = text.replaceAll(BUILD_METADATA, "");
  const hyphenMatch = HYPHEN_RANGE.exec(remainingText);
  if (hyphenMatch !== null) {
    return [
      ...comparatorsOf(">=", parsePartial(hyphenMatch.slice(2, 6), range)),
      ...comparatorsOf("<=", parsePartial(hyphenMatch.slice(7), range)),
    ];
  }
  const comparators: Comparator[] = [];
  while (remainingText !== "") {
    const match = COMPARATOR_REGEX.exec(remainingText);
    if (match === null) {
      if (VERSION_NAME.test(text)) return text;
      throw invalidRangeError(range);
    }
    if (!/^[\^~]/.test(remainingText) && NUMBER_AFTER_X.test(remainingText.replace(/^[<>=\s]+/, ""))) {
      throw invalidRangeError(range);
    }
    comparators.push(...comparatorsOf(match[1] ?? "", parsePartial(match.slice(2), range)));
    remainingText = remainingText.slice(match[0].length);
  }
  return comparators;
}

/** A version that may be incomplete, such as `1.x`, for which `given` is `[1]`. */
interface PartialVersion {
  readonly given: readonly number[];
  readonly prerelease: Version["prerelease"];
}

function parsePartial(
  [major, minor, patch, prerelease]: readonly (string | undefined)[],
  range: string,
): PartialVersion {
  const givenNumbers: number[] = [];
  for (const part of [major, minor, patch]) {
    if (part === undefined || /[xX*]/.test(part)) break;
    if (!Number.isSafeInteger(Number(part))) throw invalidRangeError(range);
    givenNumbers.push(Number(part));
  }
  return { given: givenNumbers, prerelease: givenNumbers.length === 3 ? parsePrerelease(prerelease) : [] };
}

/** Converts an operator and a version to comparators. A version must satisfy all of them. */
function comparatorsOf(operator: string, { given, prerelease }: PartialVersion): readonly Comparator[] {
  const [major = 0, minor = 0, patch = 0] = given;
  const version: Version = { numbers: [major, minor, patch], prerelease };
  const isComplete = given.length === 3;
  /**
   * Returns the upper bound that excludes the next major (`position` 0), minor (1) or patch (2) version and its
   * prereleases.
   */
  const upperBoundAt = (position: number): Comparator => ({
    operator: "<",
    version: nextVersion(version, position),
  });
  const lowerBound: Comparator = { operator: ">=", version };

  if (given.length === 0) return operator === "<" || operator === ">" ? [MATCHES_NOTHING] : [];
  switch (operator) {
    case "^": {
      const firstNonZeroIndex = given.findIndex((number) => number > 0);
      return [lowerBound, upperBoundAt(firstNonZeroIndex === -1 ? given.length - 1 : firstNonZeroIndex)];
    }
    case "~":
    case "~>":
      return [lowerBound, upperBoundAt(Math.min(given.length - 1, 1))];
    case ">":
      return isComplete
        ? [{ operator, version }]
        : [{ operator: ">=", version: { ...nextVersion(version, given.length - 1), prerelease: [] } }];
    case ">=":
      return [lowerBound];
    case "<":
      return [{ operator, version: isComplete ? version : { ...version, prerelease: [0] } }];
    case "<=":
      return isComplete ? [{ operator, version }] : [upperBoundAt(given.length - 1)];
    default:
      return isComplete ? [{ operator: "=", version }] : [lowerBound, upperBoundAt(given.length - 1)];
  }
}

const MATCHES_NOTHING: Comparator = { operator: "<", version: { numbers: [0, 0, 0], prerelease: [0] } };

/** Returns the lowest prerelease of the next major (`position` 0), minor (1) or patch (2) version. */
function nextVersion({ numbers }: Version, position: number): Version {
  const [major, minor, patch] = numbers.map((number, i) =>
    i < position ? number : i === position ? number + 1 : 0
  );
  return { numbers: [major!, minor!, patch!], prerelease: [0] };
}

/**
 * Whether a version satisfies all comparators. A prerelease matches only if the range names a prerelease of the same
 * version, so `^1.2` never matches a beta.
 */
function isWithin(version: Version, comparators: readonly Comparator[]): boolean {
  if (!comparators.every((comparator) => satisfiesComparator(version, comparator))) return false;
  return version.prerelease.length === 0 ||
    comparators.some(({ version: { numbers, prerelease } }) =>
      prerelease.length > 0 && numbers.every((number, i) => number === version.numbers[i])
    );
}

function satisfiesComparator(version: Version, { operator, version: bound }: Comparator): boolean {
  const comparison = compareVersions(version, bound);
  if (comparison === 0) return operator.endsWith("=");
  return operator.startsWith(comparison < 0 ? "<" : ">");
}

function compareVersions(a: Version, b: Version): number {
  for (let i = 0; i < 3; i++) {
    const difference = a.numbers[i]! - b.numbers[i]!;
    if (difference !== 0) return difference;
  }
  if (a.prerelease.length === 0 || b.prerelease.length === 0) {
    return b.prerelease.length - a.prerelease.length;
  }
  for (let i = 0;; i++) {
    const identifierOfA = a.prerelease[i];
    const identifierOfB = b.prerelease[i];
    if (identifierOfA === identifierOfB) {
      if (identifierOfA === undefined) return 0;
      continue;
    }
    if (identifierOfA === undefined) return -1;
    if (identifierOfB === undefined) return 1;
    if (typeof identifierOfA !== typeof identifierOfB) return typeof identifierOfA === "number" ? -1 : 1;
    return identifierOfA < identifierOfB ? -1 : 1;
  }
}

function parseVersion(text: string): Version | undefined {
  const match = text.length > MAX_LENGTH ? null : VERSION_REGEX.exec(text.trim());
  if (match === null) return undefined;
  const [major, minor, patch] = [match[1], match[2], match[3]].map((number = "0") => Number(number));
  if (![major, minor, patch].every(Number.isSafeInteger)) return undefined;
  return { numbers: [major!, minor!, patch!], prerelease: parsePrerelease(match[4]) };
}

function parsePrerelease(prerelease: string | undefined): Version["prerelease"] {
  if (prerelease === undefined) return [];
  return prerelease.split(".").map((part) =>
    /^\d+$/.test(part) && Number.isSafeInteger(Number(part)) ? Number(part) : part
  );
}

function invalidRangeError(range: unknown): TypeError {
  return new TypeError(
    `Version must be a range as npm takes it ("^1.2", "1.x", ">=1.2 <3", "1 || 2"), or a name as "latest": ` +
      `current value is ${
        typeof range === "string" ? JSON.stringify(range.slice(0, MAX_LENGTH)) : String(range)
      }`,
  );
}

/**
 * Validates large values within bounded memory. Schema libraries create an issue of some hundred bytes for each invalid
 * item, so a few megabytes of invalid items fill the heap before the library returns. Standard Schema has no option to
 * limit the number of issues. A valid value is always accepted here, whatever its size.
 *
 * @module
 */

import { isPromise } from "../util/async.ts";
import { MAX_ISSUES, withIssueLimit } from "./limited_zod.ts";
import { runSchema } from "./rejections.ts";
import { childValuesOf, isContainer, LARGE_VALUE_SIZE, sizeOf, weightOf } from "./value_size.ts";
import { isZod } from "./zod_parts.ts";

/**
 * The part of the Standard Schema interface that is used here. It is declared again, because the file that declares the
 * full interface imports this file.
 */
interface Validator {
  readonly "~standard": { readonly vendor: string; readonly validate: (value: unknown) => ValidationResult };
}

interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

type SettledResult = { readonly value: unknown; readonly issues?: undefined } | {
  readonly issues: readonly Issue[];
};
type ValidationResult = SettledResult | Promise<SettledResult>;

/** The number of items and fields in the first pieces. A library that cannot stop early checks a large value piece by piece. */
const PIECE_SIZE = 10_000;
/**
 * The total number of issues in all pieces above which a value is rejected. It is high because a piece may have false
 * issues, such as a reference to an item in another piece.
 */
const MAX_PIECE_ISSUES = 100_000;
/** The depth beyond which a value is not split into pieces. Only a value that contains itself is that deep. */
const MAX_SPLIT_DEPTH = 1_000;

/** Runs a schema on an untrusted value, and limits the memory that its issues can use. */
export function runBounded(schema: Validator, value: unknown): ValidationResult {
  if (weightOf(value) <= LARGE_VALUE_SIZE) return runSchema(schema, value);
  if (isZod(schema)) return runSchema(withIssueLimit(schema), value);
  // An asynchronous schema of valibot starts on all items at once, whatever its options.
  if (isValibot(schema) && !schema.async) return schema["~run"]({ value }, { abortEarly: true });
  return runInPieces(schema, value, PIECE_SIZE);
}

/** A schema of valibot. */
interface ValibotSchema {
  readonly async: boolean;
  "~run"(dataset: { readonly value: unknown }, config: { readonly abortEarly: true }): ValidationResult;
}

function isValibot(schema: Validator): schema is Validator & ValibotSchema {
  return schema["~standard"].vendor === "valibot" && "~run" in schema;
}

/**
 * Checks a value piece by piece. If the pieces have few issues, the library then checks the whole value, and that
 * result is returned.
 *
 * A failed check of a whole list, such as its minimum length, may keep the library from checking the items. So after such
 * an issue, the value is checked again in pieces of twice the size.
 */
function runInPieces(schema: Validator, value: unknown, pieceSize: number): ValidationResult {
  if (sizeOf(value, pieceSize) <= pieceSize) return runSchema(schema, value);
  const pieces = piecesOf(value, { pieceSize, depth: 0 });
  let issueCount = 0;
  let mayHideIssues = false;

  function failureIfTooManyIssues(
    piece: unknown,
    result: SettledResult | undefined,
  ): SettledResult | undefined {
    const issues = result?.issues ?? [];
    if ((issueCount += issues.length) > MAX_PIECE_ISSUES) {
      return { issues: issues.slice(0, MAX_ISSUES).map(withoutIndexes) };
    }
    mayHideIssues ||= issues.some((issue) => isAboutLargePart(issue, piece));
  }

  function runRemainingPieces(): ValidationResult {
    for (let next = pieces.next(); next.done !== true; next = pieces.next()) {
      const piece = next.value;
      let result: ValidationResult | undefined;
      try {
        result = runSchema(schema, piece);
      } catch {
        // Ignore an error that is thrown for a piece, because a refinement may need data from another piece.
      }
      if (isPromise(result)) {
        return Promise.resolve(result)
          .then((settled) => failureIfTooManyIssues(piece, settled), (): undefined => undefined)
          .then((failure) => failure ?? runRemainingPieces());
      }
      const failure = failureIfTooManyIssues(piece, result);
      if (failure !== undefined) return failure;
    }
    return mayHideIssues ? runInPieces(schema, value, 2 * pieceSize) : runSchema(schema, value);
  }

  return runRemainingPieces();
}

function keysOf({ path = [] }: Issue): PropertyKey[] {
  return Array.from(path, (part) => typeof part === "object" ? part.key : part);
}

function isAboutLargePart(issue: Issue, piece: unknown): boolean {
  const part = keysOf(issue).reduce(
    (parent, key) => parent instanceof Map ? parent.get(key) : Object(parent)[key],
    piece,
  );
  return sizeOf(part, LARGE_VALUE_SIZE) > LARGE_VALUE_SIZE;
}

/**
 * Replaces the indexes in the path of an issue with `*`, because the indexes in a piece differ from those in the whole
 * value.
 */
function withoutIndexes(issue: Issue): Issue {
  return { message: issue.message, path: keysOf(issue).map((key) => typeof key === "number" ? "*" : key) };
}

/** Splits a value into pieces that have the same structure, and together contain all of the value. */
function* piecesOf(
  value: unknown,
  { pieceSize, depth }: Readonly<Record<"pieceSize" | "depth", number>>,
): Generator<unknown, void> {
  if (!isContainer(value) || depth > MAX_SPLIT_DEPTH) return yield value;
  const isList = Array.isArray(value) || value instanceof Set;
  const keys = isList ? [] : value instanceof Map ? [...value.keys()] : Object.keys(value);
  const parts = Array.isArray(value)
    ? value
    : value instanceof Map
    ? [...value.values()]
    : childValuesOf(value);
  // Put the primitive fields of an object into each of its pieces, because one of them may select the member of a
  // union.
  const primitiveFields = keys.length > LARGE_VALUE_SIZE
    ? []
    : keys.map((key, index) => [key, parts[index]] as const)
      .filter(([, part]) => !isContainer(part));
  const createPiece = (from: number, slice: readonly unknown[]): unknown => {
    if (isList) return Array.isArray(value) ? slice : new Set(slice);
    const entries = [...primitiveFields, ...slice.map((part, index) => [keys[from + index], part] as const)];
    return value instanceof Map ? new Map(entries) : Object.fromEntries(entries);
  };
  let from = 0;
  let size = 0;
  for (let index = 0; index < parts.length; index++) {
    const partSize = 1 + sizeOf(parts[index], pieceSize);
    if (size + partSize > pieceSize) {
      if (index > from) yield createPiece(from, parts.slice(from, index));
      [from, size] = [index, 0];
    }
    size += partSize;
    if (partSize <= pieceSize) continue;
    for (const innerPiece of piecesOf(parts[index], { pieceSize, depth: depth + 1 })) {
      yield createPiece(index, [innerPiece]);
    }
    [from, size] = [index + 1, 0];
  }
  if (from < parts.length) yield createPiece(from, parts.slice(from));
}

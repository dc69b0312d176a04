/**
 * How rows are stored in Elasticsearch, and how they are searched.
 *
 * A document consists of the row's fields and an object `muon`. This object repeats the row's texts and numbers,
 * grouped by type, because a field may hold either type. It repeats all of them, so that a writer does not need to know
 * which fields have an index.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { fromBase64, hasAt, toBase64, utf8 } from "../../../runtime/base/util/bytes.ts";
import { fnv1a64 } from "../../../runtime/base/util/fnv.ts";
import { isFieldName } from "../../../os/store/names.ts";
import type { DbCondition, DbQuery, DbValue } from "../../../os/store/db.ts";
import { parseRow, toDbValue } from "../../../os/store/search.ts";
import type { DocumentVersion } from "./client.ts";

/**
 * The exclusive upper limit of a sequence number. A revision packs a primary term below 2^14, a sequence number, and
 * one bit that says whether the entry expires.
 */
const SEQUENCE_LIMIT = 2 ** 38;
/** The maximum length of a text that is indexed unchanged. A table allows no longer texts in an indexed field. */
const MAX_INDEXED_TEXT_LENGTH = 1_024;
/** The maximum size of a text that is a bound of a range, in bytes. Lucene fails at about 1,000. */
const MAX_RANGE_BOUND_BYTES = 900;
/** Matches the names that the server accepts as ordinary fields. It treats other names as reserved, or as paths. */
const PLAIN_FIELD_NAME = /^(?!muon$)[^\s_.][^.]{0,255}$/;
/** The maximum nesting depth of a field that is copied into a document. The server refuses very deeply nested JSON. */
const MAX_DEPTH = 20;

/** The metadata that muon stores with a row, in the document's field `muon`. */
export interface DocumentMetadata {
  /** The key in the table. */
  readonly key: string;
  /** When the entry expires, in ms since the epoch. @default {never} */
  readonly expires?: number | undefined;
  /**
   * The entry's revision, stored only if the document was rewritten with an unchanged value.
   * @default {that of its version}
   */
  readonly revision?: number | undefined;
  /** A random id that distinguishes this write from all others. @default {none} */
  readonly write?: number | undefined;
}

/** A document in Elasticsearch. A document that another program has written has no field `muon`. */
export interface Document {
  readonly [field: string]: unknown;
  /** muon's metadata. `base64` holds the value if the document's other fields do not reproduce its exact bytes. */
  readonly muon?: DocumentMetadata & { readonly base64?: string };
}

/**
 * Returns the name of a table's alias. A capital letter becomes `~` and the small letter, because aliases must be lower
 * case.
 */
export function aliasOf(prefix: string, table: string): string {
  return `${prefix}.${table.replace(/[A-Z]/g, (letter) => `~${letter.toLowerCase()}`)}`;
}

/** Returns the mapping of a new index. */
export function mappingOf(table: string, fields: readonly string[]): object {
  const keywordMapping = { type: "keyword" };
  const expiryMapping = { type: "date", format: "epoch_millis" };
  return {
    _meta: { muon: { format: 1, table } },
    dynamic: false,
    properties: {
      muon: {
        properties: {
          key: keywordMapping,
          fields: keywordMapping,
          expires: expiryMapping,
          ...columnMappingsOf(fields),
        },
      },
    },
  };
}

/** Returns the addition to a mapping that makes these fields searchable. */
export function fieldMapping(fields: readonly string[]): object {
  return { properties: { muon: { properties: columnMappingsOf(fields) } } };
}

function columnMappingsOf(fields: readonly string[]): object {
  const mappingOfType = (type: string) => ({
    properties: Object.fromEntries(fields.map((field) => [field, { type }])),
  });
  return { text: mappingOfType("keyword"), number: mappingOfType("double") };
}

/** Returns the document for a value. */
export function documentOf(value: Uint8Array, metadata: DocumentMetadata): Document {
  const rowFields = Object.entries(parseRow(value) ?? {});
  const row = Object.fromEntries(
    rowFields.filter(([name, part]) => PLAIN_FIELD_NAME.test(name) && isShallow(part, MAX_DEPTH)),
  );
  const reserializedBytes = utf8(JSON.stringify(row));
  const isExact = reserializedBytes.length === value.length &&
    hasAt(value, 0, reserializedBytes, reserializedBytes.length);
  const fields = rowFields.map(([name, part]) => [name, toIndexedValue(toDbValue(part))] as const)
    .filter(([name, part]) => part !== null && isFieldName(name));
  const fieldsOfSameType = (typeExample: DbValue) =>
    Object.fromEntries(fields.filter(([, part]) => typeof part === typeof typeExample));
  const searchFields = {
    fields: fields.map(([name]) => name),
    text: fieldsOfSameType(""),
    number: fieldsOfSameType(0),
  };
  return { ...row, muon: { ...metadata, ...searchFields, ...(isExact ? {} : { base64: toBase64(value) }) } };
}

/** The reverse of {@link documentOf}. */
export function valueOf(document: Document): Uint8Array {
  const { muon, ...row } = document;
  return muon?.base64 === undefined ? utf8(JSON.stringify(row)) : fromBase64(muon.base64);
}

function isShallow(part: unknown, depth: number): boolean {
  if (typeof part !== "object" || part === null) return true;
  return depth > 0 &&
    Object.entries(part).every(([name, child]) => name.length < 256 && isShallow(child, depth - 1));
}

/**
 * Returns a value in the form in which it is indexed. A long text is truncated, and a hash is appended to keep
 * different texts distinct.
 */
function toIndexedValue(value: DbValue): DbValue {
  if (typeof value === "number") return Math.max(-Number.MAX_VALUE, Math.min(value, Number.MAX_VALUE)) + 0;
  if (value === null || value.length <= MAX_INDEXED_TEXT_LENGTH) return value;
  return value.slice(
    0,
    MAX_INDEXED_TEXT_LENGTH + Number(value.codePointAt(MAX_INDEXED_TEXT_LENGTH - 1)! > 0xffff),
  ) + fnv1a64(utf8(value));
}

/**
 * Returns the revision for a document's version, or `undefined` if the version's numbers are too large to fit. The
 * revision is odd if the entry expires. The server cannot check expiry, so a write with an odd revision as its
 * condition must read the document first.
 */
export function revisionOf(
  { _seq_no, _primary_term }: DocumentVersion,
  expires: number | undefined,
): number | undefined {
  const revision = 2 * (_primary_term * SEQUENCE_LIMIT + _seq_no) + Number(expires !== undefined);
  return _seq_no < SEQUENCE_LIMIT && Number.isSafeInteger(revision) ? revision : undefined;
}

/**
 * Returns the document version that a revision encodes. Returns `undefined` if the revision belongs to an expiring
 * entry, or if no write can have it.
 */
export function versionOf(revision: number): DocumentVersion | undefined {
  if (revision % 2 !== 0 || revision < 2 * SEQUENCE_LIMIT) return undefined;
  return { _seq_no: revision / 2 % SEQUENCE_LIMIT, _primary_term: Math.floor(revision / 2 / SEQUENCE_LIMIT) };
}

const allOfQuery = (...filter: object[]): object => ({ bool: { filter } });
const anyOfQuery = (...should: object[]): object =>
  should.length === 0 ? { match_none: {} } : { bool: { should, minimum_should_match: 1 } };
const notQuery = (query: object): object => ({ bool: { must_not: query } });
const existsQuery = (field: string): object => ({ exists: { field } });
const rangeQuery = (field: string, bounds: object): object => ({ range: { [field]: bounds } });
const indexedFieldPathOf = (field: string, typeExample: DbValue): string =>
  `muon.${typeof typeExample === "string" ? "text" : "number"}.${field}`;
const hasValue = (field: string): object =>
  anyOfQuery(existsQuery(indexedFieldPathOf(field, "")), existsQuery(indexedFieldPathOf(field, 0)));

/** Returns the query for the documents that have expired. */
export function expiredDocumentsQuery(now: number): object {
  return rangeQuery("muon.expires", { lte: Math.floor(now) });
}

/**
 * Returns the query for the documents that are not fully indexed: those that other programs have written, and those
 * written before one of the fields got its index.
 */
export function unindexedDocumentsQuery(fields: readonly string[]): object {
  const missingFieldQueries = fields.map((field) =>
    allOfQuery({ term: { "muon.fields": field } }, notQuery(hasValue(field)))
  );
  return anyOfQuery(notQuery(existsQuery("muon.key")), ...missingFieldQueries);
}

/**
 * Returns the body of a search.
 *
 * @param query `after.key` and `prefix` do not include the table's prefix.
 */
export function searchOf(
  { where, order, after, prefix }: Omit<DbQuery, "table" | "limit"> & { readonly prefix?: string },
  now: number,
): { readonly query: object; readonly sort: readonly unknown[]; readonly search_after: unknown } {
  const [direction, missingValuePosition] = order?.descending ? ["desc", "_last"] : ["asc", "_first"];
  const orderPaths = order === undefined
    ? []
    : [indexedFieldPathOf(order.field, ""), indexedFieldPathOf(order.field, 0)];
  const afterValue = toIndexedValue(after?.value ?? null);
  // Represent a missing value as the server does in sort values: `null` for a text, and "-Infinity" for a number.
  const afterSortValues = [
    typeof afterValue === "string" ? afterValue : null,
    typeof afterValue === "number" ? afterValue : "-Infinity",
  ];
  // Also sort by the filtered fields, so that the search fails if a field has no mapping. A condition alone would
  // silently find nothing. These fields come after the key, so they do not change the order.
  const mappingCheckFields = [...new Set(where.map(({ field }) => field))].filter((field) =>
    field !== order?.field
  );
  return {
    query: allOfQuery(
      existsQuery("muon.key"),
      notQuery(expiredDocumentsQuery(now)),
      ...where.map(conditionQueryOf),
      ...(prefix ? [rangeQuery("muon.key", { gte: prefix, lt: `${prefix}\u{10ffff}` })] : []),
    ),
    sort: [
      ...[...orderPaths, "muon.key"].map((path) => ({
        [path]: { order: direction, missing: missingValuePosition },
      })),
      ...mappingCheckFields.map((field) => indexedFieldPathOf(field, 0)),
    ],
    search_after: after &&
      [
        ...afterSortValues.slice(0, orderPaths.length),
        after.key,
        ...mappingCheckFields.map(() => "Infinity"),
      ],
  };
}

function conditionQueryOf(condition: DbCondition): object {
  const { field } = condition;
  if ("from" in condition) {
    const { from, to } = condition;
    if ([from, to].some((end) => typeof end === "string" && utf8(end).length > MAX_RANGE_BOUND_BYTES)) {
      const message =
        `The store elasticsearch takes up to ${MAX_RANGE_BOUND_BYTES} bytes for each end of a range of ${field}`;
      throw new MuonError("unimplemented", message, { id: "muon.db" });
    }
    return rangeQuery(indexedFieldPathOf(field, from), {
      gte: toIndexedValue(from),
      ...(to === undefined ? {} : { lte: toIndexedValue(to) }),
    });
  }
  const termsQueries = ["", 0].flatMap((typeExample) => {
    const values = condition.in.filter((value) => typeof value === typeof typeExample).map(toIndexedValue);
    return values.length === 0 ? [] : [{ terms: { [indexedFieldPathOf(field, typeExample)]: values } }];
  });
  return anyOfQuery(...termsQueries, ...(condition.in.includes(null) ? [notQuery(hasValue(field))] : []));
}

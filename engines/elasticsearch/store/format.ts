/**
 * How rows are kept in Elasticsearch, and how they are searched.
 *
 * A document is the row, and the object `muon`. That repeats the row's texts and numbers by their type, as a field may have
 * either. It has all of them, so a writer need not know which have an index.
 *
 * @module
 */

import { MuonError } from "../../../runtime/model/errors.ts";
import { fromBase64, hasAt, toBase64, utf8 } from "../../../runtime/util/bytes.ts";
import { fnv1a64 } from "../../../runtime/util/fnv.ts";
import { isField } from "../../../os/store/names.ts";
import type { DbCondition, DbQuery, DbValue } from "../../../os/store/db.ts";
import { comparable, rowOf } from "../../../os/store/memory_search.ts";
import type { Version } from "./client.ts";

/** A revision is a primary term below 2^14, a sequence number below this, and a bit. */
const SEQUENCE = 2 ** 38;
/** Texts up to this length are indexed as they are. A table allows no longer ones in a field with an index. */
const MAX_TEXT = 1_024;
/** Maximum size of a text at the end of a range, in bytes. Lucene fails at about 1,000. */
const MAX_END = 900;
/** The names that the server takes for plain fields. Others are its own, or paths. */
const PLAIN = /^(?!muon$)[^\s_.][^.]{0,255}$/;
/** The server refuses JSON that is nested very deeply. */
const MAX_DEPTH = 20;

/** What muon adds to a row. */
export interface Notes {
  /** The key in the table. */
  readonly key: string;
  /** When it expires, in ms since the epoch. @default {never} */
  readonly expires?: number | undefined;
  /** Its revision, if it was written again without a change. @default {that of its version} */
  readonly revision?: number | undefined;
  /** Tells this write from all others. @default {none} */
  readonly write?: number | undefined;
}

/** A document. One that another program has written has no `muon`. */
export interface Document {
  readonly [field: string]: unknown;
  /** `base64`: the value, if the other fields do not give its bytes. */
  readonly muon?: Notes & { readonly base64?: string };
}

/** Returns the name of a table's alias. Those have no capital letters. */
export function aliasOf(prefix: string, table: string): string {
  return `${prefix}.${table.replace(/[A-Z]/g, (letter) => `~${letter.toLowerCase()}`)}`;
}

/** Returns the mapping of a new index. */
export function mappingOf(table: string, fields: readonly string[]): object {
  const keyword = { type: "keyword" };
  const expires = { type: "date", format: "epoch_millis" };
  return {
    _meta: { muon: { format: 1, table } },
    dynamic: false,
    properties: {
      muon: { properties: { key: keyword, fields: keyword, expires, ...columnsOf(fields) } },
    },
  };
}

/** Returns what the indexes of fields add to the mapping. */
export function fieldMapping(fields: readonly string[]): object {
  return { properties: { muon: { properties: columnsOf(fields) } } };
}

function columnsOf(fields: readonly string[]): object {
  const as = (type: string) => ({ properties: Object.fromEntries(fields.map((field) => [field, { type }])) });
  return { text: as("keyword"), number: as("double") };
}

/** Returns the document for a value. */
export function documentOf(value: Uint8Array, notes: Notes): Document {
  const parts = Object.entries(rowOf(value) ?? {});
  const row = Object.fromEntries(
    parts.filter(([name, part]) => PLAIN.test(name) && isShallow(part, MAX_DEPTH)),
  );
  const again = utf8(JSON.stringify(row));
  const isExact = again.length === value.length && hasAt(value, 0, again, again.length);
  const fields = parts.map(([name, part]) => [name, indexed(comparable(part))] as const)
    .filter(([name, part]) => part !== null && isField(name));
  const like = (one: DbValue) => Object.fromEntries(fields.filter(([, part]) => typeof part === typeof one));
  const searched = { fields: fields.map(([name]) => name), text: like(""), number: like(0) };
  return { ...row, muon: { ...notes, ...searched, ...(isExact ? {} : { base64: toBase64(value) }) } };
}

/** The reverse of {@link documentOf}. */
export function valueOf(document: Document): Uint8Array {
  const { muon, ...row } = document;
  return muon?.base64 === undefined ? utf8(JSON.stringify(row)) : fromBase64(muon.base64);
}

function isShallow(part: unknown, depth: number): boolean {
  if (typeof part !== "object" || part === null) return true;
  return depth > 0 &&
    Object.entries(part).every(([name, one]) => name.length < 256 && isShallow(one, depth - 1));
}

/** Returns a value as the index has it. The hash keeps long texts apart. */
function indexed(value: DbValue): DbValue {
  if (typeof value === "number") return Math.max(-Number.MAX_VALUE, Math.min(value, Number.MAX_VALUE)) + 0;
  if (value === null || value.length <= MAX_TEXT) return value;
  return value.slice(0, MAX_TEXT + Number(value.codePointAt(MAX_TEXT - 1)! > 0xffff)) + fnv1a64(utf8(value));
}

/**
 * Returns the revision of a write, or `undefined` if the numbers are too large for one. It is odd if the entry expires: the
 * server cannot check that, so a condition on it needs a read.
 */
export function revisionOf(
  { _seq_no, _primary_term }: Version,
  expires: number | undefined,
): number | undefined {
  const revision = 2 * (_primary_term * SEQUENCE + _seq_no) + Number(expires !== undefined);
  return _seq_no < SEQUENCE && Number.isSafeInteger(revision) ? revision : undefined;
}

/** Returns the version of a revision, or `undefined` if the entry expires, or no write has such a revision. */
export function versionOf(revision: number): Version | undefined {
  if (revision % 2 !== 0 || revision < 2 * SEQUENCE) return undefined;
  return { _seq_no: revision / 2 % SEQUENCE, _primary_term: Math.floor(revision / 2 / SEQUENCE) };
}

const all = (...filter: object[]): object => ({ bool: { filter } });
const any = (...should: object[]): object =>
  should.length === 0 ? { match_none: {} } : { bool: { should, minimum_should_match: 1 } };
const not = (query: object): object => ({ bool: { must_not: query } });
const exists = (field: string): object => ({ exists: { field } });
const range = (field: string, ends: object): object => ({ range: { [field]: ends } });
const pathOf = (field: string, like: DbValue): string =>
  `muon.${typeof like === "string" ? "text" : "number"}.${field}`;
const hasValue = (field: string): object => any(exists(pathOf(field, "")), exists(pathOf(field, 0)));

/** Returns the query for the documents that have expired. */
export function expired(now: number): object {
  return range("muon.expires", { lte: Math.floor(now) });
}

/** Returns the query for the documents of other programs, and for those that are older than the index of a field. */
export function unindexed(fields: readonly string[]): object {
  const lacking = fields.map((field) => all({ term: { "muon.fields": field } }, not(hasValue(field))));
  return any(not(exists("muon.key")), ...lacking);
}

/**
 * Returns the body of a search.
 *
 * @param query `after.key` and `prefix` are without the table.
 */
export function searchOf(
  { where, order, after, prefix }: Omit<DbQuery, "table" | "limit"> & { readonly prefix?: string },
  now: number,
): { readonly query: object; readonly sort: readonly unknown[]; readonly search_after: unknown } {
  const [direction, missing] = order?.descending ? ["desc", "_last"] : ["asc", "_first"];
  const by = order === undefined ? [] : [pathOf(order.field, ""), pathOf(order.field, 0)];
  const value = indexed(after?.value ?? null);
  // As the server reports missing values.
  const position = [
    typeof value === "string" ? value : null,
    typeof value === "number" ? value : "-Infinity",
  ];
  // A condition on a field without a mapping just finds nothing, but a sort fails. After the key, it changes no order.
  const guards = [...new Set(where.map(({ field }) => field))].filter((field) => field !== order?.field);
  return {
    query: all(
      exists("muon.key"),
      not(expired(now)),
      ...where.map(matching),
      ...(prefix ? [range("muon.key", { gte: prefix, lt: `${prefix}\u{10ffff}` })] : []),
    ),
    sort: [
      ...[...by, "muon.key"].map((path) => ({ [path]: { order: direction, missing } })),
      ...guards.map((field) => pathOf(field, 0)),
    ],
    search_after: after && [...position.slice(0, by.length), after.key, ...guards.map(() => "Infinity")],
  };
}

function matching(condition: DbCondition): object {
  const { field } = condition;
  if ("from" in condition) {
    const { from, to } = condition;
    if ([from, to].some((end) => typeof end === "string" && utf8(end).length > MAX_END)) {
      const message =
        `The store elasticsearch takes up to ${MAX_END} bytes for each end of a range of ${field}`;
      throw new MuonError("unimplemented", message, { id: "muon.db" });
    }
    return range(pathOf(field, from), {
      gte: indexed(from),
      ...(to === undefined ? {} : { lte: indexed(to) }),
    });
  }
  const terms = ["", 0].flatMap((like) => {
    const values = condition.in.filter((value) => typeof value === typeof like).map(indexed);
    return values.length === 0 ? [] : [{ terms: { [pathOf(field, like)]: values } }];
  });
  return any(...terms, ...(condition.in.includes(null) ? [not(hasValue(field))] : []));
}

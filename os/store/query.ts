/**
 * Queries of tables: their types, their checks, and their cursors.
 *
 * @module
 */

import { MuonError, valueText } from "../../runtime/model/errors.ts";
import { dateOf } from "../../runtime/model/schema/json_input.ts";
import { isObject } from "../../runtime/model/record/record.ts";
import { fromBase64Url, text, toBase64Url, utf8 } from "../../runtime/util/bytes.ts";
import type { KvEntry } from "./kv.ts";
import { isField, isKey } from "./names.ts";
import type { DbCondition, DbItem, DbQuery, DbValue } from "./db.ts";
import { comparable, fieldOf } from "./memory_search.ts";

type Scalar = string | number | boolean | null | undefined;

/** The fields of `T` that are texts, numbers or booleans. */
export type Field<T> = keyof { [K in keyof T as T[K] extends Scalar ? K : never]: true } & keyof T & string;

/** The fields of `T` that are dates. They are not in {@link Field}, because programs have records with all of its keys. */
export type DateField<T> = Exclude<
  keyof { [K in keyof T as T[K] extends Scalar | Date ? K : never]: true } & keyof T & string,
  Field<T>
>;

/** The fields of `T` that are lists of texts, numbers or booleans. */
export type ListField<T> = Exclude<
  & keyof { [K in keyof T as NonNullable<T[K]> extends readonly Scalar[] ? K : never]: true }
  & keyof T
  & string,
  Field<T>
>;

/** A value of a field. `null` also matches a missing field. */
export type FieldValue<V> = V extends undefined ? null : V;

/** A value, a range with both ends included, or a list of up to 1,000 values. */
export type Condition<V> = FieldValue<V> | {
  readonly from?: Extract<V, string | number> | Extract<V, Date>;
  readonly to?: Extract<V, string | number> | Extract<V, Date>;
  readonly in?: readonly FieldValue<V>[];
};

type FieldConditions<T> = { readonly [K in Field<T>]?: Condition<T[K]> };
/** As a conditional type, it asks nothing of generic code that knows only the fields. */
type ListConditions<T> = [ListField<T>] extends [never] ? unknown
  : { readonly [K in ListField<T>]?: { readonly has: ItemOf<T[K]> } | DeclaredList<T[K]> };
type DateConditions<T> = [DateField<T>] extends [never] ? unknown
  : { readonly [K in DateField<T>]?: Condition<T[K] | string> };
/** Lets a `Partial` of a row be a `where`. A list that is written in place has an item 0, and does not compile. */
type DeclaredList<List> = List & { readonly 0?: never; readonly has?: never };
type ItemOf<List> = List extends readonly (infer Item)[] ? NonNullable<Item> : never;

/** A search in a table. */
export interface Query<T> {
  /** Conditions, which must all hold. `undefined` is an error: ignoring it would return too many rows. @default {all rows} */
  readonly where?: FieldConditions<T> & ListConditions<T> & DateConditions<T>;
  /** The field to sort by; with `-`, descending. @default {the key} */
  readonly order?: Field<T> | `-${Field<T>}` | DateField<T> | `-${DateField<T>}` | undefined;
  /** Maximum number of rows. @default {all} */
  readonly limit?: number | undefined;
  /** Number of rows to skip. The store reads them, so `after` is faster for a far page. @default {0} */
  readonly offset?: number | undefined;
  /** The `cursor` of the last row of the previous page, which had the same `order`. @default {the first page} */
  readonly after?: string | undefined;
}

/** A query of a table with any fields. */
export type AnyQuery = Query<Record<string, Scalar>>;

/** Maximum numbers of fields in `where`, and of values in `in`. */
export const MAX = { fields: 16, values: 1_000 } as const;

/** What is known of the dates in a table. */
export interface DateFields {
  /** Whether a field may be compared with a `Date`. */
  mayBeDate(field: string): boolean;
  /** Whether a text with a time and a zone means that time in a field. */
  isDate(field: string): boolean;
  /** Whether a field has dates, and no numbers. @default {none has} */
  hasDatesWithoutNumbers?(field: string): boolean;
  /** Gets the error for a bound of a date field that is no date. Unless it throws, the bound is compared as it is. @default {nothing} */
  onInvalidBound?(error: MuonError, field: string): void;
}

/**
 * Checks a query, which may come from another process, and translates it for a store.
 *
 * @param dates The fields with dates. @default {none}
 * @throws {MuonError} `invalid_argument`.
 */
export function compile(table: string, query: AnyQuery, dates?: DateFields): DbQuery {
  checkOptions("A query", query, ["where", "order", "limit", "after", "offset"]);
  const { where = {}, order, limit = Infinity, after, offset = 0 } = query;
  if (!isPlain(where) || Object.keys(where).length > MAX.fields) {
    throw invalid(`where must be an object with up to ${MAX.fields} fields`, where);
  }
  if (limit !== Infinity && !(Number.isSafeInteger(limit) && limit >= 0)) {
    throw invalid("limit must be a whole number from 0", limit);
  }
  if (!(Number.isSafeInteger(offset) && offset >= 0)) {
    throw invalid("offset must be a whole number from 0", offset);
  }
  const fields = Object.entries<unknown>(where);
  const has = fields.flatMap(([field, condition]) =>
    isHas(condition) ? itemOf(checkedField(field), condition) : []
  );
  const descending = typeof order === "string" && order.startsWith("-");
  const sorted = order === undefined
    ? undefined
    : { field: checkedField(descending ? order.slice(1) : order), descending };
  return {
    table,
    where: fields.flatMap(([field, condition]) =>
      isHas(condition) ? [] : conditionsOf(checkedField(field), condition, dates)
    ),
    order: sorted,
    after: after === undefined ? undefined : parseCursor(after, { table, order: sorted }),
    limit,
    ...(has.length === 0 ? {} : { has }),
    ...(offset === 0 ? {} : { offset }),
  };
}

/** The reverse of {@link compile}. */
export function decompile({ table, where, has = [], order, after, offset, limit }: DbQuery): AnyQuery {
  const fields = new Map<string, object>();
  for (const { field, ...condition } of where) fields.set(field, { ...fields.get(field), ...condition });
  for (const { field, item } of has) fields.set(field, { has: item });
  return {
    where: Object.fromEntries(fields),
    limit,
    ...(offset ? { offset } : {}),
    ...(order === undefined ? {} : { order: orderText(order) }),
    ...(after === undefined ? {} : { after: cursorOf(after, { table, order }) }),
  };
}

type Position = NonNullable<DbQuery["after"]>;
type Sorting = Pick<DbQuery, "table" | "order">;

/**
 * Returns the position of an entry in the results of a query.
 *
 * @param row The value of the entry, if the caller has parsed that already.
 */
export function positionOf(entry: KvEntry, { order }: Sorting, row?: unknown): Position {
  if (order === undefined) return { key: entry.key, value: null };
  return {
    key: entry.key,
    value: isObject(row) ? comparable(row[order.field]) : fieldOf(entry, order.field),
  };
}

/** Returns a position as a text that is safe in URLs. It stays valid if the entry is changed or deleted. */
export function cursorOf({ key, value }: Position, { table, order }: Sorting): string {
  const json = JSON.stringify([orderText(order), key.slice(table.length + 1), value]);
  return toBase64Url(utf8(json));
}

function parseCursor(cursor: string, { table, order }: Sorting): Position {
  try {
    const [by, key, value] = JSON.parse(text(fromBase64Url(cursor)));
    if (by === orderText(order) && isKey(key)) {
      return { key: `${table}/${key}`, value: checkedValue("after", value) };
    }
  } catch {
    // The error below says what is expected.
  }
  throw invalid("after must be the cursor of a row that was found with the same order", cursor);
}

function orderText(order: DbQuery["order"]): string {
  return order === undefined ? "" : (order.descending ? "-" : "") + order.field;
}

function isHas(condition: unknown): condition is { readonly has: unknown } {
  return isPlain(condition) && "has" in condition;
}

function itemOf(field: string, condition: { readonly has: unknown }): DbItem {
  const at = `where.${field}.has`;
  if (Object.keys(condition).length > 1) {
    throw invalid(`${at} must be the only condition of its field`, condition);
  }
  if (typeof condition.has === "object" || condition.has === undefined) {
    throw invalid(`${at} must be one text, number or boolean`, condition.has);
  }
  return { field, item: checkedValue(at, condition.has)! };
}

function conditionsOf(
  field: string,
  condition: unknown,
  dates?: DateFields,
): DbCondition[] {
  const at = `where.${field}`;
  const stored = (at: string, value: unknown): DbValue =>
    value instanceof Date && dates?.mayBeDate(field) ? checkedDate(at, value) : checkedValue(at, value);
  const meant = (value: DbValue): DbValue => {
    const time = storedTimeOf(value);
    return time !== undefined && time !== value && dates?.isDate(field) ? time : value;
  };
  // A row may have the given text, if it was written with another schema.
  const equal = (values: readonly DbValue[]): DbCondition => ({
    field,
    in: [...values, ...values.map(meant).filter((time, at) => time !== values[at])],
  });
  if (!isPlain(condition)) return [equal([stored(at, condition)])];
  checkOptions(at, condition, ["from", "to", "in", "has"]);
  const conditions: DbCondition[] = [];
  if ("in" in condition) {
    if (!Array.isArray(condition.in) || condition.in.length > MAX.values) {
      throw invalid(`${at}.in must be an array of up to ${MAX.values} values`, condition.in);
    }
    conditions.push(equal(Array.from(condition.in, (value) => stored(`${at}.in`, value))));
  }
  const [from, to] = ["from", "to"].map((end) => {
    if (!(end in condition)) return undefined;
    if (condition[end] === undefined) {
      throw invalid(`${at}.${end} must be a number or a text; for an open end, leave out ${end}`, undefined);
    }
    const bound = meant(stored(`${at}.${end}`, condition[end]));
    if (dates?.onInvalidBound !== undefined && isInvalidDateBound(bound, { field, dates })) {
      const rule = `${at}.${end} must be a date, or the beginning of an ISO text, such as 2030 or 2030-02`;
      dates.onInvalidBound(invalid(rule, condition[end]), field);
    }
    return bound;
  });
  if (from === null || to === null || typeof (from ?? to) !== typeof (to ?? from)) {
    throw invalid(`from and to of ${at} must be both numbers or both texts`, condition);
  }
  // An open end does not extend to values of another type.
  const type = typeof (from ?? to);
  if (type === "number") {
    conditions.push({ field, from: from ?? -Number.MAX_VALUE, to: to ?? Number.MAX_VALUE });
  }
  if (type === "string") conditions.push({ field, from: from ?? "", ...(to === undefined ? {} : { to }) });
  if (conditions.length === 0) throw invalid(`${at} needs from, to or in`, condition);
  return conditions;
}

/** Stored dates are ISO texts. Any other text sorts before or after nearly all of them, and a number matches none. */
function isInvalidDateBound(
  bound: DbValue,
  { field, dates }: { readonly field: string; readonly dates: DateFields },
): boolean {
  if (typeof bound === "number") return dates.hasDatesWithoutNumbers?.(field) === true;
  return bound !== null && !/^\d{4}(-|$)/.test(bound) && dates.isDate(field);
}

/** Returns what is stored for the time of an ISO text with a time and a zone, in the years 0 to 9999. */
function storedTimeOf(value: DbValue): string | undefined {
  const time = typeof value === "string" && value.includes(":") ? dateOf(value)?.toISOString() : undefined;
  return time?.length === 24 ? time : undefined;
}

/** Whether all stores can search a text. PostgreSQL's JSON has no U+0000, and no half of a surrogate pair. */
export function isSearchable(text: string): boolean {
  return !/[\0\p{Cs}]/u.test(text);
}

function checkedValue(at: string, value: unknown): DbValue {
  if (typeof value === "boolean" || Number.isFinite(value)) return Number(value);
  if (value === null || typeof value === "string" && isSearchable(value)) return value;
  throw invalid(`${at} must be a valid text, a finite number, a boolean or null`, value);
}

/** The text of any other year begins with a sign, so it does not sort by time. */
function checkedDate(at: string, date: Date): string {
  if (date.getUTCFullYear() >= 0 && date.getUTCFullYear() <= 9_999) return date.toISOString();
  throw invalid(`${at} must be a valid date of the years 0 to 9999`, date.toJSON() ?? "Invalid Date");
}

/** @throws {MuonError} `invalid_argument`, if the name of a field is invalid. */
export function checkedField(field: unknown): string {
  if (isField(field)) return field;
  throw invalid('The name of a field must be 1 to 64 ASCII letters, digits or "_"', field);
}

function checkOptions(what: string, options: unknown, known: readonly string[]): void {
  const unknown = isPlain(options) ? Object.keys(options).filter((name) => !known.includes(name)) : [options];
  if (unknown.length > 0) throw invalid(`${what} takes only the options ${known.join(", ")}`, unknown[0]);
}

function isPlain(value: unknown): value is Readonly<Record<string, unknown>> {
  return Object.prototype.toString.call(value) === "[object Object]";
}

function invalid(rule: string, value: unknown): MuonError {
  return new MuonError("invalid_argument", `${rule}: current value is ${valueText(value).slice(0, 100)}`, {
    id: "muon.db",
  });
}

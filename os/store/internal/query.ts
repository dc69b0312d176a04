/**
 * Queries of tables: their types, their validation, and their cursors.
 *
 * @module
 */

import { MuonError, valueText } from "../../../runtime/base/model/errors.ts";
import { dateOf } from "../../../runtime/base/schema/json_input.ts";
import { isObject } from "../../../runtime/base/model/record/record.ts";
import { fromBase64Url, text, textToBase64Url } from "../../../runtime/base/util/bytes.ts";
import type { KvEntry } from "../kv.ts";
import { isFieldName, isKey } from "../names.ts";
import type { DbCondition, DbItem, DbQuery, DbValue } from "../db.ts";
import { fieldValueOf, toDbValue } from "./memory_search.ts";

type Scalar = string | number | boolean | null | undefined;

/** The fields of `T` that are strings, numbers, booleans or dates. */
export type Field<T> =
  & keyof { [K in keyof T as T[K] extends Scalar | Date ? K : never]: true }
  & keyof T
  & string;

/** The fields of `T` that are lists of strings, numbers or booleans. */
export type ListField<T> = Exclude<
  & keyof { [K in keyof T as NonNullable<T[K]> extends readonly Scalar[] ? K : never]: true }
  & keyof T
  & string,
  Field<T>
>;

/** A value of a field. `null` also matches a missing field. */
export type FieldValue<V> = V extends undefined ? null : V;

/** A condition on a field: a value, a range with both ends included, or a list of up to 1,000 values. */
export type Condition<V> = FieldValue<V> | {
  readonly from?: Extract<V, string | number> | Extract<V, Date>;
  readonly to?: Extract<V, string | number> | Extract<V, Date>;
  readonly in?: readonly FieldValue<V>[];
};

/** A date may also be given as its text. */
type FieldConditions<T> = { readonly [K in Field<T>]?: Condition<T[K] | DateText<T[K]>> };
type DateText<V> = V extends Date ? string : never;
/**
 * The conditions on list fields. It is a conditional type so that it demands nothing of generic code that knows only
 * the scalar fields.
 */
type ListConditions<T> = [ListField<T>] extends [never] ? unknown
  : { readonly [K in ListField<T>]?: { readonly has: ItemOf<T[K]> } | DeclaredList<T[K]> };
/**
 * The declared type of a list field. A condition accepts it, so that a `Partial` of a row compiles as `where`. The member
 * `0?: never` still refuses a list literal such as `["a"]`.
 */
type DeclaredList<List> = List & { readonly 0?: never; readonly has?: never };
type ItemOf<List> = List extends readonly (infer Item)[] ? NonNullable<Item> : never;

/** A search in a table. */
export interface Query<T> {
  /**
   * Conditions, which must all hold. The value `undefined` is an error, because ignoring it would return too many rows.
   * @default {all rows}
   */
  readonly where?: FieldConditions<T> & ListConditions<T>;
  /** The field to sort by. A leading `-` sorts in descending order. @default {the key} */
  readonly order?: Field<T> | `-${Field<T>}` | undefined;
  /** Maximum number of rows. @default {all} */
  readonly limit?: number | undefined;
  /** Number of rows to skip. The store still reads them, so `after` is faster for a distant page. @default {0} */
  readonly offset?: number | undefined;
  /**
   * The `cursor` of the last row of the previous page. That page must have had the same `order`.
   * @default {the first page}
   */
  readonly after?: string | undefined;
}

/** A query of a table with any fields. */
export type AnyQuery = Query<Record<string, Scalar>>;

/** The maximum numbers of fields in `where`, and of values in `in`. */
export const QUERY_LIMITS = { fields: 16, values: 1_000 } as const;

/** The number of unneeded rows that a query may read for one page before muon warns. */
export const SLOW_QUERY_ROWS = 2_000;

/** Matches an ISO date with a time, and its beginnings from the year on. */
const ISO_BEGINNING =
  /^\d{4}(-((0[1-9]|1[0-2])(-((0[1-9]|[12]\d|3[01])(T(\d\d[\d:.]*(Z|[+-][\d:]+)?)?)?)?)?)?)?$/;

/** A sample of the text as which a `Date` is stored. */
const DATE_SPELLING = "2030-01-01T00:00:00.000Z";

/** Tells a query which fields of a table are dates. */
export interface DateFields {
  /** Whether a field may be compared with a `Date`. */
  mayBeDate(field: string): boolean;
  /** Whether a field is a date, so that an ISO string with a time and a zone is interpreted as that instant. */
  isDate(field: string): boolean;
  /**
   * Returns a sample of the spelling of a field that the program, too, has as an ISO text. Throws if such a field has
   * several spellings. @default {no field is such a text}
   */
  textSpellingOf?(field: string): string | undefined;
  /** Whether a field of dates also takes numbers. @default {no field does} */
  takesNumbers?(field: string): boolean;
}

/**
 * Validates a query, which may come from another process, and translates it for a store.
 *
 * @param dates Which fields are dates. @default {none}
 * @throws {MuonError} `invalid_argument`, if the query is invalid.
 */
export function compileQuery(table: string, query: AnyQuery, dates?: DateFields): DbQuery {
  checkOptions("A query", query, ["where", "order", "limit", "after", "offset"]);
  const { where = {}, order, limit = Infinity, after, offset = 0 } = query;
  if (!isNonArrayObject(where) || Object.keys(where).length > QUERY_LIMITS.fields) {
    throw invalidQueryError(`where must be an object with up to ${QUERY_LIMITS.fields} fields`, where);
  }
  if (limit !== Infinity && !(Number.isSafeInteger(limit) && limit >= 0)) {
    throw invalidQueryError("limit must be a whole number from 0", limit);
  }
  if (!(Number.isSafeInteger(offset) && offset >= 0)) {
    throw invalidQueryError("offset must be a whole number from 0", offset);
  }
  const fields = Object.entries<unknown>(where);
  const has = fields.flatMap(([field, condition]): DbItem | never[] =>
    isHas(condition) ? itemOf(checkedField(field), condition) : []
  );
  const isDescending = typeof order === "string" && order.startsWith("-");
  const sortOrder = order === undefined
    ? undefined
    : { field: checkedField(isDescending ? order.slice(1) : order), descending: isDescending };
  if (sortOrder !== undefined) dates?.textSpellingOf?.(sortOrder.field);
  return {
    table,
    where: fields.flatMap(([field, condition]) =>
      isHas(condition) ? [] : conditionsOf(checkedField(field), condition, dates)
    ),
    order: sortOrder,
    after: after === undefined ? undefined : parseCursor(after, { table, order: sortOrder }),
    limit,
    ...(has.length === 0 ? {} : { has }),
    ...(offset === 0 ? {} : { offset }),
  };
}

/** Converts a store's query back to a table query: the reverse of {@link compileQuery}. */
export function decompileQuery({ table, where, has = [], order, after, offset, limit }: DbQuery): AnyQuery {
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

type CursorPosition = NonNullable<DbQuery["after"]>;
type Sorting = Pick<DbQuery, "table" | "order">;

/**
 * Returns the position of an entry in the results of a query.
 *
 * @param row The value of the entry, if the caller has already parsed it.
 */
export function cursorPositionOf(entry: KvEntry, { order }: Sorting, row?: unknown): CursorPosition {
  if (order === undefined) return { key: entry.key, value: null };
  return {
    key: entry.key,
    value: isObject(row) ? toDbValue(row[order.field]) : fieldValueOf(entry, order.field),
  };
}

/**
 * Encodes a position as a URL-safe cursor. The cursor stays valid if the entry is changed or deleted.
 *
 * @param sortDefault The value by which the rows sort that lack the field of the order. @default {they sort first}
 */
export function cursorOf(
  { key, value }: CursorPosition,
  { table, order }: Sorting,
  sortDefault?: DbValue,
): string {
  const parts = [orderText(order), key.slice(table.length + 1), value];
  return textToBase64Url(JSON.stringify(sortDefault === undefined ? parts : [...parts, sortDefault]));
}

/** Returns the `sortDefault` of a cursor that {@link compileQuery} has accepted, if it has one. */
export function sortDefaultOf(cursor: string | undefined): DbValue | undefined {
  const value: unknown = cursor && JSON.parse(text(fromBase64Url(cursor)))[3];
  return value === undefined ? undefined : checkedValue("after", value);
}

function parseCursor(cursor: string, { table, order }: Sorting): CursorPosition {
  try {
    const [cursorOrder, key, value] = JSON.parse(text(fromBase64Url(cursor)));
    if (cursorOrder === orderText(order) && isKey(key)) {
      return { key: `${table}/${key}`, value: checkedValue("after", value) };
    }
  } catch {
    // Fall through to the error below, which says what is expected.
  }
  throw invalidQueryError("after must be the cursor of a row that was found with the same order", cursor);
}

function orderText(order: DbQuery["order"]): string {
  return order === undefined ? "" : (order.descending ? "-" : "") + order.field;
}

function isHas(condition: unknown): condition is { readonly has: unknown } {
  return isNonArrayObject(condition) && "has" in condition;
}

function itemOf(field: string, condition: { readonly has: unknown }): DbItem {
  const path = `where.${field}.has`;
  if (Object.keys(condition).length > 1) {
    throw invalidQueryError(`${path} must be the only condition of its field`, condition);
  }
  if (typeof condition.has === "object" || condition.has === undefined) {
    throw invalidQueryError(`${path} must be one text, number or boolean`, condition.has);
  }
  return { field, item: checkedValue(path, condition.has)! };
}

function conditionsOf(
  field: string,
  condition: unknown,
  dates?: DateFields,
): DbCondition[] {
  const path = `where.${field}`;
  const toStored = (path: string, value: unknown): DbValue => {
    if (!(value instanceof Date) || dates === undefined) return checkedValue(path, value);
    if (dates.mayBeDate(field) && (textSpelling?.includes("T") ?? true)) return checkedDate(path, value);
    throw invalidQueryError(
      `${path} must have the form that the field stores, such as "2030-02-01" for a day`,
      value,
    );
  };
  // A search for a missing value compares no times, so it works with any spelling.
  const textSpelling = condition === null ? undefined : dates?.textSpellingOf?.(field);
  const normalizeTime = (value: DbValue, { isEnd = false } = {}): DbValue => {
    const time = storedTimeOf(value);
    if (time === undefined) return value;
    if (textSpelling !== undefined) return respellTime(String(value), { spelling: textSpelling, isEnd });
    return time !== value && dates?.isDate(field) ? time : value;
  };
  // Search for both the given string and its normalized time, because a row written with another schema may have the
  // given string.
  const equalityCondition = (path: string, given: readonly unknown[]): DbCondition => ({
    field,
    in: given.flatMap((givenValue) => {
      const value = toStored(path, givenValue);
      const other = normalizeTime(value);
      return other === value ? [value] : [value, other];
    }),
  });
  if (!isNonArrayObject(condition)) return [equalityCondition(path, [condition])];
  checkOptions(path, condition, ["from", "to", "in", "has"]);
  const conditions: DbCondition[] = [];
  if ("in" in condition) {
    if (!Array.isArray(condition.in) || condition.in.length > QUERY_LIMITS.values) {
      throw invalidQueryError(
        `${path}.in must be an array of up to ${QUERY_LIMITS.values} values`,
        condition.in,
      );
    }
    conditions.push(equalityCondition(`${path}.in`, Array.from(condition.in)));
  }
  const [from, to] = ["from", "to"].map((end) => {
    if (!(end in condition)) return undefined;
    if (condition[end] === undefined) {
      throw invalidQueryError(
        `${path}.${end} must be a number or a text; for an open end, leave out ${end}`,
        undefined,
      );
    }
    const bound = toStored(`${path}.${end}`, condition[end]);
    if (storedTimeOf(bound) !== undefined) return normalizeTime(bound, { isEnd: end === "to" });
    const spelling = textSpelling ?? (dates?.isDate(field) ? DATE_SPELLING : undefined);
    if (
      spelling === undefined || bound === null || typeof bound === "number" && dates!.takesNumbers?.(field)
    ) {
      return bound;
    }
    // Dates are stored as ISO texts, so any other text sorts before or after nearly all of them, and a number matches none.
    if (typeof bound !== "string" || !ISO_BEGINNING.test(bound)) {
      const ruleText =
        `${path}.${end} must be a date, or the beginning of an ISO text, such as 2030 or 2030-02`;
      throw invalidQueryError(ruleText, condition[end]);
    }
    if (end === "to") checkExactEnd(bound, { path, spelling });
    return bound;
  });
  if (from === null || to === null || typeof (from ?? to) !== typeof (to ?? from)) {
    throw invalidQueryError(`from and to of ${path} must be both numbers or both texts`, condition);
  }
  // If one bound is missing, use the extreme value of the other bound's type. So the range does not match values of
  // another type.
  const type = typeof (from ?? to);
  if (type === "number") {
    conditions.push({ field, from: from ?? -Number.MAX_VALUE, to: to ?? Number.MAX_VALUE });
  }
  if (type === "string") conditions.push({ field, from: from ?? "", ...(to === undefined ? {} : { to }) });
  if (conditions.length === 0) throw invalidQueryError(`${path} needs from, to or in`, condition);
  return conditions;
}

/**
 * Returns a text of a condition as a field of dates stores that time. Any other text stays as it is.
 *
 * @param endPath The text's place in the query, if it ends a range.
 * @throws {MuonError} `invalid_argument`, if such an end is less exact than a date.
 */
export function asStoredTime(text: string, endPath?: string): string {
  const time = storedTimeOf(text);
  if (time === undefined && endPath !== undefined && ISO_BEGINNING.test(text)) {
    checkExactEnd(text, { path: endPath, spelling: DATE_SPELLING });
  }
  return time ?? text;
}

/**
 * Refuses the end of a range that is only the beginning of the field's texts, such as a day for a time. It sorts before
 * all of that day, although a range includes its ends. It is not widened, because `deleteMany` would delete more.
 */
function checkExactEnd(end: string, { path, spelling }: Readonly<Record<"path" | "spelling", string>>): void {
  if (end.length >= spelling.length || /T.*[Z+-]/.test(end)) return;
  const month = `${end.slice(0, 4)}-${end.slice(5, 7) || 12}`;
  const lastDay = [31, 30, 29, 28].find((day) => dateOf(`${month}-${day}T00:00Z`)?.getUTCDate() === day);
  const [first, last] = ["0000-01-01T00:00:00.000000000", `0000-12-${lastDay}T23:59:59.999999999`].map((
    rest,
  ) =>
    (end + rest.slice(end.length)).slice(0, spelling.replace("Z", "").length) +
    (spelling.endsWith("Z") ? "Z" : "")
  );
  throw invalidQueryError(
    `${path}.to must be as exact as its field. Write "${last}" for the end of that period, or "${first}" for its beginning`,
    end,
  );
}

/**
 * Writes a time with a zone in a field's spelling. A time that lies between two texts of that spelling becomes the
 * earlier text at the end of a range, and otherwise a text that sorts between the two.
 */
function respellTime(
  time: string,
  { spelling, isEnd }: { readonly spelling: string; readonly isEnd: boolean },
): string {
  const utcTime = storedTimeOf(time)!;
  if (!spelling.endsWith("Z")) return utcTime;
  const length = spelling.length - 1;
  const text = (utcTime.slice(0, utcTime.indexOf(".") + 1) + (/\.(\d+)/.exec(time)?.[1] ?? "")).padEnd(
    length,
    "0",
  );
  return `${text.slice(0, length)}Z${!isEnd && /[1-9]/.test(text.slice(length)) ? "+" : ""}`;
}

/**
 * Normalizes an ISO string with a time and a zone to the string that is stored for that instant. Returns `undefined`
 * for other values, and outside the years 0 to 9999.
 */
function storedTimeOf(value: DbValue): string | undefined {
  const time = typeof value === "string" && value.includes(":") ? dateOf(value)?.toISOString() : undefined;
  return time?.length === 24 ? time : undefined;
}

/** Whether all stores can search for a string. PostgreSQL's JSON allows neither U+0000 nor a lone surrogate. */
export function isSearchableText(text: string): boolean {
  return !/[\0\p{Cs}]/u.test(text);
}

function checkedValue(path: string, value: unknown): DbValue {
  if (typeof value === "boolean" || Number.isFinite(value)) return Number(value);
  if (value === null) return null;
  if (typeof value === "string" && isSearchableText(value)) return value;
  throw invalidQueryError(`${path} must be a valid text, a finite number, a boolean or null`, value);
}

/**
 * Returns the ISO string of a date in the years 0 to 9999. The string of any other year begins with a sign, so it would
 * not sort by time.
 */
function checkedDate(path: string, date: Date): string {
  if (date.getUTCFullYear() >= 0 && date.getUTCFullYear() <= 9_999) return date.toISOString();
  throw invalidQueryError(
    `${path} must be a valid date of the years 0 to 9999`,
    date.toJSON() ?? "Invalid Date",
  );
}

/** @throws {MuonError} `invalid_argument`, if the name of a field is invalid. */
export function checkedField(field: unknown): string {
  if (isFieldName(field)) return field;
  throw invalidQueryError('The name of a field must be 1 to 64 ASCII letters, digits or "_"', field);
}

function checkOptions(label: string, options: unknown, allowedNames: readonly string[]): void {
  const unknownNames = isNonArrayObject(options)
    ? Object.keys(options).filter((name) => !allowedNames.includes(name))
    : [options];
  if (unknownNames.length > 0) {
    throw invalidQueryError(`${label} takes only the options ${allowedNames.join(", ")}`, unknownNames[0]);
  }
}

function isNonArrayObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return Object.prototype.toString.call(value) === "[object Object]";
}

function invalidQueryError(rule: string, value: unknown): MuonError {
  return new MuonError("invalid_argument", `${rule}: current value is ${valueText(value).slice(0, 100)}`, {
    id: "muon.db",
  });
}

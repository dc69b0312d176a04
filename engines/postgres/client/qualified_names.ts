/**
 * Puts a schema before the names of muon's tables and functions. Behind a pooler, a session's search path belongs to all
 * clients of the pool, so it cannot choose the schema of a namespace.
 *
 * @module
 */

/** A table or a function of the store or the broker. The indexes of fields end in a hash, and take no schema. */
const NAME = String.raw`muon_(?!kv_[\da-f]{32})(?:kv|broker)\w*`;
/** A text in quotes is data, such as the name of a user's field, unless the server is asked to look it up. */
const TOKEN = new RegExp(
  [
    String.raw`(?<=to_reg\w+\()'(${NAME}(?:\([^']*\))?)'`,
    `'(${NAME})'(?=::regclass)`,
    `'[^']*'|"[^"]*"`,
    String.raw`(?<![\w.])(${NAME})(?![\w.])`,
  ].join("|"),
  "g",
);

/**
 * Returns a query with a schema before each name that has none. It does not suit statements that create something.
 *
 * @param schema The schema of a namespace, which needs no quotes.
 */
export function qualifyNames(sql: string, schema: string): string {
  return sql.replace(TOKEN, (token, lookedUp?: string, cast?: string, bare?: string) => {
    if (bare !== undefined) return `${schema}.${bare}`;
    const quoted = lookedUp ?? cast;
    return quoted === undefined ? token : `'${schema}.${quoted}'`;
  });
}

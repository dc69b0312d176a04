/**
 * Qualifies the names of muon's tables and functions with a schema. Behind a pooler, a session's search path is shared
 * by all clients of the pool, so it cannot select the schema of a namespace.
 *
 * @module
 */

/**
 * Matches the name of a table or a function of the store or the broker. It excludes the indexes of fields, whose names
 * end in a hash and must not be qualified.
 */
const MUON_NAME_PATTERN = String.raw`muon_(?!kv_[\da-f]{32})(?:kv|broker)\w*`;
/**
 * Matches the names to qualify, and the quoted texts to skip. A quoted text is data, such as the name of a user's
 * field, unless it is passed to `to_reg…()` or cast to `regclass`.
 */
const NAME_OR_QUOTED_TEXT = new RegExp(
  [
    String.raw`(?<=to_reg\w+\()'(${MUON_NAME_PATTERN}(?:\([^']*\))?)'`,
    `'(${MUON_NAME_PATTERN})'(?=::regclass)`,
    `'[^']*'|"[^"]*"`,
    String.raw`(?<![\w.])(${MUON_NAME_PATTERN})(?![\w.])`,
  ].join("|"),
  "g",
);

/**
 * Returns a query in which each unqualified name of muon has the schema before it. Not suitable for statements that
 * create something.
 *
 * @param schema The schema of a namespace, which needs no quotes.
 */
export function qualifyNames(sql: string, schema: string): string {
  return sql.replace(NAME_OR_QUOTED_TEXT, (token, toRegArgument?: string, cast?: string, bare?: string) => {
    if (bare !== undefined) return `${schema}.${bare}`;
    const quotedName = toRegArgument ?? cast;
    return quotedName === undefined ? token : `'${schema}.${quotedName}'`;
  });
}

/**
 * What the stores on SQL databases share.
 *
 * @module
 */

export {
  longTextsError,
  longTextsField,
  MAX_INDEXED_BYTES,
  MAX_REPORTED_KEYS,
  unreadableTextsError,
} from "./internal/long_texts.ts";
export { sortableText } from "./internal/sortable.ts";
export {
  fieldExpressionsOf,
  headStartRowsOf,
  isMultiValueCondition,
  keyInTableSql,
  searchSql,
  type SqlSearchDialect,
} from "./internal/sql_search.ts";
export {
  SqlStore,
  SqlUniqueFields,
  type UniqueConstraint,
  type UniqueConstraints,
} from "./internal/sql_unique.ts";

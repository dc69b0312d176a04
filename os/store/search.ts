/**
 * Queries of tables: their ranges, indexes and unique fields, and how a store without an index runs them.
 *
 * @module
 */

export {
  compoundFieldsOf,
  conditionsNotEnforcedBy,
  type IndexPlan,
  indexPlansFor,
  type IndexRange,
  isCompoundFieldList,
  isExactPlan,
  storedIndexesOf,
} from "./internal/compound_index.ts";
export {
  compareDbValues,
  fieldValueOf,
  matchesCondition,
  parseRow,
  searchEntries,
  sortRankOf,
  toDbValue,
} from "./internal/memory_search.ts";
export {
  type AnyQuery,
  asStoredTime,
  checkedField,
  compileQuery,
  type Condition,
  cursorOf,
  cursorPositionOf,
  type DateFields,
  decompileQuery,
  type Field,
  type FieldValue,
  isSearchableText,
  type ListField,
  type Query,
  QUERY_LIMITS,
  sortDefaultOf,
} from "./internal/query.ts";
export { addIndex, addUnique, checkStoreSupportsQuery } from "./internal/query_abilities.ts";
export {
  endOfRange,
  LIST_PAGE_ENTRIES,
  PAGE_BYTES,
  PageSizeEstimator,
  readInPages,
  takeUpToBytes,
  valueBytesOf,
} from "./internal/ranges.ts";
export {
  DIGEST_SUFFIX,
  duplicateError,
  duplicateField,
  notUniqueError,
  notUniqueField,
} from "./internal/unique.ts";

/**
 * Warns of a default of `z.date()` that a value cannot keep. Earlier releases can read a value without dates, but not the text
 * of that default, so muon leaves the field out.
 *
 * @module
 */

import { inputShapeOf } from "../../runtime/model/schema/json_input.ts";
import type { StandardSchemaV1 } from "../../runtime/model/schema/schema.ts";
import type { Logger } from "../../runtime/system/log.ts";
import { isContainer, type StoredValue } from "./stored_value.ts";

/** The buckets and fields of which each log has had its warning. */
const warned = /* @__PURE__ */ new WeakMap<Logger, Set<string>>();

/** Warns once for each top-level field that is a date when it is read, but is not stored. */
export function warnOfUnstoredDates(
  { stored, read }: StoredValue,
  { name, schema, store: { log } }: {
    readonly name: string;
    readonly schema: StandardSchemaV1;
    readonly store: { readonly log: Logger };
  },
): void {
  if (!isContainer(stored) || !isContainer(read)) return;
  for (const [field, value] of Object.entries(read)) {
    if (!(value instanceof Date) || Object.hasOwn(stored, field)) continue;
    const known = warned.get(log) ?? new Set<string>();
    // A transform may compute a date that is no input of the schema.
    if (known.has(`${name}/${field}`) || !inputShapeOf(schema).field(field)?.types.has("Date")) continue;
    warned.set(log, known.add(`${name}/${field}`));
    log.warn(
      "the default of a date is not stored, so queries miss it, and each read computes it anew. Write z.coerce.date()",
      { bucket: name, field },
    );
  }
}

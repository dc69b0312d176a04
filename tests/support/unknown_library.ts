/**
 * A schema library of which muon knows only the Standard Schema interface.
 *
 * @module
 */

import type { AnySchema } from "../../runtime/base/schema/schema.ts";

/** Returns a schema that validates as the given one does, and shows nothing else of it. */
export function asUnknownLibrary(schema: AnySchema): AnySchema {
  return { "~standard": { version: 1, vendor: "unknown", validate: schema["~standard"].validate } };
}

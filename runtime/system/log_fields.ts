/**
 * Merges the fields of log lines.
 *
 * @module
 */

import { messageOf } from "../model/errors.ts";
import type { LogFields } from "./logger.ts";

/** Returns the fields of both objects. A field whose getter throws becomes a note, so that logging never fails a call. */
export function mergeFields(base: LogFields | undefined, added: LogFields | undefined): LogFields {
  try {
    return { ...base, ...added };
  } catch {
    return { ...readable(base), ...readable(added) };
  }
}

function readable(fields: LogFields = {}): LogFields {
  const valueOf = (key: string): unknown => {
    try {
      return fields[key];
    } catch (error) {
      return `[cannot be read: ${messageOf(error)}]`;
    }
  };
  return Object.fromEntries(Object.keys(fields).map((key) => [key, valueOf(key)]));
}

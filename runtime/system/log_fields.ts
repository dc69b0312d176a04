/**
 * Turns the arguments of a logger's method into a line. Programs pass what they have caught, whatever the types say, so
 * nothing here throws.
 *
 * @module
 */

import { isError, messageOf } from "../model/errors.ts";
import { hideQueryValues, REDACTED } from "./error_texts.ts";
import type { LogFields, LogLevel } from "./logger.ts";

/** A log line, as a logger receives it. */
export interface LogLine {
  /** Severity. */
  readonly level: LogLevel;
  /** Message. */
  readonly message: string;
  /** Fields. */
  readonly fields: LogFields;
}

/** The arguments of a logger's method. Programs without types may pass further ones, as they do to `console`. */
export type LogArguments = [message: string, fields?: LogFields];

/** The members in which the error of an HTTP client keeps its keys and bodies. */
export const HTTP_MEMBERS: readonly string[] = ["config", "request", "response"];

/** Holds the value of the field `error`, if the program has passed that error without a name. */
const UNNAMED = Symbol("muon.unnamedError");

/** Returns the line for the arguments of a logger's method. An error among the arguments becomes a field. */
export function lineOf(level: LogLevel, base: LogFields | undefined, given: LogArguments): LogLine {
  const message: unknown = given[0];
  const fields = mergeFields(base, given[1]);
  if (typeof message === "string" && given.length <= 2) return { level, message, fields };
  return {
    level,
    message: isError(message) ? hideQueryValues(messageOf(message)) : given[0],
    fields: [message, ...given.slice(2)].filter(isError).reduce(withError, fields),
  };
}

/** Returns the fields of both objects. A field whose getter throws becomes a note, so that logging never fails a call. */
export function mergeFields(base: LogFields | undefined, added: LogFields | undefined): LogFields {
  if (typeof added === "string") return mergeFields(base, { detail: added });
  if (isError(added)) return withError(mergeFields(base, ownFieldsOf(added)), added);
  try {
    return { ...base, ...added };
  } catch {
    return { ...readable(base), ...readable(added) };
  }
}

/** Returns the field `error`, if the program itself has given that name. Only such a field lets `onError` get a warning. */
export function namedError(fields: LogFields): unknown {
  return Reflect.get(fields, UNNAMED) === fields.error ? undefined : fields.error;
}

/** Returns a copy of an error's data without the {@link HTTP_MEMBERS}. */
export function withoutHttpMembers(data: object): LogFields {
  return Object.fromEntries(
    Object.entries(data).filter(([key]) => !HTTP_MEMBERS.includes(key)),
  );
}

/**
 * Returns the members of an error that is passed as the fields, without its request. got and ky keep that in `options`.
 * Drizzle keeps the parameters of a statement in `params`.
 */
function ownFieldsOf(error: LogFields): LogFields {
  const hidden = [...HTTP_MEMBERS, "options", "toJSON"];
  const fields = Object.fromEntries(
    Object.entries(readable(error))
      .filter(([key, value]) => Object(value) !== value || !hidden.includes(key))
      .map(([key, value]) => [key, typeof value === "string" ? hideQueryValues(value) : value]),
  );
  return "query" in fields && "params" in fields ? { ...fields, params: REDACTED } : fields;
}

function withError(fields: LogFields, error: Error): LogFields {
  let key = "error";
  while (fields[key] !== undefined) key += "_";
  return { ...fields, [key]: error, ...key === "error" && { [UNNAMED]: error } };
}

function readable(fields: LogFields = {}): LogFields {
  const noteOf = (error: unknown): string => `[cannot be read: ${messageOf(error)}]`;
  const valueOf = (key: string): unknown => {
    try {
      return fields[key];
    } catch (error) {
      return noteOf(error);
    }
  };
  try {
    return Object.fromEntries(Object.keys(fields).map((key) => [key, valueOf(key)]));
  } catch (error) {
    return { fields: noteOf(error) };
  }
}

/**
 * Converts the arguments of a logger's method to a log line. Nothing here throws, because programs pass any value that
 * they have caught, whatever the types say.
 *
 * @module
 */

import { isError, messageOf } from "../model/errors.ts";
import { hideQueryValues, REDACTED } from "./error_texts.ts";
import type { LogFields, LogLevel } from "./logger.ts";

/** A log line, as a logger receives it. */
export interface LogLine {
  /** Severity of the line. */
  readonly level: LogLevel;
  /** The message text. */
  readonly message: string;
  /** The structured data of the line. */
  readonly fields: LogFields;
}

/** The arguments of a logger's method. Untyped programs may pass further arguments, as they do to `console`. */
export type LogArguments = [message: string, fields?: LogFields];

/** The properties in which the errors of HTTP clients hold API keys and bodies, which must not be logged. */
export const HTTP_ERROR_PROPERTIES: readonly string[] = ["config", "request", "response"];

/**
 * Marks an `error` field that muon has filled from an error that the program passed as a plain argument. The symbol's
 * value is that error.
 */
const UNNAMED_ERROR = Symbol("muon.unnamedError");

/** Returns the line for the arguments of a logger's method. An error among the arguments becomes a field. */
export function lineOf(level: LogLevel, base: LogFields | undefined, args: LogArguments): LogLine {
  const message: unknown = args[0];
  const fields = mergeFields(base, args[1]);
  if (typeof message === "string" && args.length <= 2) return { level, message, fields };
  return {
    level,
    message: isError(message) ? hideQueryValues(messageOf(message)) : args[0],
    fields: [message, ...args.slice(2)].filter(isError).reduce(withError, fields),
  };
}

/**
 * Merges the fields of both objects. A field whose getter throws gets a placeholder text, so that logging never fails a
 * call.
 */
export function mergeFields(base: LogFields | undefined, added: LogFields | undefined): LogFields {
  if (typeof added === "string") return mergeFields(base, { detail: added });
  if (isError(added)) return withError(mergeFields(base, loggableFieldsOf(added)), added);
  try {
    return { ...base, ...added };
  } catch {
    return { ...readFieldsSafely(base), ...readFieldsSafely(added) };
  }
}

/**
 * Returns the `error` field, but only if the program itself has passed a field of that name. Only such a field makes a
 * warning reach `onError`.
 */
export function namedError(fields: LogFields): unknown {
  return Reflect.get(fields, UNNAMED_ERROR) === fields.error ? undefined : fields.error;
}

/** Returns a copy of an error's data without the {@link HTTP_ERROR_PROPERTIES}. */
export function withoutHttpErrorProperties(data: object): LogFields {
  return Object.fromEntries(
    Object.entries(data).filter(([key]) => !HTTP_ERROR_PROPERTIES.includes(key)),
  );
}

/**
 * Returns the properties of an error that is passed as the log fields, without the data of its request. The libraries
 * got and ky keep the request in `options`. Drizzle keeps the parameters of a statement in `params`.
 */
function loggableFieldsOf(error: LogFields): LogFields {
  const hiddenKeys = [...HTTP_ERROR_PROPERTIES, "options", "toJSON"];
  const fields = Object.fromEntries(
    Object.entries(readFieldsSafely(error))
      .filter(([key, value]) => Object(value) !== value || !hiddenKeys.includes(key))
      .map(([key, value]) => [key, typeof value === "string" ? hideQueryValues(value) : value]),
  );
  return "query" in fields && "params" in fields ? { ...fields, params: REDACTED } : fields;
}

function withError(fields: LogFields, error: Error): LogFields {
  let key = "error";
  while (fields[key] !== undefined) key += "_";
  return { ...fields, [key]: error, ...key === "error" && { [UNNAMED_ERROR]: error } };
}

function readFieldsSafely(fields: LogFields = {}): LogFields {
  const placeholderFor = (error: unknown): string => `[cannot be read: ${messageOf(error)}]`;
  const valueOf = (key: string): unknown => {
    try {
      return fields[key];
    } catch (error) {
      return placeholderFor(error);
    }
  };
  try {
    return Object.fromEntries(Object.keys(fields).map((key) => [key, valueOf(key)]));
  } catch (error) {
    return { fields: placeholderFor(error) };
  }
}

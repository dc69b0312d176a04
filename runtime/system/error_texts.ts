/**
 * Hides the values that libraries quote in their errors. Any of them may be a secret, whatever its name.
 *
 * @module
 */

/** Replaces a secret. */
export const REDACTED = "[redacted]";

/** Advice such as "add ?tls=true" has no URL before its question mark. */
const QUERY_VALUE = /(?<=[^\s"'`(])([?&][^\s?&="]*=)([^\s&"<>]+)/g;
/** What follows a URL in a sentence, or in a frame of a stack. */
const AFTER_URL = /(?::\d+:\d+)?[)'`,.:;]{0,3}$/;

const FAILED_QUERY = "Failed query: ";
const PARAMETERS = "\nparams: ";

/** Hides the value of each parameter in the queries of URLs. */
export function hideQueryValues(text: string): string {
  return text.replaceAll(
    QUERY_VALUE,
    (_, name: string, value: string) => name + REDACTED + AFTER_URL.exec(value)![0],
  );
}

/**
 * Hides the parameters that Drizzle appends to a failed statement. They may contain anything, so the rest of the text goes.
 * The result lacks Drizzle's colon, so a second call keeps what has been appended since, such as a cause.
 */
export function hideStatementParameters(text: string): string {
  const statement = text.indexOf(FAILED_QUERY);
  const parameters = statement < 0 ? -1 : text.indexOf(PARAMETERS, statement);
  return parameters < 0 ? text : `${text.slice(0, parameters)}\nparams ${REDACTED}`;
}

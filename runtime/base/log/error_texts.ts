/**
 * Hides the values that libraries quote in their errors. Any such value may be a secret, whatever its name.
 *
 * @module
 */

/** The placeholder that replaces a secret. */
export const REDACTED = "[redacted]";

/**
 * Matches a parameter in the query or the fragment of a URL. It requires text directly before the question mark, so that advice such as
 * "add ?tls=true" is not redacted.
 */
const QUERY_VALUE = /(?<=[^\s"'`(])([?&#][^\s?&#="]*=)([^\s&"<>]+)/g;
/** Matches the punctuation that follows a URL in a sentence, or the line and column that follow it in a stack frame. */
const AFTER_URL = /(?::\d+:\d+)?[)'`,.:;]{0,3}$/;

const DRIZZLE_QUERY_PREFIX = "Failed query: ";
const DRIZZLE_PARAMS_PREFIX = "\nparams: ";

/** Hides the value of each parameter in the queries of URLs. */
export function hideQueryValues(text: string): string {
  if (!text.includes("=")) return text;
  return text.replaceAll(
    QUERY_VALUE,
    (_, name: string, value: string) => name + REDACTED + AFTER_URL.exec(value)![0],
  );
}

/**
 * Hides the parameters that Drizzle appends to a failed statement. The parameters may contain anything, so the whole
 * rest of the text is removed. The result omits the colon after "params", so that a second call does not remove text
 * that has been appended since, such as a cause.
 */
export function hideStatementParameters(text: string): string {
  const statementAt = text.indexOf(DRIZZLE_QUERY_PREFIX);
  const parametersAt = statementAt < 0 ? -1 : text.indexOf(DRIZZLE_PARAMS_PREFIX, statementAt);
  return parametersAt < 0 ? text : `${text.slice(0, parametersAt)}\nparams ${REDACTED}`;
}

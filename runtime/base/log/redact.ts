/**
 * Keeps secrets out of the log.
 *
 * @module
 */

import { isError, messageOf, textOf } from "../model/errors.ts";
import { hideQueryValues, hideStatementParameters, REDACTED } from "./error_texts.ts";
import { HTTP_ERROR_PROPERTIES, mergeFields, withoutHttpErrorProperties } from "./log_fields.ts";
import type { LogFields } from "./logger.ts";

/** A key that contains one of these words names a secret, as in `db_password` or `refreshToken`. */
const SECRET_WORD =
  /password|passwd|passphrase|secret|token|authorization|cookie|jwt|credentials?|bearer|signature|(?:api|private|access|gossip)[-_]?key|connection[-_]?string/i;
/**
 * These words mark a secret only as the separate last word of a key: `db_pass` and `sessionId` match, but `compass` and
 * `passed` do not.
 */
const SECRET_LAST_WORD = /(?:^|[^a-z])(?:pwd|pass|auth|otp|pin|session(?:[-_]?id)?)$/i;
const SECRET_LAST_WORD_CAMEL = /[a-z\d](?:Pwd|Pass|Auth|O(?:tp|TP)|P(?:in|IN)|Session(?:I[dD])?)$/;
/** Caches the results of {@link isSecret}. A program has few keys, and logs them often. */
const IS_SECRET_CACHE = new Map<string, boolean>();
const MAX_CACHED_KEYS = 1_000;
/** Matches the password of a URL, except in `user:password@host`, which advice writes as a placeholder. */
const URL_PASSWORD = /(\w:\/\/(?!user:password@host(?::port)?(?![\w.:@-]))[^\s/:@]*:)[^\s/]+(?=@)/g;
/**
 * Matches a URL password that contains an unescaped slash. Digits alone do not match, because they are a port, followed
 * by a path that may contain an `@`.
 */
const PASSWORD_WITH_SLASH = /(\w(?<!\bfile):\/\/[^\s/:@[]*:)(?!\d+\b)[^\s/@"']*\/[^\s@"']{0,256}(?=@)/g;
/**
 * Matches a NATS or NSQ address with a login. In such an address, a user name without a password is a token, and each
 * server of a list may have its own.
 */
const NATS_ADDRESS = /\b(?:nats|jetstream|tls|wss?|nsq):\S{1,4096}@/g;
const NATS_TOKEN = /(^\w+:(?!\/)|\/\/|,)[^/:@,]+(?=@)/g;
/** Matches a password in a space-separated connection string, as PostgreSQL uses. */
const SPACED_PASSWORD = /( password=)(?:'(?:[^'\\]|\\.)*'|[^\s"]+)/g;
const QUERY_SECRET = /([?&;]([\w.~%[\]-]+)=)[^\s&;#"'<>]+/g;
/**
 * Matches the first field of a URL-encoded form. The text is a form only if the third group matches. That group is
 * optional, so that the pattern never searches the same text twice.
 */
const FIRST_FORM_FIELD = /(?<![^\s"'<>(:])(([\w.~%[\]-]+)=)[^\s&;#"'<>]+(?=(&[\w.~%[\]-]+=|&$)|)/g;
const JSON_SECRET = /("([\w.~-]+)"\s*:\s*)"(?:[^"\\]|\\.)*"/g;
/** Matches a key, and the quote that begins its text, in JSON that is inside a string. The first group escapes a quote. */
const ESCAPED_JSON_KEY = /(?<!\\)(\\+)"([\w.~-]+)\1"\s*:\s*\1"/g;
/**
 * Matches such a key with its text. The closing quote is not required, so the pattern never backtracks, and also
 * matches a text that was cut off.
 */
const ESCAPED_JSON_FIELD = /(\\+)"[^:]+:\s*\1"(?:[^"\\]|\1\\\1["\\]|\\+(?=[^"\\]))*/y;
const JSON_PAIR = /((?:\[|\],)\["([\w.~-]+)",)"(?:[^"\\]|\\.)*"(?=\])/g;
const COOKIE_HEADER_PATTERN = /(\bcookie: *)[\w.-]+=[^\r\n]*/gi;
/**
 * Matches a header with its value. The name must contain a hyphen, because nothing else distinguishes a header from a
 * sentence such as "invalid token: expired".
 */
const SECRET_HEADER_PATTERN =
  /(?<![\w-])((x-[\w-]+|api-(?:key|token|secret)): *["']?)[\w.~+/=-]+(?::[\w.~+/=-]+)*/gi;
const CREDENTIALS_PATTERN = /\b(Bearer|Basic)\s+[\w.~+/=-]{8,}/gi;
// Short credentials can look like normal text. They are recognized by `authorization` before them, by the capital
// letter of the scheme, or by characters that normal words do not have. TOKEN and KEY are placeholders in advice.
const SHORT_CREDENTIALS =
  /(\bauthorization["']?\s*[:=]\s*["']?(?:Bearer|Basic)\s+)(?!(?:TOKEN|KEY)(?![\w.~+/=-]))[\w.~+/=-]+|\b((?:Bearer|Basic)\s+)(?!(?:TOKEN|KEY)(?![\w.~+/=-]))(?=[\w.~+/=-]*[\dA-Z=_~+/])[\w.~+/=-]{1,7}/g;
const SHORT_BEARER =
  /\b(Bearer\s+)(?!(?:TOKEN|KEY)(?![\w.~+/=-]))(?!(?:of|or|and|is|was|in|on|for|the|auth|token|tokens|scheme|schemes)\b)[\w.~+/=-]{1,7}(?![\w[])/g;
/**
 * Matches "Bearer" in ordinary prose. A bearer token may be any text, so only a single plain word after "Bearer" counts
 * as prose.
 */
const BEARER_PROSE = /(?:[Bb]earer|BEARER)\s+[A-Z]?[a-z]{1,20}/;
/**
 * Matches "Basic" followed by ordinary words, which are not redacted. Basic credentials are base64, so this pattern can
 * accept more than {@link BEARER_PROSE}: joined words, words in capitals, short numbers, and short names with a length
 * that base64 cannot have. Examples: "Basic e-mail", "Basic 10GB", "Basic PayPal".
 */
const BASIC_PROSE =
  /(?:[Bb]asic|BASIC)\s+(?:(?:(?:[A-Z]?[a-z]{1,24}|[A-Z]{1,15}|\d{1,4}[A-Z]{0,2})\b[./+-]?){1,4}|\w{1,3}|\w{5,7})/;
const NOT_AFTER_AUTHORIZATION = /(?<!(?:uthorization|UTHORIZATION)\\?["']?\s*[:=]\s*\\?["']?)/;
const SCHEME_IN_PROSE = new RegExp(
  `${NOT_AFTER_AUTHORIZATION.source}(?:${BEARER_PROSE.source}|${BASIC_PROSE.source})\\.*(?![\\w.~+/=-])`,
  "y",
);
/**
 * Matches the credentials of any other authorization scheme. Any word can be a scheme, so only the header's name and
 * the token's length distinguish credentials from a sentence.
 */
const OTHER_SCHEME = /(\bauthorization["']?\s*[:=]\s*["']?[\w.-]+ +)[\w.~+/=-]{20,}/gi;
const PRIVATE_KEY =
  /-----BEGIN [A-Z ]*PRIVATE KEY-----(?:[^-]|-(?!----))*(?:-----END [A-Z ]*PRIVATE KEY-----)?/g;
/** A quick first check. Most texts contain none of these patterns, and need no further search. */
const MAY_HOLD_SECRETS =
  /:\/\/|@| password=|[?&;][\w.~%[\]-]+=|&$|"\s*:|\["|(?:x|api)-|cookie:|bearer|basic|authorization|PRIVATE KEY/i;

export { REDACTED };

/**
 * Removes secrets from a text: passwords and tokens in addresses, all values in the queries of URLs, headers and JSON strings whose names look like secrets,
 * cookies, `Bearer` and `Basic` credentials, private keys in PEM, and the parameters of a statement in Drizzle's errors.
 *
 * @example
 * ```ts
 * redact("nats://user:hunter2@10.0.0.1:4222"); // "nats://user:[redacted]@10.0.0.1:4222"
 * ```
 */
export function redact(text: string): string {
  return hideQueryValues(redactCredentials(text));
}

/**
 * Like {@link redact}, but keeps the values of a query whose names are no secrets. It is for the addresses of muon's
 * own settings, whose queries are options.
 */
export function redactCredentials(text: string): string {
  const textWithoutParameters = hideStatementParameters(text);
  return withoutSecrets(
    textWithoutParameters,
    () => replaceFields(replaceSecrets(textWithoutParameters, () => false)),
  );
}

/**
 * Like {@link redactCredentials}, but for an error text that is sent to a caller. A plain word after `Basic` or `Bearer` is kept,
 * unless it is the value of an `authorization` header. The patterns of {@link replaceFields} are not applied either.
 */
export function redactForCaller(text: string): string {
  return withoutSecrets(text, () => replaceSecrets(text, isSchemeInProse));
}

function isSchemeInProse(text: string, at: number): boolean {
  SCHEME_IN_PROSE.lastIndex = at;
  return SCHEME_IN_PROSE.test(text);
}

/**
 * Checks whether the word `Basic` or `Bearer` at a position of a text is part of a sentence, and not the start of
 * credentials.
 */
type IsProse = (text: string, at: number) => boolean;

function withoutSecrets(text: string, replace: () => string): string {
  try {
    return MAY_HOLD_SECRETS.test(text) ? replace() : text;
  } catch {
    // Redact the whole text if the search fails. V8's stack for regular expressions overflows on a value of many
    // megabytes.
    return REDACTED;
  }
}

function redactUnquotedValue(match: string, before: string, name: string): string {
  return isSecret(name) ? before + REDACTED : match;
}

function redactQuotedValue(match: string, before: string, name: string): string {
  return isSecret(name) ? `${before}"${REDACTED}"` : match;
}

/** Redacts the secrets of JSON that is inside a string. It skips no harmless text, which may itself be JSON. */
function replaceEscapedSecrets(text: string): string {
  let redacted = "";
  let copiedUpTo = 0;
  for (const { 0: key, 2: name, index } of text.matchAll(ESCAPED_JSON_KEY)) {
    if (index < copiedUpTo || !isSecret(name!)) continue;
    redacted += text.slice(copiedUpTo, index) + key + REDACTED;
    ESCAPED_JSON_FIELD.lastIndex = index;
    copiedUpTo = index + ESCAPED_JSON_FIELD.exec(text)![0].length;
  }
  return redacted + text.slice(copiedUpTo);
}

function replaceSecrets(text: string, isProse: IsProse): string {
  return replaceEscapedSecrets(text)
    .replaceAll(PRIVATE_KEY, REDACTED)
    .replaceAll(URL_PASSWORD, `$1${REDACTED}`)
    .replaceAll(PASSWORD_WITH_SLASH, `$1${REDACTED}`)
    .replaceAll(NATS_ADDRESS, (address) => address.replaceAll(NATS_TOKEN, `$1${REDACTED}`))
    .replaceAll(SPACED_PASSWORD, `$1${REDACTED}`)
    .replaceAll(QUERY_SECRET, redactUnquotedValue)
    .replaceAll(JSON_SECRET, redactQuotedValue)
    .replaceAll(
      CREDENTIALS_PATTERN,
      (match, scheme, at, fullText) => isProse(fullText, at) ? match : `${scheme} ${REDACTED}`,
    )
    .replaceAll(OTHER_SCHEME, `$1${REDACTED}`)
    .replaceAll(
      SHORT_CREDENTIALS,
      (match, header, scheme, at, fullText) => isProse(fullText, at) ? match : (header ?? scheme) + REDACTED,
    )
    .replaceAll(
      SHORT_BEARER,
      (match, scheme, at, fullText) => isProse(fullText, at) ? match : scheme + REDACTED,
    );
}

/**
 * Redacts the secrets in the first field of a form, in name-value pairs, in cookies and in headers. This step is
 * skipped for errors that go to a caller, because they use the same patterns without a secret, as in `x-api-key:
 * Required` or `[["password","is too short"]]`.
 */
function replaceFields(text: string): string {
  return text
    .replaceAll(
      FIRST_FORM_FIELD,
      (match, before, name, next) => next ? redactUnquotedValue(match, before, name) : match,
    )
    .replaceAll(JSON_PAIR, redactQuotedValue)
    .replaceAll(COOKIE_HEADER_PATTERN, `$1${REDACTED}`)
    .replaceAll(SECRET_HEADER_PATTERN, redactUnquotedValue);
}

/** Removes the login and other secrets from a text that is meant as an address, but may be malformed. */
export function redactAddress(address: string): string {
  return redactCredentials(
    address.replace(
      /^((?:[a-z]+:)*\/+)?.*@(?=.)/s,
      (match, scheme = "") => match === "@" ? match : `${scheme}${REDACTED}@`,
    ),
  );
}

/** Whether the name of a key suggests that its value is a secret. */
export function isSecret(key: string): boolean {
  let isSecretKey = IS_SECRET_CACHE.get(key);
  if (isSecretKey === undefined) {
    isSecretKey = SECRET_WORD.test(key) || SECRET_LAST_WORD.test(key) || SECRET_LAST_WORD_CAMEL.test(key);
    if (IS_SECRET_CACHE.size >= MAX_CACHED_KEYS) IS_SECRET_CACHE.clear();
    IS_SECRET_CACHE.set(key, isSecretKey);
  }
  return isSecretKey;
}

/**
 * Whether a field holds a secret, judged by its key. A numeric count of tokens, such as a language model's
 * `inputTokens`, is not a secret.
 */
export function isSecretField(key: string, value: unknown): boolean {
  return isSecret(key) && !(typeof value === "number" && /tokens$/i.test(key));
}

/**
 * Returns log fields as JSON data, with the secrets redacted as by {@link jsonLogger}. Use it in your own loggers.
 *
 * @example
 * ```ts
 * redactFields({ order: 42, token: "abc" }); // { order: 42, token: "[redacted]" }
 * ```
 */
export function redactFields(fields: LogFields): Record<string, unknown> {
  return JSON.parse(stringify(fields) ?? stringify(flat({ ...mergeFields({}, fields), toJSON: undefined }))!);
}

/** Returns an error's stack, or its message if the stack is missing or cannot be read. Pass it to {@link redact}. */
export function stackOf(error: Error): string {
  try {
    return withHiddenParameters(textOf(error.stack ?? error.message), error.message);
  } catch {
    return messageOf(error);
  }
}

/**
 * Hides the parameters of an SQL statement in a stack. The error's message is needed to find where the parameters end.
 * {@link redact} alone would also hide the stack frames after them.
 */
function withHiddenParameters(stack: string, message: unknown): string {
  return typeof message === "string" ? stack.replace(message, hideStatementParameters) : stack;
}

/**
 * Serializes a value as JSON without secrets. Returns `undefined` if the value cannot be serialized, because it refers
 * to itself or is nested too deeply.
 */
export function stringify(value: unknown): string | undefined {
  // Track the maps, sets and errors that were already copied. Because they are copied, JSON.stringify would not detect
  // a cycle through them, such as an error that is its own cause, and would continue until the stack overflows.
  const copied = new Set<unknown>();
  try {
    return JSON.stringify(value, function (this: Record<string, unknown>, key, inner) {
      if (key !== "" && isSecretField(key, inner)) return REDACTED;
      const pair = redactedPair(key, inner);
      if (pair !== undefined) return pair;
      if (typeof inner === "string") return redact(inner);
      if (typeof inner === "bigint") return inner.toString();
      if (typeof inner !== "object" || inner === null) return inner;
      if (!(inner instanceof Map || inner instanceof Set || isError(inner))) {
        // Look in the parent to see whether this value was an error: `toJSON` has already run, so only the parent still
        // holds the original.
        const original = this[key];
        if (!isError(original)) return inner;
        if (hasErrorProperty(inner)) return withoutHttpErrorProperties(inner);
        // The JSON of a `MuonError` has no stack, and only that shows where a fault of the program lies.
        return "status" in inner && inner.status === "internal"
          ? { ...inner, stack: stackOf(original) }
          : inner;
      }
      if (copied.has(inner)) return redact(messageOf(inner));
      copied.add(inner);
      if (inner instanceof Map) return Object.fromEntries(inner);
      return inner instanceof Set ? [...inner] : errorFields(inner as Error);
    });
  } catch {
    return undefined;
  }
}

/**
 * Redacts a list item that is a `[name, value]` pair with the name of a secret, as in `[...ctx.metadata]`. Returns
 * `undefined` for any other value. A path, as in `["/auth", "POST"]`, does not count as a name.
 */
export function redactedPair(key: string, value: unknown): readonly [string, string] | undefined {
  try {
    if (!Array.isArray(value) || value.length !== 2 || !/^\d+$/.test(key)) return undefined;
    const name: unknown = value[0];
    const isName = typeof name === "string" && !name.startsWith("/");
    return isName && isSecretField(name, value[1]) ? [name, REDACTED] : undefined;
  } catch {
    // Ignore a revoked proxy or a getter that throws, because logging must accept any value.
    return undefined;
  }
}

function hasErrorProperty(value: object): boolean {
  return "message" in value || HTTP_ERROR_PROPERTIES.some((name) => name in value);
}

/**
 * Maximum number of inner errors of an `AggregateError` that are logged. `Promise.any` may collect thousands of errors,
 * each with a stack.
 */
const MAX_INNER_ERRORS = 10;

function errorFields(error: Error): Record<string, unknown> {
  const { name, message, stack, cause } = error;
  const { status, code } = error as { status?: unknown; code?: unknown };
  return {
    name,
    message,
    status,
    code,
    stack: typeof stack === "string" ? withHiddenParameters(stack, message) : stack,
    cause,
    errors: innerErrors(error),
  };
}

/**
 * Returns the first inner errors of an `AggregateError`, followed by a count of the rest. Returns `undefined` for other
 * errors.
 */
export function innerErrors(error: Error): readonly unknown[] | undefined {
  try {
    // Accept only `AggregateError`: the `errors` of other classes, such as those of validators, may hold the data of a
    // request.
    const { errors, name } = error as AggregateError;
    if (!(error instanceof AggregateError || name === "AggregateError")) return undefined;
    const omittedCount = errors.length - MAX_INNER_ERRORS;
    return [...errors.slice(0, MAX_INNER_ERRORS), ...omittedCount > 0 ? [`${omittedCount} more errors`] : []];
  } catch {
    return undefined;
  }
}

/** Returns the same fields, but converts the values that cannot be serialized as JSON to text. */
export function flat(line: Readonly<Record<string, unknown>>): Record<string, unknown> {
  return Object.fromEntries(
    Object.entries(line).map(([key, value]) => [
      key,
      value !== undefined && stringify(value) === undefined ? textOf(value) : value,
    ]),
  );
}

/**
 * Keeps secrets out of the log.
 *
 * @module
 */

import { isError, messageOf, textOf } from "../model/errors.ts";
import { hideQueryValues, hideStatementParameters, REDACTED } from "./error_texts.ts";
import { HTTP_MEMBERS, mergeFields, withoutHttpMembers } from "./log_fields.ts";
import type { LogFields } from "./logger.ts";

/** A key that contains one of these is a secret: `db_password`, `refreshToken`. */
const SECRET =
  /password|passwd|passphrase|secret|token|authorization|cookie|jwt|credentials?|bearer|signature|(?:api|private|access|gossip)[-_]?key|connection[-_]?string/i;
/** These mean a secret only as a separate word at the end: `db_pass` and `sessionId`, but not `compass` or `passed`. */
const SECRET_END = /(?:^|[^a-z])(?:pwd|pass|auth|otp|pin|session(?:[-_]?id)?)$/i;
const SECRET_END_CAMEL = /[a-z\d](?:Pwd|Pass|Auth|O(?:tp|TP)|P(?:in|IN)|Session(?:I[dD])?)$/;
/** Cache of checked keys. A program has few keys, and logs them often. */
const SECRET_KEYS = new Map<string, boolean>();
const MOST_KEYS = 1_000;
const URL_PASSWORD = /(\w:\/\/[^\s/:@]*:)[^\s/]+(?=@)/g;
/** A password with a slash that is not escaped. Digits alone are a port, and a path may have an `@`. */
const PASSWORD_WITH_SLASH = /(\w(?<!\bfile):\/\/[^\s/:@[]*:)(?!\d+\b)[^\s/@"']*\/[^\s@"']{0,256}(?=@)/g;
/** In the address of NATS or NSQ, a user without a password is a token. Each server of a list may have one. */
const NATS_ADDRESS = /\b(?:nats|jetstream|tls|wss?|nsq):\S{1,4096}@/g;
const NATS_TOKEN = /(^\w+:(?!\/)|\/\/|,)[^/:@,]+(?=@)/g;
/** As in the connection strings of PostgreSQL. */
const SPACED_PASSWORD = /( password=)(?:'(?:[^'\\]|\\.)*'|[^\s"]+)/g;
const QUERY_SECRET = /([?&;]([\w.~%[\]-]+)=)[^\s&;#"'<>]+/g;
/** Only the third group shows a form. It is optional, so that no text is searched twice. */
const FIRST_FORM_FIELD = /(?<![^\s"'<>(:])(([\w.~%[\]-]+)=)[^\s&;#"'<>]+(?=(&[\w.~%[\]-]+=|&$)|)/g;
const JSON_SECRET = /("([\w.~-]+)"\s*:\s*)"(?:[^"\\]|\\.)*"/g;
const JSON_PAIR = /((?:\[|\],)\["([\w.~-]+)",)"(?:[^"\\]|\\.)*"(?=\])/g;
const COOKIES = /(\bcookie: *)[\w.-]+=[^\r\n]*/gi;
/** Only a hyphen tells the name of a header from a word of a sentence, as in "invalid token: expired". */
const HEADER = /(?<![\w-])((x-[\w-]+|api-(?:key|token|secret)): *["']?)[\w.~+/=-]+(?::[\w.~+/=-]+)*/gi;
const CREDENTIALS = /\b(Bearer|Basic)\s+[\w.~+/=-]{8,}/gi;
// Short credentials can look like normal text. They are recognized by `authorization` before them, by the capital
// letter of the scheme, or by characters that normal words do not have. TOKEN and KEY are placeholders in advice.
const SHORT_CREDENTIALS =
  /(\bauthorization["']?\s*[:=]\s*["']?(?:Bearer|Basic)\s+)(?!(?:TOKEN|KEY)(?![\w.~+/=-]))[\w.~+/=-]+|\b((?:Bearer|Basic)\s+)(?!(?:TOKEN|KEY)(?![\w.~+/=-]))(?=[\w.~+/=-]*[\dA-Z=_~+/])[\w.~+/=-]{1,7}/g;
const SHORT_BEARER =
  /\b(Bearer\s+)(?!(?:TOKEN|KEY)(?![\w.~+/=-]))(?!(?:of|or|and|is|was|in|on|for|the|auth|token|tokens|scheme|schemes)\b)[\w.~+/=-]{1,7}(?![\w[])/g;
/** A bearer token may be any text, so only a single word counts as prose. */
const BEARER_PROSE = /(?:[Bb]earer|BEARER)\s+[A-Z]?[a-z]{1,20}/;
/**
 * Basic credentials are base64. So joined words, capitals and short numbers count as prose, too, and so do short names whose
 * length base64 cannot have: "Basic e-mail", "Basic 10GB", "Basic PayPal".
 */
const BASIC_PROSE =
  /(?:[Bb]asic|BASIC)\s+(?:(?:(?:[A-Z]?[a-z]{1,24}|[A-Z]{1,15}|\d{1,4}[A-Z]{0,2})\b[./+-]?){1,4}|\w{1,3}|\w{5,7})/;
const AFTER_NO_HEADER = /(?<!(?:uthorization|UTHORIZATION)\\?["']?\s*[:=]\s*\\?["']?)/;
const PLAIN_WORD = new RegExp(
  `${AFTER_NO_HEADER.source}(?:${BEARER_PROSE.source}|${BASIC_PROSE.source})\\.*(?![\\w.~+/=-])`,
  "y",
);
/** Any word can be a scheme, so only the header's name and the length tell its token from a sentence. */
const OTHER_SCHEME = /(\bauthorization["']?\s*[:=]\s*["']?[\w.-]+ +)[\w.~+/=-]{20,}/gi;
const PRIVATE_KEY =
  /-----BEGIN [A-Z ]*PRIVATE KEY-----(?:[^-]|-(?!----))*(?:-----END [A-Z ]*PRIVATE KEY-----)?/g;
/** Quick check: most texts contain none of these and need no further search. */
const MAY_HOLD_SECRETS =
  /:\/\/|@| password=|[?&;][\w.~%[\]-]+=|&$|"\s*:|\["|(?:x|api)-|cookie:|bearer|basic|authorization|PRIVATE KEY/i;

/** The text in a field with one of these names counts as the text of an error. */
const ERROR_FIELDS: ReadonlySet<string> = new Set(["error", "err", "cause", "detail", "reason", "stack"]);

export { REDACTED };

/**
 * Removes secrets from a text: passwords and tokens in addresses, query parameters, headers and JSON strings whose names look like secrets,
 * cookies, `Bearer` and `Basic` credentials, private keys in PEM, and the parameters of a statement in Drizzle's errors.
 *
 * @example
 * ```ts
 * redact("nats://user:hunter2@10.0.0.1:4222"); // "nats://user:[redacted]@10.0.0.1:4222"
 * ```
 */
export function redact(text: string): string {
  const rest = hideStatementParameters(text);
  return withoutSecrets(rest, () => replaceFields(replaceSecrets(rest, () => false)));
}

/** As {@link redact}, for the text of an error that is logged or stored. It also hides all values in the queries of URLs. */
export function redactError(text: string): string {
  return hideQueryValues(redact(text));
}

/** Removes the secrets of a field's text. The name of the field tells whether this is the text of an error. */
export function redactField(key: string, text: string): string {
  return ERROR_FIELDS.has(key) ? redactError(text) : redact(text);
}

/**
 * As {@link redact}, for the text of an error that a caller reads. A plain word after `Basic` or `Bearer` stays, unless it
 * is the value of the header `authorization`. What {@link replaceFields} finds stays, too.
 */
export function redactForCaller(text: string): string {
  return withoutSecrets(text, () => replaceSecrets(text, isPlainWord));
}

function isPlainWord(text: string, at: number): boolean {
  PLAIN_WORD.lastIndex = at;
  return PLAIN_WORD.test(text);
}

/** Whether the scheme at a position of a text is part of a sentence. */
type IsProse = (text: string, at: number) => boolean;

function withoutSecrets(text: string, replace: () => string): string {
  try {
    return MAY_HOLD_SECRETS.test(text) ? replace() : text;
  } catch {
    // V8's stack for regular expressions overflows at a value of many megabytes.
    return REDACTED;
  }
}

function hideBare(all: string, before: string, name: string): string {
  return isSecret(name) ? before + REDACTED : all;
}

function hideQuoted(all: string, before: string, name: string): string {
  return isSecret(name) ? `${before}"${REDACTED}"` : all;
}

function replaceSecrets(text: string, isProse: IsProse): string {
  return text
    .replaceAll(PRIVATE_KEY, REDACTED)
    .replaceAll(URL_PASSWORD, `$1${REDACTED}`)
    .replaceAll(PASSWORD_WITH_SLASH, `$1${REDACTED}`)
    .replaceAll(NATS_ADDRESS, (address) => address.replaceAll(NATS_TOKEN, `$1${REDACTED}`))
    .replaceAll(SPACED_PASSWORD, `$1${REDACTED}`)
    .replaceAll(QUERY_SECRET, hideBare)
    .replaceAll(JSON_SECRET, hideQuoted)
    .replaceAll(CREDENTIALS, (all, scheme, at, whole) => isProse(whole, at) ? all : `${scheme} ${REDACTED}`)
    .replaceAll(OTHER_SCHEME, `$1${REDACTED}`)
    .replaceAll(
      SHORT_CREDENTIALS,
      (all, header, scheme, at, whole) => isProse(whole, at) ? all : (header ?? scheme) + REDACTED,
    )
    .replaceAll(SHORT_BEARER, (all, scheme, at, whole) => isProse(whole, at) ? all : scheme + REDACTED);
}

/**
 * Replaces the secrets of a form's first field, of pairs, of cookies and of headers. An error for a caller has the same
 * forms without a secret, as in `x-api-key: Required` or `[["password","is too short"]]`.
 */
function replaceFields(text: string): string {
  return text
    .replaceAll(FIRST_FORM_FIELD, (all, before, name, next) => next ? hideBare(all, before, name) : all)
    .replaceAll(JSON_PAIR, hideQuoted)
    .replaceAll(COOKIES, `$1${REDACTED}`)
    .replaceAll(HEADER, hideBare);
}

/** Removes the secrets of what is meant as an address, but may have any form. */
export function withoutLogin(address: string): string {
  return redact(
    address.replace(
      /^((?:[a-z]+:)*\/+)?.*@(?=.)/s,
      (all, scheme = "") => all === "@" ? all : `${scheme}${REDACTED}@`,
    ),
  );
}

/** Whether a key's name says that its value is a secret. */
export function isSecret(key: string): boolean {
  let known = SECRET_KEYS.get(key);
  if (known === undefined) {
    known = SECRET.test(key) || SECRET_END.test(key) || SECRET_END_CAMEL.test(key);
    if (SECRET_KEYS.size >= MOST_KEYS) SECRET_KEYS.clear();
    SECRET_KEYS.set(key, known);
  }
  return known;
}

/** Whether a value is a secret by its key. A number of tokens, such as a model's `inputTokens`, is none. */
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

/** Returns an error's stack, or its message if the stack is missing or cannot be read. Pass it to {@link redactError}. */
export function stackOf(error: Error): string {
  try {
    return withHiddenParameters(textOf(error.stack ?? error.message), error.message);
  } catch {
    return messageOf(error);
  }
}

/** Only the message shows where a statement's parameters end. {@link redact} alone would hide the frames after them, too. */
function withHiddenParameters(stack: string, message: unknown): string {
  return typeof message === "string" ? stack.replace(message, hideStatementParameters) : stack;
}

/**
 * Writes a value as JSON without secrets. Returns `undefined` if JSON cannot carry it, because it refers to itself or
 * is too deep.
 */
export function stringify(value: unknown): string | undefined {
  // Maps, sets and errors are copied, so JSON.stringify would not notice one that contains itself, such as an error
  // that is its own cause. It would continue until the stack overflows.
  const copied = new Set<unknown>();
  /** The objects that stand for errors, and the objects in them. Each of their texts is the text of an error. */
  const ofErrors = new Set<unknown>();
  const ofError = (data: unknown): unknown => (ofErrors.add(data), data);
  try {
    return JSON.stringify(value, function (this: Record<string, unknown>, key, inner) {
      if (key !== "" && isSecretField(key, inner)) return REDACTED;
      const pair = redactedPair(key, inner);
      if (pair !== undefined) return pair;
      if (typeof inner === "string") return ofErrors.has(this) ? redactError(inner) : redactField(key, inner);
      if (typeof inner === "bigint") return inner.toString();
      if (typeof inner !== "object" || inner === null) return inner;
      if (!(inner instanceof Map || inner instanceof Set || isError(inner))) {
        // `toJSON` has run already, so only the parent still has the error.
        if (hasErrorMember(inner) && isError(this[key])) return ofError(withoutHttpMembers(inner));
        return ofErrors.has(this) ? ofError(inner) : inner;
      }
      if (copied.has(inner)) return redactError(messageOf(inner));
      copied.add(inner);
      if (inner instanceof Map) return Object.fromEntries(inner);
      return inner instanceof Set ? [...inner] : ofError(errorFields(inner as Error));
    });
  } catch {
    return undefined;
  }
}

/**
 * Hides the value of a list's item that is an entry with a secret's name, as in `[...ctx.metadata]`. Returns `undefined`
 * for any other value. A path, as in `["/auth", "POST"]`, is no name.
 */
export function redactedPair(key: string, value: unknown): readonly [string, string] | undefined {
  try {
    if (!Array.isArray(value) || value.length !== 2 || !/^\d+$/.test(key)) return undefined;
    const name: unknown = value[0];
    const isName = typeof name === "string" && !name.startsWith("/");
    return isName && isSecretField(name, value[1]) ? [name, REDACTED] : undefined;
  } catch {
    // A revoked proxy or a getter has thrown, and a log must take any value.
    return undefined;
  }
}

function hasErrorMember(value: object): boolean {
  return "message" in value || HTTP_MEMBERS.some((name) => name in value);
}

/** `Promise.any` may collect thousands of errors, each with a stack. */
const MOST_INNER_ERRORS = 10;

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

/** Returns the first errors in an `AggregateError`, and the number of the others; `undefined` for other errors. */
export function innerErrors(error: Error): readonly unknown[] | undefined {
  try {
    // The `errors` of other classes, such as those of validators, may hold the data of a request.
    const { errors, name } = error as AggregateError;
    if (!(error instanceof AggregateError || name === "AggregateError")) return undefined;
    const more = errors.length - MOST_INNER_ERRORS;
    return [...errors.slice(0, MOST_INNER_ERRORS), ...more > 0 ? [`${more} more errors`] : []];
  } catch {
    return undefined;
  }
}

/** Returns the same fields, with values that JSON cannot carry converted to text. */
export function flat(line: Readonly<Record<string, unknown>>): Record<string, unknown> {
  return Object.fromEntries(
    Object.entries(line).map(([key, value]) => [
      key,
      value !== undefined && stringify(value) === undefined ? textOf(value) : value,
    ]),
  );
}

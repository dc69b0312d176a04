/**
 * The options of `publish` that write a record as other programs expect it: `headers`, `raw` and `tombstone`.
 *
 * @module
 */

import { contentTypeOf, isMuonsHeader } from "../../broker/rules.ts";
import type { PublishOptions } from "../../base/model/call.ts";
import { valueText } from "../../base/model/errors.ts";
import { isBytes } from "../../base/util/bytes.ts";

/** The options of `publish` that control the format of the record: `headers`, `raw` and `tombstone`. */
export type RecordForm = Pick<PublishOptions, "headers" | "raw" | "tombstone">;

/**
 * Validates the options `headers`, `raw` and `tombstone`, and returns a copy of the options that are set. Returns
 * `undefined` if none of them is set.
 *
 * @throws {TypeError} If an option is invalid, or does not suit the event. The error message never contains the value
 *   of a header.
 */
export function recordFormOf(
  event: unknown,
  options: RecordForm & Pick<PublishOptions, "key">,
  contentType?: string,
): RecordForm | undefined {
  if (options.headers == null && options.raw == null && options.tombstone == null) return undefined;
  const headers = readOption(options, "headers", isStringRecord);
  const isRaw = readOption(options, "raw", isBoolean);
  const isTombstone = readOption(options, "tombstone", isBoolean);
  for (const [name, value] of Object.entries({ raw: isRaw, tombstone: isTombstone })) {
    if (value == null || typeof value === "boolean") continue;
    throw new TypeError(`Option "${name}" must be a boolean: current value is ${valueText(value)}`);
  }
  if (isTombstone && (event != null || options.key == null)) {
    throw new TypeError('A tombstone deletes a key: publish null, with the option "key"');
  }
  if (isRaw && !isTombstone && !isBytes(event)) {
    throw new TypeError("With raw: true, the event must be a Uint8Array");
  }
  if (contentType != null && headers != null && (contentTypeOf(headers) ?? contentType) !== contentType) {
    throw new TypeError('The options "contentType" and "headers" name different content types');
  }
  const recordFormat = {
    ...headers != null && { headers: checkedHeaders(headers) },
    ...isTombstone ? { tombstone: isTombstone } : isRaw && { raw: isRaw },
  };
  return Object.keys(recordFormat).length === 0 ? undefined : recordFormat;
}

/**
 * Returns the value of an option, but ignores an inherited property of the wrong type. Such a property has another
 * meaning: for example, a program may pass a `Request` as options for its `signal`, and a `Request` has `headers`.
 */
function readOption<K extends keyof RecordForm>(
  options: RecordForm,
  name: K,
  hasType: (value: unknown) => boolean,
): RecordForm[K] | undefined {
  const value = options[name];
  return Object.hasOwn(options, name) || hasType(value) ? value : undefined;
}

function isBoolean(value: unknown): boolean {
  return typeof value === "boolean";
}

function isStringRecord(value: unknown): boolean {
  return typeof value === "object" && value !== null && !(Symbol.iterator in value) &&
    Object.values(value).every((text) => text === undefined || typeof text === "string");
}

function checkedHeaders(headers: unknown): Record<string, string> {
  // Reject iterables, because a `Map` or a `Headers` object would silently look empty.
  if (typeof headers !== "object" || Symbol.iterator in headers!) {
    throw new TypeError('Option "headers" must be an object of texts by name');
  }
  const entries = Object.entries(headers!).filter(([, value]) => value !== undefined);
  for (const [name, value] of entries) {
    if (name === "" || name === "__proto__" || isMuonsHeader(name)) {
      throw new TypeError(`An event cannot have the header "${name}": muon reserves that name`);
    }
    if (typeof value !== "string") {
      throw new TypeError(`The header "${name}" must be a text, and is of the type ${typeof value}`);
    }
  }
  return Object.fromEntries(entries);
}

/**
 * Merges the publisher's custom headers into the headers of a message. A custom header replaces a header with the same
 * name, regardless of upper or lower case.
 */
export function withOwnHeaders(
  header: Readonly<Record<string, string>>,
  customHeaders: Readonly<Record<string, string>>,
): Record<string, string> {
  const names = new Set(Object.keys(customHeaders).map((name) => name.toLowerCase()));
  const remainingHeaders = Object.entries(header).filter(([name]) => !names.has(name.toLowerCase()));
  return { ...Object.fromEntries(remainingHeaders), ...customHeaders };
}

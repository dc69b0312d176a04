/**
 * The options of `publish` that write a record as other programs expect it: `headers`, `raw` and `tombstone`.
 *
 * @module
 */

import { contentTypeOf, isMuonsHeader } from "../broker/headers.ts";
import type { PublishOptions } from "../model/call.ts";
import { valueText } from "../model/errors.ts";
import { isBytes } from "../util/bytes.ts";

/** The options. */
export type RecordForm = Pick<PublishOptions, "headers" | "raw" | "tombstone">;

/**
 * Checks the options, and returns a copy of those that are set; `undefined` if none is.
 *
 * @throws {TypeError} If an option is invalid, or does not fit the event. The message has no header's value.
 */
export function recordFormOf(
  event: unknown,
  options: RecordForm & Pick<PublishOptions, "key">,
  contentType?: string,
): RecordForm | undefined {
  if (options.headers == null && options.raw == null && options.tombstone == null) return undefined;
  const headers = optionIn(options, "headers", isTextsByName);
  const raw = optionIn(options, "raw", isBoolean);
  const tombstone = optionIn(options, "tombstone", isBoolean);
  for (const [name, value] of Object.entries({ raw, tombstone })) {
    if (value == null || typeof value === "boolean") continue;
    throw new TypeError(`Option "${name}" must be a boolean: current value is ${valueText(value)}`);
  }
  if (tombstone && (event != null || options.key == null)) {
    throw new TypeError('A tombstone deletes a key: publish null, with the option "key"');
  }
  if (raw && !tombstone && !isBytes(event)) {
    throw new TypeError("With raw: true, the event must be a Uint8Array");
  }
  if (contentType != null && headers != null && (contentTypeOf(headers) ?? contentType) !== contentType) {
    throw new TypeError('The options "contentType" and "headers" name different content types');
  }
  const form = {
    ...headers != null && { headers: checkedHeaders(headers) },
    ...tombstone ? { tombstone } : raw && { raw },
  };
  return Object.keys(form).length === 0 ? undefined : form;
}

/**
 * Returns an option, unless it is inherited and has another type. Such a member means something else, as do the `headers`
 * of a `Request` that a program passes for its signal.
 */
function optionIn<K extends keyof RecordForm>(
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

function isTextsByName(value: unknown): boolean {
  return typeof value === "object" && value !== null && !(Symbol.iterator in value) &&
    Object.values(value).every((text) => text === undefined || typeof text === "string");
}

function checkedHeaders(headers: unknown): Record<string, string> {
  // A Map, or Headers, would seem empty.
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

/** Returns the headers of a message with the publisher's own. These replace headers of the same name in any case. */
export function withOwnHeaders(
  header: Readonly<Record<string, string>>,
  own: Readonly<Record<string, string>>,
): Record<string, string> {
  const names = new Set(Object.keys(own).map((name) => name.toLowerCase()));
  const others = Object.entries(header).filter(([name]) => !names.has(name.toLowerCase()));
  return { ...Object.fromEntries(others), ...own };
}

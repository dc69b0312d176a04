/**
 * Writes and reads the file of `muon check --save`. The same code always gives the same file, so a diff shows only real
 * changes.
 *
 * @module
 */

import { readFile, writeFile } from "node:fs/promises";
import { isObject } from "../../../runtime/base/model/record/record.ts";
import { checkFormat } from "../../../runtime/base/model/stored_format.ts";
import type { Description } from "../../../runtime/server/debug.ts";
import { describeFileError } from "../../../runtime/base/system/file_error.ts";
import { fileText } from "../../../runtime/base/util/text_file.ts";
import { wrongUse } from "../command.ts";
import { pathExists } from "./local_file.ts";

type SavedService = Omit<Description, "node">;

/** The members whose keys are names that the program has chosen, and not JSON Schema keywords. */
const PROPERTIES_WITH_USER_KEYS: readonly string[] = ["properties", "$defs", "signals", "errors", "metadata"];

/**
 * Returns descriptions in the format in which they are saved: sorted, and with placeholders for default values, which
 * may be random or depend on the time.
 */
export function toStableFormat(services: readonly SavedService[]): SavedService[] {
  const nameOf = ({ name }: { readonly name: string }): string => name;
  return sortedByKey(services, ({ name, version }) => `${name} ${version}`).map((service) =>
    withDefaultPlaceholders({
      ...service,
      endpoints: sortedByKey(service.endpoints, nameOf),
      subscriptions: sortedByKey(service.subscriptions, ({ topic, queue }) => `${topic} ${queue}`),
      uses: service.uses?.toSorted(),
      buckets: service.buckets && sortedByKey(service.buckets, nameOf),
      workflows: service.workflows && sortedByKey(service.workflows, nameOf),
    }) as SavedService
  );
}

function sortedByKey<T>(items: readonly T[], keyOf: (item: T) => string): T[] {
  return items.toSorted((a, b) => Number(keyOf(a) > keyOf(b)) - Number(keyOf(a) < keyOf(b)));
}

function withDefaultPlaceholders(value: unknown, hasUserKeys = false): unknown {
  if (Array.isArray(value)) return value.map((item) => withDefaultPlaceholders(item));
  if (!isObject(value)) return value;
  return Object.fromEntries(
    Object.entries(value).map(([key, memberValue]) => {
      if (hasUserKeys) return [key, withDefaultPlaceholders(memberValue)];
      return [
        key,
        key === "default"
          ? placeholderForDefault(memberValue)
          : withDefaultPlaceholders(memberValue, PROPERTIES_WITH_USER_KEYS.includes(key)),
      ];
    }),
  );
}

/**
 * Returns a placeholder with the same type as a default value. The exact value is not needed, because the check asks
 * only whether a query could find a default.
 */
function placeholderForDefault(value: unknown): unknown {
  if (Array.isArray(value)) return value.slice(0, 1).map(placeholderForDefault);
  return value === null ? null : typeof value === "object" ? {} : `(a ${typeof value})`;
}

/** @throws {CommandError} If the file cannot be written, or exists and was not written by `muon check --save`. */
export async function saveServices(file: string, services: readonly SavedService[]): Promise<void> {
  // Overwrite only a file of saved services, so that `muon check --save main.ts` does not destroy the source file.
  if (pathExists(file)) await readServices(file, "name another file after --save, or delete this file");
  const fileJsonText = `${JSON.stringify({ format: 1, services: toStableFormat(services) }, null, 2)}\n`;
  await writeFile(file, fileJsonText).catch((error) => {
    throw wrongUse(
      `Cannot write ${file}: ${describeFileError(error)}`,
      "name a file in a folder that exists and is writable",
    );
  });
}

/** @throws {CommandError} If the file was not written by {@link saveServices}. The error carries the given `advice`. */
export async function readServices(file: string, advice: string): Promise<readonly SavedService[]> {
  const bytes = await readFile(file).catch((error) => {
    throw wrongUse(`Cannot read ${file}: ${describeFileError(error)}`, advice);
  });
  const text = fileText(bytes, (reason) => wrongUse(`Cannot read ${file}: ${reason}`, advice));
  const { format: formatVersion, services } = Object(parseOrUndefined(text));
  if (typeof formatVersion === "number") checkFormat(file, formatVersion);
  if (
    formatVersion === 1 && Array.isArray(services) && services.length > 0 && services.every(isSavedService)
  ) {
    return services;
  }
  throw wrongUse(`${file} is not a file of muon check --save`, advice);
}

function parseOrUndefined(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function isSavedService(value: unknown): value is SavedService {
  const { name, version, endpoints, subscriptions, buckets = [], workflows = [] } = Object(value);
  const isListOfValidItems = (list: unknown, nameKey: string, schemaKeys: readonly string[]): boolean =>
    Array.isArray(list) &&
    list.every((item) =>
      typeof item?.[nameKey] === "string" && schemaKeys.every((key) => typeof item[key] === "object")
    );
  return typeof name === "string" && typeof version === "string" &&
    isListOfValidItems(endpoints, "name", ["input", "output"]) &&
    isListOfValidItems(subscriptions, "topic", ["event"]) && isListOfValidItems(buckets, "name", ["value"]) &&
    isListOfValidItems(workflows, "name", ["input", "signals"]);
}

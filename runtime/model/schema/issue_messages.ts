/**
 * Removes secrets from the messages of a schema. Some libraries quote the value that they refuse, and the message then
 * travels into logs, spans and dead letters, where nothing says which field it was.
 *
 * @module
 */

import { isSecretField, REDACTED } from "../../system/redact.ts";
import type { StandardIssue } from "./schema.ts";

/**
 * Returns the message of an issue without the refused value, if the log would hide that value by the name of a field
 * around it. A text without any name is hidden, too, because it may be a password.
 *
 * @param root The value that was validated, if it is known.
 */
export function messageWithoutSecret(issue: StandardIssue, root: unknown): string {
  const keys = (issue.path ?? []).map((part) => typeof part === "object" ? part.key : part);
  const names = keys.filter((key) => typeof key === "string");
  // valibot has the value in `input`, and ArkType in `data`. There it is as a transform has left it.
  const { input, data } = issue as { readonly input?: unknown; readonly data?: unknown };
  const refused = input ?? data ?? keys.reduce((parent, key) => Object(parent)[key], root);
  const isSecret = names.length === 0
    ? typeof refused === "string"
    : names.some((name) => isSecretField(name, refused));
  return isSecret ? withoutValue(issue.message, refused) : issue.message;
}

function withoutValue(message: string, value: unknown): string {
  if (typeof value === "string") {
    return message.replaceAll(`"${value}"`, REDACTED).replaceAll(JSON.stringify(value), REDACTED);
  }
  if (typeof value !== "number" && typeof value !== "bigint") return message;
  return message.replaceAll(/-?\d+(?:\.\d+)?/g, (number) => number === String(value) ? REDACTED : number);
}

/**
 * Removes secrets from the messages of a schema. Some libraries quote the value that they refuse, and the message then
 * travels into logs, spans and dead letters, where nothing says which field it was.
 *
 * @module
 */

import { isSecretField, REDACTED } from "../../log/redact.ts";

/** An issue of a Standard Schema, with the members in which libraries keep the refused value. */
export interface QuotingIssue {
  /** Description of the problem. */
  readonly message: string;
  /** Path of the wrong field. */
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
  /** The value in valibot, as a transform has left it. */
  readonly input?: unknown;
  /** The same in ArkType. */
  readonly data?: unknown;
}

/**
 * Returns the message of an issue without the refused value, if the log would hide that value by the name of a field
 * around it. A text without any name is hidden, too, because it may be a password.
 *
 * @param root The value that was validated, if it is known.
 */
export function messageWithoutSecret(issue: QuotingIssue, root: unknown): string {
  const keys = (issue.path ?? []).map((part) => typeof part === "object" ? part.key : part);
  const names = keys.filter((key) => typeof key === "string");
  const refused = issue.input ?? issue.data ?? keys.reduce((parent, key) => Object(parent)[key], root);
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

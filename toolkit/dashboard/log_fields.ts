/**
 * Formats the fields of a log line for the page.
 *
 * @module
 */

import { isObject } from "../../runtime/model/record/record.ts";

/** Most characters of one field, and of all fields of a line. */
const LONGEST = { field: 600, all: 3_000 } as const;
/** Objects that are nested more deeply stay JSON. */
const DEEPEST = 5;

type Field = readonly [name: string, value: unknown];

/** Returns a line `name=value` for each field. Stacks come last, so that they do not displace the cause of an error. */
export function fieldsText(fields: readonly Field[]): string {
  const isStack = ([name]: Field): number => Number(name.endsWith(".stack"));
  const lines = fields.flatMap((field) => flattened(field, 0))
    .sort((a, b) => isStack(a) - isStack(b))
    .map(([name, value]) =>
      cut(`${name}=${typeof value === "string" ? value : JSON.stringify(value)}`, LONGEST.field)
    );
  return cut(lines.join("\n"), LONGEST.all);
}

function flattened([name, value]: Field, depth: number): readonly Field[] {
  const inner = isObject(value) && depth < DEEPEST ? Object.entries(value) : [];
  if (inner.length === 0) return [[name, value]];
  return inner.flatMap(([key, part]) => flattened([`${name}.${key}`, part], depth + 1));
}

function cut(text: string, length: number): string {
  return text.length > length ? `${text.slice(0, length)}…` : text;
}

/**
 * Lets the database leave out the events of some brokers. `LIKE` would not do: it cannot match one part between dots, and
 * SQLite ignores case in it.
 *
 * @module
 */

import { isPattern } from "../../../runtime/model/definition.ts";
import type { SkippedBrokers } from "../outbox_store.ts";
import type { Expressions } from "./sql_table.ts";

/** Returns the conditions that a row is for none of some brokers, and adds their parameters to `values`. */
export function withoutBrokers(
  skipped: SkippedBrokers | undefined,
  { isOneOf, indexOf }: Expressions,
  values: unknown[],
): readonly string[] {
  if (skipped === undefined) return [];
  const parameter = (value: string): string => `$${values.push(value)}`;
  const topics = skipped.patterns.filter((topic) => !isPattern(topic));
  const isListed = [
    topics.length > 0 ? isOneOf("topic", topics, parameter) : "1 = 0",
    ...skipped.patterns.filter(isPattern).map((pattern) => matches(pattern, indexOf, parameter)),
  ];
  const isExternal = `((${isListed.join(" OR ")}) AND NOT ${matches("muon.>", indexOf, parameter)})`;
  return [skipped.isInverted ? isExternal : `NOT ${isExternal}`];
}

/** Returns the condition that a pattern covers the topic of a row. */
function matches(pattern: string, indexOf: string, parameter: (value: string) => string): string {
  const conditions = ["1 = 1"];
  let rest = "topic";
  // The pieces are wildcards and the texts between them. A `*` that is not the last part includes its dot.
  const pieces = pattern.split(/(\*\.?|(?<![^.])>$)/).filter((piece) => piece !== "");
  for (const [at, piece] of pieces.entries()) {
    const dot = `${indexOf}(${rest}, '.')`;
    if (piece === ">") break;
    if (piece === "*") conditions.push(`${dot} = 0`);
    else if (piece === "*.") {
      conditions.push(`${dot} > 0`);
      rest = `substr(${rest}, ${dot} + 1)`;
    } else if (at === pieces.length - 1) conditions.push(`${rest} = ${parameter(piece)}`);
    else {
      // The database measures the text, because MySQL counts bytes, and the others count characters.
      const text = parameter(piece);
      conditions.push(`substr(${rest}, 1, length(${text})) = ${text}`);
      rest = `substr(${rest}, length(${text}) + 1)`;
    }
  }
  return `(${conditions.join(" AND ")})`;
}

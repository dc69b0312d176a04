/**
 * Builds SQL conditions that leave out the events of some brokers, by matching their topic patterns. `LIKE` cannot be
 * used: it cannot match exactly one segment between dots, and in SQLite it ignores case.
 *
 * @module
 */

import { isPattern } from "../../../runtime/base/model/definition.ts";
import type { SkippedBrokers } from "../outbox_store.ts";
import type { SqlExpressions } from "./sql_table.ts";

/**
 * Returns the SQL conditions that a row's topic belongs to none of the skipped brokers. Appends their parameters to
 * `values`.
 */
export function skipBrokersConditions(
  skipped: SkippedBrokers | undefined,
  { isOneOf, indexOf }: SqlExpressions,
  values: unknown[],
): readonly string[] {
  if (skipped === undefined) return [];
  const addParameter = (value: string): string => `$${values.push(value)}`;
  const exactTopics = skipped.patterns.filter((topic) => !isPattern(topic));
  const topicConditions = [
    exactTopics.length > 0 ? isOneOf("topic", exactTopics, addParameter) : "1 = 0",
    ...skipped.patterns.filter(isPattern).map((pattern) => topicMatchSql(pattern, indexOf, addParameter)),
  ];
  const isExternal = `((${topicConditions.join(" OR ")}) AND NOT ${
    topicMatchSql("muon.>", indexOf, addParameter)
  })`;
  return [skipped.isInverted ? isExternal : `NOT ${isExternal}`];
}

/** Returns the SQL condition that a row's topic matches a topic pattern. */
function topicMatchSql(pattern: string, indexOf: string, parameter: (value: string) => string): string {
  const conditions = ["1 = 1"];
  let remainingTopicSql = "topic";
  // Split the pattern into wildcards and the literal text between them. A `*` that is not the last segment includes the
  // dot after it.
  const patternPieces = pattern.split(/(\*\.?|(?<![^.])>$)/).filter((piece) => piece !== "");
  for (const [index, piece] of patternPieces.entries()) {
    const dotPositionSql = `${indexOf}(${remainingTopicSql}, '.')`;
    if (piece === ">") break;
    if (piece === "*") conditions.push(`${dotPositionSql} = 0`);
    else if (piece === "*.") {
      conditions.push(`${dotPositionSql} > 0`);
      remainingTopicSql = `substr(${remainingTopicSql}, ${dotPositionSql} + 1)`;
    } else if (index === patternPieces.length - 1) {
      conditions.push(`${remainingTopicSql} = ${parameter(piece)}`);
    } else {
      // Let the database compute the length, because MySQL counts bytes, and the other databases count characters.
      const piecePlaceholder = parameter(piece);
      conditions.push(`substr(${remainingTopicSql}, 1, length(${piecePlaceholder})) = ${piecePlaceholder}`);
      remainingTopicSql = `substr(${remainingTopicSql}, length(${piecePlaceholder}) + 1)`;
    }
  }
  return `(${conditions.join(" AND ")})`;
}

/**
 * Compares topics and patterns. As in NATS, `*` stands for one part between dots, and `>` for all further parts.
 *
 * @module
 */

/** Whether a pattern matches a topic, or all topics of another pattern. */
export function patternCovers(pattern: string, topic: string): boolean {
  const [patternParts, topicParts] = [pattern.split("."), topic.split(".")];
  const hasMatchingLength = patternParts.at(-1) === ">"
    ? topicParts.length >= patternParts.length
    : topicParts.length === patternParts.length;
  return hasMatchingLength &&
    patternParts.every((part, at) =>
      part === ">" || part === topicParts[at] || part === "*" && !isMultiPartWildcard(topicParts[at]!)
    );
}

/** Whether some topic could match both arguments. Each argument is a topic or a pattern. */
export function patternsOverlap(first: string, second: string): boolean {
  const [firstParts, secondParts] = [first.split("."), second.split(".")];
  for (const [at, part] of firstParts.entries()) {
    const secondPart = secondParts[at];
    if (secondPart === undefined) return part === "#";
    if (isMultiPartWildcard(part) || isMultiPartWildcard(secondPart)) return true;
    if (part !== secondPart && part !== "*" && secondPart !== "*") return false;
  }
  return secondParts.length === firstParts.length || secondParts[firstParts.length] === "#";
}

/** Whether a part of a pattern is a wildcard for several parts. RabbitMQ's `#` also matches zero parts. */
function isMultiPartWildcard(part: string): boolean {
  return part === ">" || part === "#";
}

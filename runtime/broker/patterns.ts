/**
 * Compares topics and patterns. As in NATS, `*` stands for one part between dots, and `>` for all further parts.
 *
 * @module
 */

/** Whether a pattern matches a topic, or all topics of another pattern. */
export function patternCovers(pattern: string, topic: string): boolean {
  const [patternParts, parts] = [pattern.split("."), topic.split(".")];
  const hasMatchingLength = patternParts.at(-1) === ">"
    ? parts.length >= patternParts.length
    : parts.length === patternParts.length;
  return hasMatchingLength &&
    patternParts.every((part, at) =>
      part === ">" || part === parts[at] || part === "*" && !isMultiPartWildcard(parts[at]!)
    );
}

/** Whether some topic could match both arguments. Each argument is a topic or a pattern. */
export function patternsOverlap(first: string, second: string): boolean {
  const [left, right] = [first.split("."), second.split(".")];
  for (const [at, part] of left.entries()) {
    const other = right[at];
    if (other === undefined) return part === "#";
    if (isMultiPartWildcard(part) || isMultiPartWildcard(other)) return true;
    if (part !== other && part !== "*" && other !== "*") return false;
  }
  return right.length === left.length || right[left.length] === "#";
}

/** Whether a part of a pattern is a wildcard for several parts. RabbitMQ's `#` also matches zero parts. */
function isMultiPartWildcard(part: string): boolean {
  return part === ">" || part === "#";
}

/**
 * Compares topics and patterns. As in NATS, `*` stands for one part between dots, and `>` for all further parts.
 *
 * @module
 */

/** Whether a pattern matches a topic, or all topics of another pattern. */
export function covers(pattern: string, topic: string): boolean {
  const [wanted, parts] = [pattern.split("."), topic.split(".")];
  const fits = wanted.at(-1) === ">" ? parts.length >= wanted.length : parts.length === wanted.length;
  return fits &&
    wanted.every((part, at) => part === ">" || part === parts[at] || part === "*" && !isRest(parts[at]!));
}

/** Whether any topic may match both topics or patterns. */
export function overlap(first: string, second: string): boolean {
  const [left, right] = [first.split("."), second.split(".")];
  for (const [at, part] of left.entries()) {
    const other = right[at];
    if (other === undefined) return part === "#";
    if (isRest(part) || isRest(other)) return true;
    if (part !== other && part !== "*" && other !== "*") return false;
  }
  return right.length === left.length || right[left.length] === "#";
}

/** Whether a part of a pattern stands for several parts. RabbitMQ's `#` also stands for none. */
function isRest(part: string): boolean {
  return part === ">" || part === "#";
}

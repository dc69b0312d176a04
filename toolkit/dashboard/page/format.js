/**
 * Formats numbers, times and names for display.
 *
 * @module
 */

/**
 * Formats a number with only its meaningful digits, such as `0.4`, `25` or `13.0k`.
 *
 * @param {number | null | undefined} n
 */
export function formatNumber(n) {
  if (n === null || n === undefined) return "–";
  if (n >= 1e6) return `${(n / 1e6).toFixed(1)}M`;
  if (n >= 1e4) return `${(n / 1e3).toFixed(n >= 1e5 ? 0 : 1)}k`;
  return n >= 10 || Number.isInteger(n) ? String(Math.round(n)) : n.toFixed(1);
}

/**
 * Formats an amount of memory.
 *
 * @param {number | undefined} n In bytes.
 */
export function formatBytes(n) {
  if (n === undefined) return "–";
  return n >= 1e9 ? `${(n / 1e9).toFixed(2)} GB` : `${Math.round(n / 1e6)} MB`;
}

/**
 * Formats a duration that is given in ms.
 *
 * @param {number | null | undefined} ms
 */
export function formatDuration(ms) {
  if (ms === null || ms === undefined) return "–";
  if (ms >= 60_000) return `${(ms / 60_000).toFixed(1)} min`;
  return ms >= 1_000 ? `${(ms / 1_000).toFixed(2)} s` : `${formatNumber(ms)} ms`;
}

/**
 * Formats the age of something, which is given in seconds, in its largest whole unit.
 *
 * @param {number} seconds
 */
export function formatAge(seconds) {
  if (seconds < 60) return `${Math.max(0, Math.round(seconds))} s`;
  if (seconds < 3_600) return `${Math.floor(seconds / 60)} min`;
  return seconds < 86_400 ? `${Math.floor(seconds / 3_600)} h` : `${Math.floor(seconds / 86_400)} d`;
}

/**
 * Formats a time as the time of day.
 *
 * @param {number | string} time In ms since the epoch, or as ISO text.
 */
export function formatTime(time) {
  return new Date(time).toLocaleTimeString("en-GB");
}

/**
 * Formats the length of time that the shown statistics cover. It may be under two minutes, because the dashboard counts
 * only while it runs.
 *
 * @param {readonly unknown[]} history A point for each second, up to two minutes.
 */
export function formatCoveredTime(history) {
  return history.length < 120 ? `${history.length} s` : "2 minutes";
}

/**
 * Formats a time as the date and the time of day.
 *
 * @param {number} time In ms since the epoch.
 */
export function formatDateTime(time) {
  return new Date(time).toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "medium" });
}

/**
 * Formats a duration that is given in ms and may be hours or days long.
 *
 * @param {number} ms
 */
export function formatLongDuration(ms) {
  if (ms < 3_600_000) return formatDuration(Math.max(0, ms));
  return ms < 86_400_000 ? `${formatNumber(ms / 3_600_000)} h` : `${formatNumber(ms / 86_400_000)} d`;
}

/**
 * Formats a fraction as a percentage.
 *
 * @param {number} share From 0 to 1.
 */
export function formatPercent(share) {
  const percent = share * 100;
  return `${percent === 0 || percent >= 10 ? Math.round(percent) : percent.toFixed(1)}%`;
}

/**
 * Formats a count with its noun: `1 node`, `2 nodes`.
 *
 * @param {number} n
 * @param {string} noun
 */
export function formatCount(n, noun) {
  return `${n} ${noun}${n === 1 ? "" : "s"}`;
}

/**
 * Returns the prefix that all the names share, such as `shop.`, so that pages need to show it only once.
 *
 * @param {readonly string[]} names
 */
export function commonPrefix(names) {
  const [firstName = ""] = names;
  let prefixEnd = firstName.lastIndexOf(".") + 1;
  while (prefixEnd > 0 && !names.every((name) => name.startsWith(firstName.slice(0, prefixEnd)))) {
    prefixEnd = firstName.lastIndexOf(".", prefixEnd - 2) + 1;
  }
  return names.length > 1 ? firstName.slice(0, prefixEnd) : "";
}

/**
 * Shortens a long name to its last segment, which is the part that distinguishes it from other names.
 *
 * @param {string} name
 */
export function abbreviateName(name) {
  return name.length > 18 && name.includes(".") ? `…${name.slice(name.lastIndexOf(".") + 1)}` : name;
}

/**
 * Returns the id of a trace that a text contains, also as part of a `traceparent`.
 *
 * @param {string} text
 */
export function traceIdIn(text) {
  return /\b[\da-f]{32}\b/i.exec(text)?.[0].toLowerCase();
}

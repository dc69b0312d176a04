/**
 * Numbers, times and names for people.
 *
 * @module
 */

/**
 * A number with as many digits as say something: `0.4`, `25`, `1.3k`.
 *
 * @param {number | null | undefined} n
 */
export function number(n) {
  if (n === null || n === undefined) return "–";
  if (n >= 1e6) return `${(n / 1e6).toFixed(1)}M`;
  if (n >= 1e4) return `${(n / 1e3).toFixed(n >= 1e5 ? 0 : 1)}k`;
  return n >= 10 || Number.isInteger(n) ? String(Math.round(n)) : n.toFixed(1);
}

/**
 * An amount of memory.
 *
 * @param {number | undefined} n In bytes.
 */
export function bytes(n) {
  if (n === undefined) return "–";
  return n >= 1e9 ? `${(n / 1e9).toFixed(2)} GB` : `${Math.round(n / 1e6)} MB`;
}

/**
 * A duration given in ms.
 *
 * @param {number | null | undefined} ms
 */
export function duration(ms) {
  if (ms === null || ms === undefined) return "–";
  if (ms >= 60_000) return `${(ms / 60_000).toFixed(1)} min`;
  return ms >= 1_000 ? `${(ms / 1_000).toFixed(2)} s` : `${number(ms)} ms`;
}

/**
 * How long ago something began, given in s.
 *
 * @param {number} seconds
 */
export function age(seconds) {
  if (seconds < 60) return `${Math.max(0, Math.round(seconds))} s`;
  if (seconds < 3_600) return `${Math.floor(seconds / 60)} min`;
  return seconds < 86_400 ? `${Math.floor(seconds / 3_600)} h` : `${Math.floor(seconds / 86_400)} d`;
}

/**
 * The time of day.
 *
 * @param {number | string} time In ms since the epoch, or as ISO text.
 */
export function clock(time) {
  return new Date(time).toLocaleTimeString("en-GB");
}

/**
 * The time that the numbers cover. The dashboard counts only while it runs.
 *
 * @param {readonly unknown[]} history A point for each second, up to two minutes.
 */
export function covered(history) {
  return history.length < 120 ? `${history.length} s` : "2 minutes";
}

/**
 * The day and the time of day.
 *
 * @param {number} time In ms since the epoch.
 */
export function date(time) {
  return new Date(time).toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "medium" });
}

/**
 * A duration that may be days, given in ms.
 *
 * @param {number} ms
 */
export function period(ms) {
  if (ms < 3_600_000) return duration(Math.max(0, ms));
  return ms < 86_400_000 ? `${number(ms / 3_600_000)} h` : `${number(ms / 86_400_000)} d`;
}

/**
 * A share as a percentage.
 *
 * @param {number} share From 0 to 1.
 */
export function percent(share) {
  const value = share * 100;
  return `${value === 0 || value >= 10 ? Math.round(value) : value.toFixed(1)}%`;
}

/**
 * A count with its noun: `1 node`, `2 nodes`.
 *
 * @param {number} n
 * @param {string} noun
 */
export function count(n, noun) {
  return `${n} ${noun}${n === 1 ? "" : "s"}`;
}

/**
 * What all names begin with, such as `shop.`: pages need to say it only once.
 *
 * @param {readonly string[]} names
 */
export function commonPrefix(names) {
  const [first = ""] = names;
  let end = first.lastIndexOf(".") + 1;
  while (end > 0 && !names.every((name) => name.startsWith(first.slice(0, end)))) {
    end = first.lastIndexOf(".", end - 2) + 1;
  }
  return names.length > 1 ? first.slice(0, end) : "";
}

/**
 * A name for a small place: the last part of one that is long, as that tells it from others.
 *
 * @param {string} name
 */
export function shortName(name) {
  return name.length > 18 && name.includes(".") ? `…${name.slice(name.lastIndexOf(".") + 1)}` : name;
}

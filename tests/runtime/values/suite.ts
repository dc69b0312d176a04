/**
 * Sends values through each encoding, and compares what arrives with the manual. The short and the long test share it.
 *
 * @module
 */

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Encoding, ENCODINGS } from "./encodings.ts";
import { expected, REFUSED, UNSPECIFIED } from "./expected.ts";
import { oddValue } from "./odd_values.ts";

/** Adds a test for each encoding, with the values of the seeds below `count`. */
export function testEncodings(count: number): void {
  let values: readonly unknown[] | undefined;
  for (const [name, encoding] of Object.entries(ENCODINGS)) {
    test(`${name}: values arrive as the manual says`, { timeout: 600_000 }, () => {
      assertArrival(encoding, values ??= Array.from({ length: count }, (_, seed) => oddValue(seed)));
    });
  }
}

function assertArrival(encoding: Encoding<unknown>, values: readonly unknown[]): void {
  const faults: string[] = [];
  let inForm = 0;
  for (const [seed, odd] of values.entries()) {
    const value = encoding.needsObject ? { odd } : odd;
    const wanted = expected(value, encoding.columns);
    if (wanted === UNSPECIFIED) continue;
    let fault: string | undefined;
    try {
      const message = encoding.write(value);
      const arrived = encoding.read(message);
      if (encoding.hasForm?.(message) ?? true) inForm++;
      fault = wanted === REFUSED ? " is not refused" : difference(arrived, wanted);
    } catch (error) {
      if (wanted !== REFUSED) fault = ` is refused: ${error}`;
    }
    if (fault !== undefined) faults.push(`seed ${seed}: value${fault}`);
  }
  assert.ok(faults.length === 0, `${faults.length} values differ:\n${faults.slice(0, 12).join("\n")}`);
  assert.ok(inForm > values.length / 20, `only ${inForm} values have arrived in this form`);
}

/** Says where two values first differ. Unlike for `deepEqual`, the order of keys counts. */
function difference(actual: unknown, wanted: unknown): string | undefined {
  if (Object.is(actual, wanted)) return undefined;
  if (
    typeof actual !== "object" || typeof wanted !== "object" || actual === null || wanted === null ||
    Object.getPrototypeOf(actual) !== Object.getPrototypeOf(wanted)
  ) return ` is ${shown(actual)}, not ${shown(wanted)}`;
  const [parts, wantedParts] = [partsOf(actual), partsOf(wanted)];
  if (parts.length !== wantedParts.length) return ` has ${parts.length} parts, not ${wantedParts.length}`;
  for (let i = 0; i < parts.length; i++) {
    const inner = difference(parts[i], wantedParts[i]);
    if (inner !== undefined) return `[${i}]${inner}`;
  }
  return undefined;
}

function partsOf(value: object): readonly unknown[] {
  if (value instanceof Date) return [value.getTime()];
  if (Symbol.iterator in value) return [...value as Iterable<unknown>];
  return [...Object.keys(value), ...Object.values(value)];
}

function shown(value: unknown): string {
  if (typeof value === "object") return Object.prototype.toString.call(value);
  if (typeof value !== "string") return `the ${typeof value} ${Object.is(value, -0) ? "-0" : String(value)}`;
  const ends = value.length > 16 ? `${value.slice(0, 8)}...${value.slice(-8)}` : value;
  const escaped = ends.replace(/[^ -~]/g, (unit) => `\\u{${unit.charCodeAt(0).toString(16)}}`);
  return `"${escaped}" (length ${value.length})`;
}

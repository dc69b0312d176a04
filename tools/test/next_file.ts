/**
 * Separates the test files that share a process.
 *
 * @module
 */

import { writeSync } from "node:fs";
import process from "node:process";

/** A test file that shares a process. */
export interface SharingFile {
  /** The name of its suite or script, by which the report knows it. */
  readonly name: string;
  readonly url: string;
  /** Its own environment variables. */
  readonly env: Readonly<Record<string, string>>;
}

/** What one file has printed to a stream, and when the file began. */
export interface Section {
  readonly text: string;
  /** The age of the process, in seconds. */
  readonly seconds: number;
  /** The CPU time of the process until then, in seconds. */
  readonly cpu: number;
}

const BORDER = "\n#### The next test file begins at ";
/** Deno's runner prints both streams of a test to its standard output. */
const STREAMS = "Deno" in globalThis ? [1] : [1, 2];
const original = { ...process.env };

/**
 * Gives the next file the variables that the process began with and its own, and empty plugins `memory`. Marks its
 * beginning in the output.
 */
export function begin(own: Readonly<Record<string, string>>): void {
  for (const name of Object.keys(process.env)) if (!(name in original)) delete process.env[name];
  Object.assign(process.env, original, own);
  // These plugins keep their data with the machine's clock: see runtime/base/util/shared.ts.
  Reflect.get(globalThis, Symbol.for("muon.shared.v2"))?.delete(
    Reflect.get(globalThis, Symbol.for("muon.clock.v1")),
  );
  const { user, system } = process.cpuUsage();
  for (const stream of STREAMS) writeSync(stream, `${BORDER}${process.uptime()} ${(user + system) / 1e6}\n`);
}

/** Splits a stream at the marks of {@link begin}. */
export function sectionsOf(output: string): Section[] {
  return output.split(BORDER).slice(1).map((part) => {
    const end = part.indexOf("\n");
    const [seconds = 0, cpu = 0] = part.slice(0, end).split(" ").map(Number);
    return { text: part.slice(end + 1), seconds, cpu };
  });
}

/**
 * Reads the JUnit reports of Deno, Bun and Node.
 *
 * Only tests without subtests are counted. In the reports of Bun and Node, a `describe` or a test with subtests is a
 * suite. In Deno's, it is a test case, and the names of its subtests begin with its name.
 *
 * A test that does not apply (`testing/conformance/not_applicable.ts`) is a skipped one with a certain reason. Node's
 * report has that reason as a message, and Deno's as the name of a subtest. Bun's lacks it, so the test prints it.
 *
 * @module
 */

import { NOT_APPLICABLE } from "../../testing/conformance/not_applicable.ts";
import type { Runtime } from "../runtimes.ts";

/** The results of a test file. */
export interface Report {
  /** Number of passed tests. */
  readonly passed: number;
  /** Names of the failed tests. */
  readonly failed: readonly string[];
  /** Names of the skipped tests, and of those marked as todo. */
  readonly skipped: readonly string[];
  /** The tests that do not apply, each as its name and its reason. They are neither passed nor skipped. */
  readonly notApplicable: readonly string[];
}

interface Case {
  readonly name: string;
  readonly outcome: "passed" | "failed" | "skipped";
  /** Why it was skipped, if the report says so. */
  readonly message: string;
}

// An attribute's value may contain `>`, but a body may not: runtimes escape it there.
const CASE = /<testcase((?:\s+[\w-]+="[^"]*")*)\s*(?:\/>|>([^]*?)<\/testcase>)/g;

/**
 * Reads a report.
 *
 * @param xml What a runtime wrote.
 * @param printed What the tests printed to the standard output.
 *
 * @example
 * ```ts
 * readReport(`<testsuites><testcase name="adds"/></testsuites>`).passed; // 1
 * ```
 */
export function readReport(xml: string, printed = ""): Report {
  const cases = [...xml.matchAll(CASE)].map(([, attributes = "", body = ""]): Case => ({
    name: unescape(/\sname="([^"]*)"/.exec(attributes)?.[1] ?? "(a test without a name)"),
    outcome: hasFailed(body) ? "failed" : /<skipped\b/.test(body) ? "skipped" : "passed",
    message: unescape(/<skipped\b[^>]*?\smessage="([^"]*)"/.exec(body)?.[1] ?? ""),
  }));
  const leaves = cases.filter((one) => {
    const parts = cases.filter(({ name }) => name.startsWith(`${one.name} > `));
    if (parts.length === 0) return true;
    // A suite that fails although its subtests pass, for example in a hook, is a failure of its own.
    return one.outcome === "failed" && !parts.some(({ outcome }) => outcome === "failed");
  });
  const named = (wanted: Case["outcome"]) =>
    leaves.filter(({ outcome }) => outcome === wanted).map(({ name }) => name);
  const lines = printed.split("\n").filter((line) => line.includes(NOT_APPLICABLE));
  const skipped: string[] = [];
  const notApplicable: string[] = [];
  for (const one of leaves.filter(({ outcome }) => outcome === "skipped")) {
    const explained = explain(one, lines);
    if (explained === undefined) skipped.push(one.name);
    else notApplicable.push(explained);
  }
  return { passed: named("passed").length, failed: named("failed"), skipped, notApplicable };
}

/**
 * Returns the tests of one file, from the report of a process that several files have shared.
 *
 * @param name The name of the file's script on Bun, and of its suite on Deno and Node.
 */
export function partOf(xml: string, runtime: Runtime, name: string): string {
  // Node indents what a suite contains, and reports a suite without tests as a test.
  if (runtime === "node") {
    return xml.split(`\n\t<testsuite name="${name}"`)[1]?.split("\n\t</testsuite>")[0] ?? "";
  }
  const cases = [...xml.matchAll(CASE)].map(([whole]) => whole);
  if (runtime === "bun") {
    return cases.filter((one) => /\sfile="([^"]*)"/.exec(one)?.[1]?.endsWith(name)).join("");
  }
  const [inner, outer] = [`<testcase name="${name} &gt; `, `<testcase name="${name}`];
  const tests = cases.filter((one) => one.startsWith(inner));
  // On Deno, the suite and the two tests around it (together.ts) count only as the file's sole failure.
  const around = tests.some(hasFailed) ? [] : cases.filter((one) => one.startsWith(outer) && hasFailed(one));
  return [
    ...tests.map((one) => one.replace(inner, '<testcase name="')),
    ...around.map((one) => one.replace(outer, '<testcase name="it failed outside of its tests')),
  ].join("");
}

/** Returns the errors of the failed tests, as Deno and Node report them. */
export function errorsIn(xml: string): string {
  return xml.matchAll(/<failure(?:\s+[\w-]+="[^"]*")*>([^]*?)<\/failure>/g)
    .reduce((all, [, error = ""]) => `${all}\n${unescape(error).trim()}\n`, "");
}

function hasFailed(testCase: string): boolean {
  return /<(failure|error)\b/.test(testCase);
}

/**
 * Returns the name and the reason of a skipped test, if it does not apply. A printed line excuses one test only, so it is
 * taken out of `lines`.
 */
function explain({ name, message }: Case, lines: string[]): string | undefined {
  if (message.startsWith(NOT_APPLICABLE)) return `${name}: ${message.slice(NOT_APPLICABLE.length)}`;
  if (name.includes(` > ${NOT_APPLICABLE}`)) return name.replace(` > ${NOT_APPLICABLE}`, ": ");
  const ending = ` (test: ${name})`;
  const at = lines.findIndex((line) => line.endsWith(ending));
  if (at < 0) return undefined;
  const line = lines.splice(at, 1)[0]!;
  return `${name}: ${line.slice(line.indexOf(NOT_APPLICABLE) + NOT_APPLICABLE.length, -ending.length)}`;
}

function unescape(text: string): string {
  // Node escapes a quote twice.
  return text.replaceAll("&amp;quot;", '"').replaceAll("&lt;", "<").replaceAll("&gt;", ">").replaceAll(
    "&quot;",
    '"',
  )
    .replaceAll("&apos;", "'").replaceAll("&amp;", "&");
}

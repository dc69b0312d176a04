/** The snippets of the README and of the manual run. examples_test.ts runs those of the README as processes. */
// test: slow, on deno
// test: heavy
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { describe, test } from "node:test";
import { pathToFileURL } from "node:url";
import type { Logger } from "../../mod.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { manualIn, testSnippets } from "../support/suites/manual.ts";

const scratch = join(ROOT, "tests", `.scratch-docs-${process.pid}`);
const manual = await manualIn(ROOT);
/** The code of uses that the manual describes only in words. */
const FURTHER_SNIPPETS = "tests/fixtures/snippets/calls.md";
manual.set(FURTHER_SNIPPETS, await readFile(join(ROOT, FURTHER_SNIPPETS), "utf8"));

describe("the pages", () => {
  testSnippets(manual, scratch);

  test("docs/guides/logs_and_tracing.md: the adapter gives pino the fields first, those of with() too", async () => {
    const lines: unknown[] = [];
    const at = (level: string, own: object) => (fields: object, message: string) =>
      void lines.push([level, { ...own, ...fields }, message]);
    const pino = (own: object): object => ({
      ...Object.fromEntries(["debug", "info", "warn", "error"].map((level) => [level, at(level, own)])),
      child: (fields: object) => pino({ ...own, ...fields }),
      isLevelEnabled: (level: string) => level !== "debug",
    });
    const path = join(scratch, "docs_guides_logs_and_tracing_md", "pino_logger.ts");
    const { pinoLogger } = await import(pathToFileURL(path).href);
    const log: Logger = pinoLogger(pino({}));
    log.info("started");
    log.with({ service: "ledger" }).error("call failed", { token: "abc", n: 1 });
    assert.deepEqual(lines, [
      ["info", {}, "started"],
      ["error", { service: "ledger", token: "[redacted]", n: 1 }, "call failed"],
    ]);
    assert.deepEqual([log.enabled?.("debug"), log.enabled?.("warn")], [false, true]);
  });
});

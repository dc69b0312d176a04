/** A user's first day on the system that runs the tests. The workflow runs this file on Windows and macOS, too. */
// test: once
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { without } from "../../tools/programs.ts";
import { binaryOf, RUNTIMES } from "../../tools/runtimes.ts";
import { repository } from "../support/package.ts";
import { assertFirstDay } from "./first_day.ts";

for (const runtime of RUNTIMES) {
  test(`the packed package works on ${runtime}`, () =>
    assertFirstDay(runtime, { binary: binaryOf(runtime) }));
}

test("the package works when it is installed from git", { skip: without("git") }, async () => {
  await assertFirstDay("node", {
    binary: binaryOf("node"),
    from: `git+${pathToFileURL(await repository())}`,
  });
});

/** The manual follows the table of the edition, and teaches no option that the edition fills in. */
// test: once
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { EDITION_ROWS } from "../../runtime/model/edition.ts";
import { projectSourcesOf } from "../../toolkit/cli/project_sources.ts";
import { pathsIn } from "../../tools/files.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { sectionOf } from "../../tools/site/pages.ts";
import { snippetsOf } from "../support/snippets.ts";

const read = (path: string): Promise<string> => readFile(join(ROOT, path), "utf8");

test("the page on the edition has a line for each row", async () => {
  const page = await read("docs/reference/older_programs.md");
  // A table has two lines before its rows.
  const linesIn = (heading: string) => sectionOf(page, heading)!.match(/^\|/gm)!.length - 2;
  const questions = Object.values(EDITION_ROWS).filter(({ asks }) => asks).length;
  const refusals = Object.values(EDITION_ROWS).filter((row) => "refusesCall" in row).length;
  assert.equal(linesIn("What it fills in"), Object.keys(EDITION_ROWS).length - questions - refusals);
  assert.equal(linesIn("What it refuses at the call"), refusals);
  // `once` and `cached` share a line.
  assert.equal(linesIn("What it asks"), questions - 1);
});

test("the guides give each service the edition, and leave its defaults out", async () => {
  const guides = (await pathsIn(join(ROOT, "docs/guides"))).map((name) => `docs/guides/${name}`);
  const filledIn = /onFault: "block"|lane: "service"|, durable: true|auth_expired_streams|public: "routes"/;
  for (
    const page of ["README.md", "docs/start.md", "docs/tutorial.md", "docs/reference/events.md", ...guides]
  ) {
    for (const { code, line } of snippetsOf(await read(page))) {
      assert.doesNotMatch(code, filledIn, `${page}:${line}`);
      assert.doesNotMatch(code, /@Service\((?![^)]*edition: )/, `${page}:${line}`);
    }
  }
});

test("a new project has the edition", () => {
  assert.match(projectSourcesOf("hello")["main.ts"]!, /@Service\("hello", \{ edition: 2027,/);
});

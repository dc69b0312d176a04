/**
 * Holds the same conversations with the sites of a release and of the current code, and reports all that differs.
 *
 * The variable `SITE_CASES` selects among all cases by a regular expression for their names, such as `^app2027 ` or
 * `seed 17$`. With `SITE_SHOW=1`, the outcomes of the current code are printed whole.
 *
 * @module
 */

import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { ROOT } from "../../../tools/runtimes.ts";
import { release } from "../../support/releases.ts";
import { casesOf, type Extent } from "./cases.ts";
import { type Form, type Outcome, PROGRAM, Program } from "./program.ts";
import { textOf } from "./requests.ts";

const RELEASE = "00c1d0e5";

/** Returns the lines that only one outcome has, or both outcomes whole if only their order differs. */
function differences(released: Outcome, current: Outcome): string[] {
  const missing = [released, current].flatMap(({ missing }, at) => missing ? `${"-+"[at]} ${missing}` : []);
  if (released.lines.join("\n") === current.lines.join("\n")) return missing;
  const marked = (old: readonly string[], now: readonly string[]) => [
    ...old.map((line) => `- ${line}`),
    ...now.map((line) => `+ ${line}`),
  ];
  const only = marked(without(released.lines, current.lines), without(current.lines, released.lines));
  return [...missing, ...only.length > 0 ? only : marked(released.lines, current.lines)];
}

function without(lines: readonly string[], others: readonly string[]): string[] {
  const left = [...others];
  return lines.filter((line) => !left.includes(line) || !left.splice(left.indexOf(line), 1));
}

/** Defines the test of a form. */
export function compareWithRelease(form: Form, extent: Extent): void {
  const { folder, skip } = release(RELEASE);
  test(`in the form ${form}, sites respond as those of ${RELEASE}, and see the same`, { skip }, async () => {
    cpSync(join(ROOT, PROGRAM), join(folder, PROGRAM), { recursive: true });
    await using released = new Program(folder, { form, cwd: folder });
    await using current = new Program(ROOT, { form, cwd: folder });
    await Promise.all([released.ready(), current.ready()]);
    const { SITE_CASES, SITE_SHOW } = process.env;
    const all = SITE_CASES
      ? casesOf(form, "all").filter(({ name }) => name.match(SITE_CASES))
      : casesOf(form, extent);
    const differing: string[] = [];
    for (const { name, site, conversation } of all) {
      const prefix = site === "customized" ? "/api" : "";
      const [old, now] = await Promise.all(
        [released, current].map((program) =>
          program.converse(site, (client) => conversation(client, (sent) => textOf(sent, prefix)))
        ),
      );
      const found = differences(old!, now!);
      if (found.length > 0) differing.push(name);
      const shown = SITE_SHOW ? now!.lines : [];
      const report = [`${name}:`, ...now!.steps.map((step) => `> ${step}`), ...shown, ...found];
      if (found.length + shown.length > 0) console.log(report.join("\n  "));
    }
    assert.ok(all.length > 0, "SITE_CASES matches no name");
    assert.equal(
      differing.length,
      0,
      `${differing.length} of ${all.length} conversations differ; - is ${RELEASE}`,
    );
  });
}

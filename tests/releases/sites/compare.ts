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
import { LAST_RELEASE } from "../../../tools/releases.ts";
import { ROOT } from "../../../tools/runtimes.ts";
import { release } from "../../support/releases.ts";
import { type Case, casesOf, type Extent } from "./cases.ts";
import type { Script } from "./client.ts";
import { withoutCorrections } from "./corrections.ts";
import { type Form, PROGRAM, Program } from "./program.ts";
import { textOf } from "./requests.ts";

const { SITE_CASES, SITE_SHOW } = process.env;

/** Returns the lines that only one side has, or both sides whole if only their order differs. */
function differences(released: readonly string[], current: readonly string[]): string[] {
  if (released.join("\n") === current.join("\n")) return [];
  const only = marked(without(released, current), without(current, released));
  return only.length > 0 ? only : marked(released, current);
}

function marked(released: readonly string[], current: readonly string[]): string[] {
  return [...released.map((line) => `- ${line}`), ...current.map((line) => `+ ${line}`)];
}

/** Removes one equal line for each of the others. */
function without(lines: readonly string[], others: readonly string[]): string[] {
  const left = [...lines];
  for (const line of others) if (left.includes(line)) left.splice(left.indexOf(line), 1);
  return left;
}

/** Holds a conversation with both programs, and prints what differs. Returns whether all was the same. */
async function isSame(
  programs: readonly [Program, Program],
  { name, site, conversation }: Case,
): Promise<boolean> {
  const prefix = site === "customized" ? "/api" : "";
  const script: Script = (client) => conversation(client, (sent) => textOf(sent, prefix));
  const [released, current] = await Promise.all([
    programs[0].converse(site, script),
    programs[1].converse(site, script),
  ]);
  // A wait in vain is a failure even if both sides share it.
  const found = [
    ...marked(released.failures, current.failures),
    ...withoutCorrections(differences(released.lines, current.lines), current.steps),
  ];
  const shown = [...SITE_SHOW ? current.lines : [], ...found];
  if (shown.length > 0) {
    console.log([`${name}:`, ...current.steps.map((step) => `> ${step}`), ...shown].join("\n  "));
  }
  return found.length === 0;
}

/** Defines the test of a form. */
export function compareWithRelease(form: Form, extent: Extent): void {
  const { folder, skip } = release(LAST_RELEASE);
  test(
    `in the form ${form}, sites respond as those of ${LAST_RELEASE}, and see the same`,
    { skip },
    async () => {
      const cases = SITE_CASES
        ? casesOf(form, "all").filter(({ name }) => name.match(SITE_CASES))
        : casesOf(form, extent);
      assert.ok(cases.length > 0, "SITE_CASES matches no name");
      cpSync(join(ROOT, PROGRAM), join(folder, PROGRAM), { recursive: true });
      await using released = new Program(folder, { form, cwd: folder });
      await using current = new Program(ROOT, { form, cwd: folder });
      await Promise.all([released.ready(), current.ready()]);
      const differing: string[] = [];
      for (const one of cases) if (!await isSame([released, current], one)) differing.push(one.name);
      const ofLogs = withoutCorrections(differences(released.loggedErrors, current.loggedErrors), []);
      const summary =
        `${differing.length} of ${cases.length} conversations differ (- ${LAST_RELEASE}, + current): ${
          differing.join(", ")
        }`;
      assert.ok(differing.length + ofLogs.length === 0, [summary, ...ofLogs].join("\n"));
    },
  );
}

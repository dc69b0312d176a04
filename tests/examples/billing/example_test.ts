/** `examples/billing` with the built package: its types, its own tests on the virtual clock, and its page. */
// test: installs
// test: once
// test: posix
// test: very heavy
import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { without } from "../../../tools/programs.ts";
import { tsc } from "../../../tools/check/steps.ts";
import { psql } from "../../../tools/servers/postgres.ts";
import { launchChromium } from "../../support/chromium.ts";
import { type BillingProject, billingProject, TSX } from "./project.ts";

const LONG = { timeout: 300_000 };

describe("examples/billing", { skip: without("postgres") }, () => {
  let project: BillingProject;
  before(async () => void (project = await billingProject({ day: 300 })), LONG);
  after(() => project?.[Symbol.asyncDispose](), LONG);

  test("its types hold", LONG, async () => {
    assert.equal(await project.run(tsc("-p", project.folder, "--pretty", "false")), "");
  });

  test("its tests pass", LONG, async () => {
    const output = await project.run([...TSX, "billing.test.ts"]);
    assert.match(output, /a year has a trial/);
  });

  test("migrate applies the older migration of a merged branch", LONG, async () => {
    const path = join(project.folder, "migrations/meta/_journal.json");
    const journal = JSON.parse(await readFile(path, "utf8"));
    journal.entries.push({ ...journal.entries[0], tag: "older", when: 1 });
    await writeFile(path, JSON.stringify(journal));
    await writeFile(join(project.folder, "migrations/older.sql"), "CREATE TABLE older ()");
    await project.run([...TSX, "migrate.ts"]);
    assert.equal(await psql(project.database, "SELECT count(*) FROM older"), "0");
  });

  test("on its page, a customer signs up, pays, cancels, and logs in again", {
    ...LONG,
    skip: without("chromium"),
  }, async () => {
    await project.startNode();
    await using browser = await launchChromium();
    const page = await browser.newPage();
    await page.goto(await project.startSite());
    async function press(button: string, expected: string): Promise<void> {
      await page.locator(`xpath///button[starts-with(., "${button}")]`).click();
      await page.waitForFunction(`document.body.innerText.includes("${expected}")`);
    }

    await page.locator("#mail").fill("ada@example.com");
    await page.locator("#password").fill("12345678");
    await press("Sign up", "You have no subscription");
    await press("Start the trial", "You have paid until");
    await press("Cancel", "is canceled");
    await press("Log out", "Please log in");
    await page.locator("#password").fill("87654321");
    await press("Log in", "Wrong address or password");
    await page.locator("#password").fill("12345678");
    await press("Log in", "is canceled");
  });
});

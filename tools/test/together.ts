/**
 * The only test file of a process that several files share on Deno or Node. It runs each file as a suite, and loads it
 * only when the file before it has ended. `MUON_TEST_FILES` names the list of the files.
 *
 * @module
 */

import { readFileSync } from "node:fs";
import process from "node:process";
import { after, describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { declareHeldTests, holdTestsOf } from "./held_tests.ts";
import { begin, type SharingFile } from "./next_file.ts";
import { noteUncaught } from "./uncaught.ts";

const files: readonly SharingFile[] = JSON.parse(readFileSync(process.env.MUON_TEST_FILES!, "utf8"));
let handlesBefore = 0;
if ("Deno" in globalThis) declareOnDeno();
else await runOnNode();

/** Deno does not await the body of a suite, but calls it only at the suite's turn. So a test before it loads the file. */
function declareOnDeno(): void {
  for (const { name, url, env } of files) {
    test(`${name}, while it loads`, async () => {
      await beginFile(env);
      await holdTestsOf(url);
    });
    describe(name, declareHeldTests);
    test(`${name}, after the last one`, endFile);
  }
  test("the last file has ended", () => begin({}));
}

async function runOnNode(): Promise<void> {
  process.on("uncaughtException", noteUncaught).on("unhandledRejection", noteUncaught);
  // Node opens this stream at its first use, and then counts it as a handle.
  process.stderr.write("");
  // Node keeps the process alive for a test that waits on an unreferenced timer, but only the first time.
  const keepAlive = setInterval(() => {}, 60_000);
  for (const { name, url, env } of files) {
    await beginFile(env);
    await new Promise((resolve) => {
      describe(name, async () => {
        after(resolve);
        await import(url).catch(noteUncaught);
      });
    });
    await endFile();
  }
  clearInterval(keepAlive);
  begin({});
}

async function beginFile(env: SharingFile["env"]): Promise<void> {
  begin(env);
  handlesBefore = await openHandles();
}

/** Waits for the timers and sockets that a file has left, so that their errors fail this file and not the next one. */
async function endFile(): Promise<void> {
  for (let polls = 1; await openHandles() > handlesBefore; polls++) {
    if (polls === 200) {
      console.log(`The tests have ended, but these are open: ${process.getActiveResourcesInfo()}`);
    }
  }
  if (process.exitCode) noteUncaught(`process.exitCode is ${process.exitCode}`);
  process.exitCode = 0;
}

/** Waits a moment, and returns the number of things that keep the process alive. */
async function openHandles(): Promise<number> {
  await setTimeout(5);
  return process.getActiveResourcesInfo().length;
}

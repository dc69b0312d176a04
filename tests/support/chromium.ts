/**
 * Chromium for tests.
 *
 * @module
 */

import { spawnSync } from "node:child_process";
import { type Browser, launch } from "puppeteer-core";
import { REQUIRED } from "../../tools/required.ts";

const executablePath = spawnSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).stdout?.trim() ??
  "";

/** For the `skip` of tests that need Chromium: why they cannot run, or `false`. */
export const withoutChromium: string | false = executablePath === "" && !REQUIRED &&
  "chromium is not installed";

/** Starts Chromium without a window. Close it after use. */
export function launchChromium(): Promise<Browser> {
  return launch({ executablePath, args: ["--no-sandbox", "--disable-gpu"] });
}

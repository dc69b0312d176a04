/**
 * Chromium for tests.
 *
 * @module
 */

import { type Browser, launch } from "puppeteer-core";
import { realLimit } from "../../testing/conformance/real_time.ts";
import { pathOf } from "../../tools/programs.ts";

/** Starts Chromium without a window. Close it after use. */
export function launchChromium(flags: readonly string[] = []): Promise<Browser> {
  return launch({
    executablePath: pathOf("chromium"),
    args: ["--no-sandbox", "--disable-gpu", ...flags],
    timeout: realLimit(120_000),
    protocolTimeout: realLimit(180_000),
  });
}

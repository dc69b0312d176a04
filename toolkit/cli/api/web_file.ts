/**
 * Loads the site that `--api_web` names.
 *
 * @module
 */

import { resolve } from "node:path";
import { messageOf } from "../../../runtime/base/model/errors.ts";
import type { Web } from "../../../runtime/service/web.ts";
import type { Platform } from "../../../runtime/base/system/platform.ts";
import { CommandError, wrongUse } from "../command.ts";

/**
 * Imports a file, and returns its export `web`, or else its default export. The caller checks that the value is a site.
 *
 * @throws {CommandError} If the file is missing, or fails to load.
 */
export async function loadWeb(file: string, platform: Platform): Promise<Web> {
  // Load tsx first if it is installed, because Node itself supports neither decorators nor imports without an
  // extension. A project that needs those has tsx.
  if (platform.runtime === "node" && /\.[cm]?tsx?$/.test(file)) await platform.importModule?.("tsx");
  const moduleExports = await platform.importModule?.(resolve(file)).catch((cause) => {
    const errorOptions = { status: "failed_precondition", next: `fix ${file}`, cause } as const;
    throw new CommandError(`Cannot load ${file}: ${messageOf(cause)}`, errorOptions);
  });
  if (moduleExports === undefined) {
    throw wrongUse(`--api_web must be a file, and there is no ${file}`, "--api_web web.ts");
  }
  return (moduleExports.web ?? moduleExports.default ?? moduleExports) as Web;
}

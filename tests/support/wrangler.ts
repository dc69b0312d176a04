/**
 * The environment in which tests run wrangler.
 *
 * @module
 */

import { join } from "node:path";
import type { Project } from "./project.ts";

/** Keeps wrangler off the network, and out of the user's home. */
export function offline(project: Project): Record<string, string> {
  return {
    WRANGLER_SEND_METRICS: "false",
    WRANGLER_SEND_ERROR_REPORTS: "false",
    WRANGLER_HIDE_BANNER: "true",
    CLOUDFLARE_CF_FETCH_ENABLED: "false",
    XDG_CONFIG_HOME: join(project.parent, "config"),
    XDG_CACHE_HOME: join(project.parent, "cache"),
  };
}

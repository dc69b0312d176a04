/**
 * Chooses the token of the dashboard. It needs one even on loopback, where a proxy or another user may reach it.
 *
 * @module
 */

import { OptionError } from "../../runtime/config/settings.ts";
import { UserKey } from "../../runtime/base/system/user_key.ts";
import type { CommandLine } from "../process/command_line.ts";
import { checkTokenLength } from "../serving/token_length.ts";

/** The flag of the commands that serve the dashboard. */
export const WEB_TOKEN_FLAG = {
  web_token: { type: "string", help: "Secret that browsers must show once (default: in the printed link)" },
} as const;

/** How browsers get into the dashboard. */
export interface DashboardAccess {
  /** The token that each request needs; `undefined` if client certificates replace it. */
  readonly token: string | undefined;
  /** Returns the link to print for the dashboard's URL. It has the token only if the user does not know it. */
  linkTo(url: string): string;
}

/**
 * Returns the given token, or else one that is derived from the user's key, and so outlasts a restart.
 *
 * @param given The value of `--web_token`.
 * @throws {OptionError} If the token is too short, or the variable is empty, as when a secret could not be read.
 * @throws {MuonError} `failed_precondition` if the user's key file cannot be used.
 */
export async function dashboardAccess(
  { system, options, tlsEnabled }: Pick<CommandLine, "system" | "options" | "tlsEnabled">,
  given: string | undefined,
): Promise<DashboardAccess> {
  if (given === undefined && system.platform.env("MUON_WEB_TOKEN") === "") {
    throw new OptionError(
      "MUON_WEB_TOKEN is empty",
      "export MUON_WEB_TOKEN=$(openssl rand -hex 16), or unset it",
    );
  }
  checkTokenLength({ system }, "web_token", given);
  const asksForCertificate = options.tls?.clientCa !== undefined && tlsEnabled !== false;
  if (given !== undefined || asksForCertificate) return { token: given, linkTo: (url) => url };
  const token = await new UserKey(system, "dashboard").secret();
  return { token, linkTo: (url) => `${url}/?token=${token}` };
}

/**
 * Refuses a server's token that is short enough to be guessed.
 *
 * @module
 */

import { OptionError, variableOf } from "../../runtime/config/settings.ts";
import type { CommandLine } from "../process/command_line.ts";

/** The fewest characters that a token may have. */
const MIN_TOKEN_LENGTH = 16;

/**
 * Checks the length of a token.
 *
 * @param setting The flag that sets the token, without its dashes.
 * @throws {OptionError} If the token is too short. The error names the variable, if that has the token.
 */
export function checkTokenLength(
  { system }: Pick<CommandLine, "system">,
  setting: string,
  token: string | undefined,
): void {
  if (token === undefined || token.length >= MIN_TOKEN_LENGTH) return;
  const variable = variableOf(setting);
  const isInVariable = system.platform.env(variable) === token;
  throw new OptionError(
    `${isInVariable ? variable : `--${setting}`} must have at least ${MIN_TOKEN_LENGTH} characters`,
    `${isInVariable ? `export ${variable}=` : `--${setting} `}$(openssl rand -hex 16)`,
  );
}

/**
 * Handles Go Micro's global flags. Like Go Micro's `micro`, `muon` accepts each of them with every command, and prints
 * a one-line notice if a flag has no effect.
 *
 * @module
 */

import { tokensOf } from "../../../runtime/config/settings.ts";
import type { Platform } from "../../../plugin.ts";
import { wrongUse } from "../command.ts";

/** A command, and the names of the flags that it reads. */
export interface CommandFlags {
  /** The command's name. */
  readonly name: string;
  /** The names of the command's flags, without the leading dashes. */
  readonly flags: readonly string[];
}

const SERVICE_FLAG_REASON = "it is a flag of services and of muon sidecar";
const commandFlagReason = (commandName: string) => `it is a flag of muon ${commandName}`;

/** For each global flag, the explanation that is shown if a command does not use the flag. */
const UNUSED_FLAG_REASONS: ReadonlyMap<string, string> = new Map(Object.entries({
  server_name: SERVICE_FLAG_REASON,
  server_version: SERVICE_FLAG_REASON,
  server_id: SERVICE_FLAG_REASON,
  server_address: SERVICE_FLAG_REASON,
  server_advertise: SERVICE_FLAG_REASON,
  server_metadata: SERVICE_FLAG_REASON,
  register_ttl: SERVICE_FLAG_REASON,
  register_interval: SERVICE_FLAG_REASON,
  enable_tls: "it is a flag of servers; calls use TLS if the node does",
  api_address: commandFlagReason("api"),
  api_handler: commandFlagReason("api"),
  api_namespace: commandFlagReason("api"),
  api_cors: commandFlagReason("api"),
  web_address: commandFlagReason("web"),
  web_namespace: commandFlagReason("web"),
  web_cors: commandFlagReason("web"),
  sidecar_address: commandFlagReason("sidecar"),
  sidecar_cors: commandFlagReason("sidecar"),
  enable_stats: "it is a flag of muon api, web, sidecar and mcp; services always count, see muon stats",
  proxy_address: "it cannot run at a sidecar",
}));

/**
 * Returns whether one of Go Micro's global flags, such as `--api_handler`, takes a value. Returns `undefined` for any
 * other flag.
 */
export function globalFlagTakesValue(flagName: string): boolean | undefined {
  return UNUSED_FLAG_REASONS.has(flagName) ? !flagName.startsWith("enable_") : undefined;
}

/**
 * Removes the global flags that a command does not read, and returns a notice for each.
 *
 * @throws {CommandError} If `--proxy_address` would be removed, because the command would then act on different
 *   services than the user intends.
 */
export function withoutUnusedFlags(
  args: readonly string[],
  command: CommandFlags,
): { readonly rest: readonly string[]; readonly notes: readonly string[] } {
  const removedIndexes = new Set<number>();
  const notices = new Set<string>();
  const tokens = tokensOf(args, (name) => globalFlagTakesValue(name) === true);
  for (const { index, flag, name: flagName = "", value } of tokens) {
    if (!UNUSED_FLAG_REASONS.has(flagName) || command.flags.includes(flagName)) continue;
    if (flagName === "proxy_address") {
      throw wrongUse(`muon ${command.name} cannot run at a sidecar`, "leave out --proxy_address");
    }
    notices.add(noEffectNotice(`--${flagName}`, { name: flagName, command }));
    removedIndexes.add(index);
    if (flag === args[index] && value !== undefined) removedIndexes.add(index + 1);
  }
  return { rest: args.filter((_, index) => !removedIndexes.has(index)), notes: [...notices] };
}

/**
 * Returns a notice if an environment variable names a proxy that the command cannot use. Other unused variables are not
 * reported, because they are probably meant for another program.
 */
export function unusedVariableNotices(
  platform: Pick<Platform, "env">,
  command: CommandFlags,
): readonly string[] {
  const flagName = "proxy_address";
  return command.flags.includes(flagName) ? [] : ["MUON_PROXY_ADDRESS", "MICRO_PROXY_ADDRESS"]
    .filter((variableName) => platform.env(variableName))
    .map((variableName) => noEffectNotice(variableName, { name: flagName, command }));
}

function noEffectNotice(
  flagAsWritten: string,
  { name: flagName, command }: { readonly name: string; readonly command: CommandFlags },
): string {
  return `${flagAsWritten} has no effect on muon ${command.name}: ${UNUSED_FLAG_REASONS.get(flagName)}`;
}

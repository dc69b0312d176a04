/**
 * Reads the settings of a process from its flags, variables and config file.
 *
 * @module
 */

export { checkOwn } from "./internal/check_flags.ts";
export { CommandError, OptionError, withOptionErrors } from "./internal/command_error.ts";
export {
  argsBeforeDoubleDash,
  asksForDescription,
  asksForHelp,
  asksForProto,
  findFlag,
  flagsAsVariables,
  takesValue,
  tokensOf,
} from "./internal/command_line.ts";
export { FLAGS, MESH_OPTIONS, SERVICE_OPTIONS } from "./internal/flag_table.ts";
export { listOf } from "./internal/flag_values.ts";
export { readOwnFlags, readSettings, type Settings, withSettings } from "./internal/flags.ts";
export { Origins, type Setting } from "./internal/setting_source.ts";
export { COMMAND_VARIABLES, variableOf } from "./internal/unknown_variables.ts";

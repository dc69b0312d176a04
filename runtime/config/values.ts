/**
 * Reads and checks single options and variables, in a process and on the edge.
 *
 * @module
 */

export { advertisedAddress } from "./internal/address.ts";
export { checkOptions, METHODS } from "./internal/check_options.ts";
export { CodeSettings } from "./internal/code_settings.ts";
export { MAX_DURATION, parsePlainValue, parseValue, type PlainKind } from "./internal/flag_values.ts";
export { isSetByKubernetes } from "./internal/kubernetes_variables.ts";
export { refuseMisspelt, VARIABLE_PREFIX } from "./internal/misspelt_variables.ts";
export { type Option, OPTIONS_OF_ALL, OPTIONS_OF_SERVERS } from "./internal/option_table.ts";
export {
  type PluginByUrl,
  type ResourceSettings,
  settingInCode,
  settingsOfCode,
} from "./internal/resource_settings.ts";
export {
  configurePlugin,
  findSetting,
  findVariable,
  type Sources,
  type Written,
} from "./internal/setting_source.ts";
export { UsageError } from "./internal/usage_error.ts";

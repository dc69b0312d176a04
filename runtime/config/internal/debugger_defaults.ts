/**
 * The defaults with which a process may stand at a breakpoint without losing its calls.
 *
 * @module
 */

import { isProvider } from "../../base/model/policy_provider.ts";
import { debuggerTimeoutOf } from "../../base/system/under_dev.ts";
import type { ServiceOptions } from "../options.ts";
import type { Variables } from "./unknown_variables.ts";

/** Settings that apply unless a flag sets them. */
export interface DebuggerDefaults extends Pick<ServiceOptions, "keepaliveTimeout" | "registerTtl"> {
  /** The timeout of calls, in ms. */
  readonly timeout?: number;
}

/**
 * Under a debugger, lifts each of the three limits that would end a call to a halted process, unless the code sets it:
 * the call's deadline, the time to answer a ping, and the life of the process's registry record.
 */
export function debuggerDefaults(variables: Variables, code: ServiceOptions): DebuggerDefaults {
  const timeout = debuggerTimeoutOf(variables);
  if (timeout === undefined) return {};
  return {
    ...!isProvider(code.policy) && code.policy?.timeout === undefined && { timeout },
    ...code.keepaliveTimeout === undefined && { keepaliveTimeout: timeout },
    ...code.registerTtl === undefined && { registerTtl: timeout },
  };
}

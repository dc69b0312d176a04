/**
 * The logger of a workflow's method, which writes nothing during replays.
 *
 * @module
 */

import type { LogArguments } from "../../../runtime/base/log/log_fields.ts";
import { type Logger, type LogLevel, writes } from "../../../runtime/base/log/logger.ts";

/** Returns a logger that forwards its lines to `log` only while a condition is true. */
export function conditionalLogger(isEnabled: () => boolean, log: Logger): Logger {
  const methodFor = (level: LogLevel) => (...args: LogArguments): void => {
    if (isEnabled()) log[level](...args);
  };
  return {
    debug: methodFor("debug"),
    info: methodFor("info"),
    warn: methodFor("warn"),
    error: methodFor("error"),
    with: (fields) => conditionalLogger(isEnabled, log.with(fields)),
    enabled: (level) => isEnabled() && writes(log, level),
  };
}

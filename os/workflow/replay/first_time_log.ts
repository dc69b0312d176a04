/**
 * The log of a workflow's method, which is silent in replays.
 *
 * @module
 */

import type { LogArguments } from "../../../runtime/system/log_fields.ts";
import { type Logger, type LogLevel, writes } from "../../../runtime/system/logger.ts";

/** Returns a logger that passes its lines on only while a condition holds. */
export function logWhile(holds: () => boolean, log: Logger): Logger {
  const at = (level: LogLevel) => (...given: LogArguments): void => {
    if (holds()) log[level](...given);
  };
  return {
    debug: at("debug"),
    info: at("info"),
    warn: at("warn"),
    error: at("error"),
    with: (fields) => logWhile(holds, log.with(fields)),
    enabled: (level) => holds() && writes(log, level),
  };
}

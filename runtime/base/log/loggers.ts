/**
 * Loggers for the option `log`, and helpers for adapters to other logging libraries.
 *
 * ```ts
 * import { getLogger } from "@logtape/logtape";
 * import { createService } from "@muon/muon";
 * import { logTapeLogger } from "@muon/muon/log";
 *
 * const service = createService({ name: "ledger", log: logTapeLogger(getLogger("muon")) });
 * ```
 *
 * @module
 */

export {
  jsonLogger,
  lineLogger,
  type LogFields,
  type LogFormat,
  type Logger,
  type LoggerOptions,
  type LogLevel,
  redactFields,
  SILENT,
} from "./log.ts";
export { type LogTapeLogger, logTapeLogger } from "./internal/log_tape.ts";

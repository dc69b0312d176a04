/**
 * Runs the gateway of `muon api` inside your own program, so that you can bundle the gateway and its site into one
 * file.
 *
 * @module
 */

import process from "node:process";
import { system } from "../../../preset.ts";
import { checkOptions } from "../../../runtime/config/values.ts";
import { type MeshOptions, SERVICE_DEFAULTS, type ServiceOptions } from "../../../runtime/config/options.ts";
import { deadlineIn } from "../../../runtime/base/system/phases.ts";
import { runStopHooks } from "../../../runtime/service/hooks.ts";
import { type HotRun, replaceEarlierRuns } from "../../../runtime/service/hot_runs.ts";
import type { ModuleLoading } from "../../../runtime/base/system/platform.ts";
import { checkWeb, type Web } from "../../../runtime/service/web.ts";
import { withoutNull } from "../../../runtime/base/util/without_null.ts";
import { asksForHelp, MESH_OPTIONS, SERVICE_OPTIONS } from "../../../runtime/config/settings.ts";
import { type CommandLine, meshFlagsHelpText } from "../../process/command_line.ts";
import { reportFailure, runCommandEntry } from "../internal/run_command.ts";
import { createTerminalIo } from "../internal/terminal.ts";
import { commandFlagLines } from "../view/flag_lines.ts";
import { apiCommand } from "./api_command.ts";

/**
 * Runs the gateway of `muon api`, with the flags and variables of this process. After SIGTERM or Ctrl-C, running calls finish,
 * and then the process ends. It also ends, with a message, if the gateway cannot start.
 *
 * @param options `web` is the site, in place of `--api_web`. `withScope` runs around each request, and `afterStop`
 * before the process ends. The others are those of `connect`, such as `namespace` and `onError`.
 * @throws {TypeError} If an option is unknown or wrong.
 *
 * @example
 * ```ts
 * await runGateway({ web: defineWeb({ handlers: [typedCalls, staticFiles(`${import.meta.dirname}/dist`)] }) });
 * ```
 */
export async function runGateway(
  options: MeshOptions & Pick<ServiceOptions, "withScope"> & {
    readonly web?: Web | undefined;
    // The hooks get no service argument. Their type also accepts the hooks of `ServiceOptions`, so that programs can
    // share options.
    readonly afterStop?: ((...hookArgs: never[]) => unknown) | readonly ((...hookArgs: never[]) => unknown)[];
  } = {},
): Promise<never> {
  const { web, withScope, afterStop, ...meshOptions } = withoutNull(options);
  checkWeb(web);
  checkOptions({ ...meshOptions, withScope, afterStop }, {
    of: "runGateway",
    names: { ...MESH_OPTIONS, withScope: SERVICE_OPTIONS.withScope, afterStop: SERVICE_OPTIONS.afterStop },
  });
  const { stopTimeout } = SERVICE_DEFAULTS;
  let startedCommandLine: Pick<CommandLine, "log" | "system"> | undefined;
  const onStarted = (commandLine: typeof startedCommandLine): number => {
    startedCommandLine = commandLine;
    return afterStop === undefined ? 0 : stopTimeout;
  };
  const [hotReloadAbortController, gatewayEndResolvers] = [
    new AbortController(),
    Promise.withResolvers<void>(),
  ];
  const io = createTerminalIo(hotReloadAbortController.signal);
  const [command, args] = [apiCommand({ web, withScope, onStarted }), process.argv.slice(2)];
  if (asksForHelp(args)) {
    const flagsHelp = commandFlagLines(command).map((flagLine) => `  ${flagLine}\n`).join("");
    io.out(`${command.summary}.\n\n${flagsHelp}\n${await meshFlagsHelpText()}`);
    process.exit(0);
  }
  // Keep the process alive with a timer. Watching a registry does not do that, so Node would exit while the gateway
  // waits.
  setInterval(() => {}, 2 ** 30);
  const commandEntry = { name: "api", aliases: [], load: () => Promise.resolve({ default: command }) };
  const runOptions = { code: meshOptions, ...meshOptions.system && { system: meshOptions.system } };
  const hotReloadRegistration: HotRun = {
    evaluation: runGateway,
    services: ["muon api"],
    isInterrupted: () => io.signal.reason !== hotReloadAbortController.signal.reason,
    stop() {
      hotReloadAbortController.abort();
      return gatewayEndResolvers.promise;
    },
  };
  const currentSystem = meshOptions.system ?? await system();
  const { reloadsInPlace } = currentSystem.platform as ModuleLoading;
  // Let the platform see Ctrl-C too: after a failed hot reload the timers are halted, and the platform must end the
  // process.
  const sigintListener = reloadsInPlace ? currentSystem.platform.onSignal("SIGINT", () => {}) : undefined;
  if (reloadsInPlace) await replaceEarlierRuns(currentSystem, hotReloadRegistration);
  const exitCode = await runCommandEntry(commandEntry, args, io, runOptions).catch((error) =>
    reportFailure(io, error)
  );
  const stopHookErrors: unknown[] = [];
  if (startedCommandLine !== undefined) {
    using deadline = deadlineIn(startedCommandLine.system.clock, stopTimeout);
    await runStopHooks("afterStop", {
      service: undefined as never,
      options: { afterStop },
      deadline,
      errors: stopHookErrors,
    });
    for (const error of stopHookErrors) startedCommandLine.log.error("afterStop has failed", { error });
  }
  sigintListener?.[Symbol.dispose]();
  gatewayEndResolvers.resolve();
  if (hotReloadRegistration.isReplaced) return new Promise(() => {});
  process.exit(stopHookErrors.length > 0 ? 1 : exitCode);
}

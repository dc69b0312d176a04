/**
 * The flag `--watch`, which refreshes the output of a command every second.
 *
 * @module
 */

import { sleep } from "../../../runtime/base/system/clock.ts";
import type { CommandLine } from "../../process/command_line.ts";
import type { Io } from "../command.ts";

/** Time between two refreshes, in ms. */
const REFRESH_INTERVAL = 1_000;

/** The definition of `--watch`, for commands that can refresh their output. */
export const WATCH_FLAG = { watch: { type: "boolean", help: "Look again every second" } } as const;

/**
 * Runs `render` once or, with `--watch`, every second until Ctrl-C. A terminal shows only the latest output.
 *
 * @param render Prints the output once, and returns the exit code.
 */
export async function runOrWatch(
  io: Io,
  commandLine: CommandLine<typeof WATCH_FLAG>,
  render: (io: Io) => Promise<number>,
): Promise<number> {
  if (!commandLine.flags.watch) return await render(io);
  for (let refreshCount = 0;; refreshCount++) {
    let renderedText = "";
    await render({ ...io, out: (outputChunk) => renderedText += outputChunk });
    io.signal.throwIfAborted();
    if (io.json) io.out(renderedText);
    else if (io.terminal) io.out(`\x1b[H\x1b[2J${renderedText}`);
    else io.out(refreshCount === 0 ? renderedText : `\n${renderedText}`);
    await sleep(commandLine.system.clock, REFRESH_INTERVAL, { signal: io.signal });
  }
}

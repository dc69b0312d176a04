/**
 * Output that is renewed every second: `--watch`.
 *
 * @module
 */

import { sleep } from "../../runtime/system/clock.ts";
import type { CommandLine } from "../process/command_line.ts";
import type { Io } from "./command.ts";

/** Time between two looks, in ms. */
const INTERVAL = 1_000;

/** The flag of commands that look again. */
export const WATCH = { watch: { type: "boolean", help: "Look again every second" } } as const;

/**
 * Runs once, or, with `--watch`, until Ctrl-C. A terminal shows the latest alone.
 *
 * @param look Prints, and returns the exit code.
 */
export async function again(
  io: Io,
  line: CommandLine<typeof WATCH>,
  look: (io: Io) => Promise<number>,
): Promise<number> {
  if (!line.flags.watch) return await look(io);
  for (let round = 0;; round++) {
    let text = "";
    await look({ ...io, out: (part) => text += part });
    io.signal.throwIfAborted();
    if (io.json) io.out(text);
    else if (io.terminal) io.out(`\x1b[H\x1b[2J${text}`);
    else io.out(round === 0 ? text : `\n${text}`);
    await sleep(line.system.clock, INTERVAL, { signal: io.signal });
  }
}

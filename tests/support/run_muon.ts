/**
 * Runs the `muon` command in this process.
 *
 * @module
 */

import type { Io } from "../../toolkit/cli/command.ts";
import { main } from "../../toolkit/cli/main.ts";

/** Runs a command, and returns its exit code and all that it printed to a terminal. */
export async function runMuon(
  args: readonly string[],
  options?: Parameters<typeof main>[2],
): Promise<{ readonly text: string; readonly code: number }> {
  let text = "";
  const write = (more: string) => void (text += more);
  const io: Io = {
    out: write,
    err: write,
    json: false,
    terminal: true,
    width: 200,
    colour: false,
    signal: new AbortController().signal,
    async *input() {},
  };
  const code = await main(args, io, options);
  return { text, code };
}

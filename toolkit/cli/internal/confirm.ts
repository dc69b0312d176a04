/**
 * Asks before a command changes many things at once.
 *
 * @module
 */

import { linesOf } from "../../lines.ts";
import { CommandError, type Io, untilInterrupted, wrongUse } from "../command.ts";

/**
 * Asks the user to confirm a change. Skip the call if the user has passed `--yes`.
 *
 * @param changeDescription What follows "This will".
 * @throws {CommandError} If the user does not confirm the change, or cannot be asked.
 */
export async function confirmChange(io: Io, changeDescription: string): Promise<void> {
  if (!io.terminal || io.json) {
    throw wrongUse(`This would ${changeDescription}. Nothing is changed`, "add --yes to confirm");
  }
  io.err(`This will ${changeDescription}. Go on? [y/N] `);
  const stdinLines = linesOf(io.input());
  const { value: typedAnswer = "" } = await Promise.race([stdinLines.next(), untilInterrupted(io)]);
  await stdinLines.return(undefined);
  if (!/^y(?:es)?$/i.test(typedAnswer.trim())) {
    throw new CommandError("Nothing is changed", { next: "answer y, or add --yes", status: "canceled" });
  }
}

/**
 * Runs the commands that users type into the dashboard's console. They are the same commands as in the shell of `muon
 * bot`.
 *
 * @module
 */

import type { CommandLine } from "../../process/command_line.ts";
import { MuonError } from "../../../mod.ts";
import { Bot } from "../../bot/bot.ts";
import { streamCommand } from "../../cli/command_stream.ts";
import { throwNoStdinError } from "../../cli/input.ts";
import { exposureOf } from "../../../web/routing/exposure.ts";
import { objectOrEmpty } from "../stats.ts";

/**
 * Runs a command, and streams its output as the response. An unconfirmed command that may change something is not run:
 * its response ends with a `confirm` message, so that the page can ask the user.
 *
 * @param input The body of the page's request: the command's `text`, the output's `width` in columns, and `confirmed`,
 *   which allows the command to make changes.
 * @throws {MuonError} `invalid_argument`, if there is no text.
 */
export function runInConsole(line: CommandLine, request: Request, input: unknown): Response {
  const { text, width, confirmed } = objectOrEmpty(input);
  if (typeof text !== "string") throw new MuonError("invalid_argument", "text must be a command");
  const clientOptions = {
    clock: line.system.clock,
    width,
    json: false,
    terminal: true,
    colour: false,
    input: throwNoStdinError,
  };
  const { body, headers } = streamCommand(request, clientOptions, (io, send) =>
    new Bot({
      commandLine: line,
      exposure: exposureOf("*", { areInMesh: true }),
      mayMakeChanges: confirmed === true,
      callsAreChanges: true,
      askForConfirmation: (action) => send({ confirm: action, code: 1 }),
      reportBug: (error) => line.log.error("a command on the page failed", { error }),
    }).run(text, io));
  return new Response(body as BodyInit, { headers });
}

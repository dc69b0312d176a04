/**
 * Runs the commands that people type on the page. They are the same as in the shell of `muon bot`.
 *
 * @module
 */

import type { CommandLine } from "../process/command_line.ts";
import { MuonError } from "../../mod.ts";
import { Bot } from "../bot/bot.ts";
import { streamCommand } from "../cli/command_stream.ts";
import { noStdin } from "../cli/input.ts";
import { exposureOf } from "../../web/routing/exposure.ts";
import { fields } from "./stats.ts";

/**
 * Runs a command, and responds with its output. A command that may change something ends with `confirm` instead.
 *
 * @param asked `text`; `width` in columns; `confirmed`: whether it may change something.
 * @throws {MuonError} `invalid_argument`, if there is no text.
 */
export function runInConsole(line: CommandLine, request: Request, asked: unknown): Response {
  const { text, width, confirmed } = fields(asked);
  if (typeof text !== "string") throw new MuonError("invalid_argument", "text must be a command");
  const client = {
    clock: line.system.clock,
    width,
    json: false,
    terminal: true,
    colour: false,
    input: noStdin,
  };
  const { body, headers } = streamCommand(request, client, (io, send) =>
    new Bot({
      line,
      exposure: exposureOf("*", { areInMesh: true }),
      changes: confirmed === true,
      callsAreChanges: true,
      confirm: (what) => send({ confirm: what, code: 1 }),
      report: (error) => line.log.error("a command on the page failed", { error }),
    }).run(text, io));
  return new Response(body as BodyInit, { headers });
}

/**
 * `muon events TOPIC…`: prints the stored events of some topics.
 *
 * @module
 */

import { parseValue } from "../../../runtime/config/values.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { ReadOptions } from "../../../runtime/base/model/event.ts";
import type { CommandLine } from "../../process/command_line.ts";
import { BrokerHistory } from "../../../os/event/broker_history.ts";
import { eventHistory } from "../../../os/event/history.ts";
import { dateOf } from "../../../runtime/base/schema/json_input.ts";
import { CommandError, type Io, wrongUse } from "../command.ts";
import { jsonLine } from "../view/json.ts";
import { sanitize, styleOf } from "../view/style.ts";

/** Prints the events of the topics that the command line names. */
export async function printEvents(
  io: Io,
  commandLine: Pick<CommandLine, "words" | "mesh" | "system">,
  {
    since: sinceText,
    after: afterPosition,
    trace: traceId,
    follow: shouldFollow,
    first: maxEventCount = Infinity,
  }: {
    readonly since?: string | undefined;
    readonly after?: string | undefined;
    readonly trace?: string | undefined;
    readonly follow?: boolean | undefined;
    readonly first?: number | undefined;
  },
): Promise<number> {
  if (io.guest !== undefined) {
    throw new CommandError("Stored events cannot be read here", {
      next: "call muon.event, whose rules say who may read a topic",
      status: "permission_denied",
    });
  }
  if (!(maxEventCount >= 1)) {
    throw wrongUse(`--first must be at least 1: current value is ${maxEventCount}`, "muon help events");
  }
  if (afterPosition === "") {
    throw wrongUse("--after is empty", "take a position from muon events TOPIC --json");
  }
  const wildcardTopic = commandLine.words.find((topicArgument) => /[*>]/.test(topicArgument));
  if (wildcardTopic !== undefined) {
    throw wrongUse(`${wildcardTopic} is a pattern: name each topic`, "muon events");
  }
  const mesh = await commandLine.mesh();
  const configuredHistory = mesh.use(eventHistory);
  const readTopic =
    ((topic: string, options: ReadOptions) =>
      mesh.read(topic, { ...options, inspectOnly: true })) as typeof mesh.read;
  const inspectionHistory = configuredHistory instanceof BrokerHistory
    ? new BrokerHistory({ publish: mesh.publish.bind(mesh), read: readTopic }, commandLine.system.clock)
    : configuredHistory;
  const filter = {
    topics: commandLine.words.flatMap((topicArgument) => topicArgument.split(",")),
    since: sinceText === undefined
      ? 0
      : Math.max(0, parseSinceTime(sinceText, commandLine.system.clock.wall())),
    ...afterPosition !== undefined && { after: afterPosition },
    ...traceId !== undefined && { root: traceId },
  };
  const { dim } = styleOf(io);
  let eventCount = 0;
  try {
    for await (
      const storedEvent of inspectionHistory[shouldFollow ? "stream" : "search"](filter, {
        signal: io.signal,
      })
    ) {
      const timeText = new Date(storedEvent.time).toISOString();
      io.out(
        io.json
          ? `${jsonLine({ ...storedEvent, time: timeText })}\n`
          : `${dim(timeText)} ${sanitize(storedEvent.topic ?? "")} ${jsonLine(storedEvent.event)}\n`,
      );
      if (++eventCount >= maxEventCount) break;
    }
  } catch (error) {
    const isUsageError = error instanceof MuonError && error.status === "invalid_argument";
    throw isUsageError ? wrongUse(error.detail, "muon help events") : error;
  }
  io.signal.throwIfAborted();
  if (eventCount === 0 && !io.json) io.err("No stored event matches.\n");
  return 0;
}

/** Returns the time that `--since` means, in ms since the epoch. */
function parseSinceTime(sinceText: string, now: number): number {
  if (!/^\d{4}-/.test(sinceText)) return now - (parseValue("period", [sinceText], "--since") as number);
  const date = dateOf(sinceText);
  if (date !== undefined) return date.getTime();
  throw wrongUse(`--since has no valid date: current value is ${sinceText}`, "--since 2026-01-31T12:00Z");
}

/**
 * `muon events --later`, `--now` and `--delete`, which list delayed events, deliver them early and delete them.
 *
 * @module
 */

import { printResult } from "./event_actions.ts";
import { DELAYED_LIST_LIMITS } from "../../../runtime/events/operator.ts";
import type { NodeQueryOptions } from "../../inspect/dead_letters.ts";
import { cancelDelayedEvent, deliverEventNow, readLater } from "../../inspect/delayed_events.ts";
import type { CommandLine } from "../../process/command_line.ts";
import { CommandError, type Io } from "../command.ts";
import { writeNote } from "./errors.ts";
import { formatDuration } from "../view/duration.ts";
import { printJson } from "../view/json.ts";
import { formatTable } from "../view/table.ts";

/** The nodes to query, and the flags that select delayed events. */
interface DelayedEventQuery extends NodeQueryOptions {
  readonly topic: string | undefined;
  readonly id: string | undefined;
  readonly limit?: number | undefined;
}

const COLUMNS = [
  "EVENT",
  "TOPIC",
  { title: "DUE IN", right: true },
  "KEPT IN",
  { title: "CONTENT", flexible: true },
];

/** Prints the delayed events. Returns the exit code, which is 1 if some events could not be read. */
export async function printDelayedEvents(
  io: Io,
  commandLine: CommandLine,
  { topic, id: eventId, limit = DELAYED_LIST_LIMITS.usual, ...options }: DelayedEventQuery,
): Promise<number> {
  if (io.guest !== undefined) {
    throw new CommandError("Events for later cannot be read here", {
      next: "run it in a terminal, or open the page Events of muon web",
      status: "permission_denied",
    });
  }
  const { events, problems: problemTexts } = await readLater(
    commandLine,
    { topic, id: eventId, limit },
    options,
  );
  const now = commandLine.system.clock.wall();
  if (io.json) {
    const eventsForJson = events.map((event) => ({ ...event, at: new Date(event.at).toISOString() }));
    printJson(io, { later: eventsForJson });
  } else if (events.length === 0) {
    io.out("No event for later was found. An outbox in SQL is searched only while its service runs.\n");
  } else {
    const tableRows = events.map((
      delayedEvent,
    ) => [
      delayedEvent.id,
      delayedEvent.topic,
      formatDuration(Math.max(0, delayedEvent.at - now) / 1_000),
      delayedEvent.keptIn,
      delayedEvent.event,
    ]);
    io.out(formatTable(COLUMNS, tableRows, { io }));
    if (events.length === limit) {
      io.out(`These are the next ${limit}; --first, --topic and --id find others.\n`);
    }
    io.out(
      "\nTo deliver one now:  muon events --now EVENT\nTo delete one:       muon events --delete EVENT\n",
    );
  }
  for (const problemText of problemTexts) writeNote(io, problemText, "muon doctor");
  return problemTexts.length > 0 ? 1 : 0;
}

/** Delivers a delayed event immediately. Returns the exit code. */
export async function deliverDelayedEvent(
  io: Io,
  commandLine: CommandLine,
  { topic, id: eventId, ...options }: DelayedEventQuery,
): Promise<number> {
  const deliveredEvent = {
    id: eventId,
    topic: await deliverEventNow(commandLine, { topic, id: eventId }, options),
  };
  printResult(io, { delivered: deliveredEvent }, `Delivering ${eventId} of ${deliveredEvent.topic} now`);
  return 0;
}

/** Deletes a delayed event. Returns the exit code. */
export async function deleteDelayedEvent(
  io: Io,
  commandLine: CommandLine,
  { topic, id, ...options }: DelayedEventQuery,
): Promise<number> {
  const deletedEvent = { id, topic: await cancelDelayedEvent(commandLine, { topic, id }, options) };
  printResult(io, { deleted: deletedEvent }, `Deleted the event ${id} of ${deletedEvent.topic}`);
  return 0;
}

/**
 * `muon events --later` and `--now`, which list delayed events and deliver them early.
 *
 * @module
 */

import { DELAYED_LIST_LIMITS } from "../../runtime/events/delayed_events.ts";
import type { NodeQueryOptions } from "../inspect/dead_letters.ts";
import { deliverEventNow, readLater } from "../inspect/delayed_events.ts";
import type { CommandLine } from "../process/command_line.ts";
import { CommandError, type Io } from "./command.ts";
import { writeNote } from "./errors.ts";
import { formatDuration } from "./view/duration.ts";
import { jsonLine } from "./view/json.ts";
import { sanitize } from "./view/style.ts";
import { table } from "./view/table.ts";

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

/** Prints the delayed events. Returns the exit code, which is 1 if the list may be incomplete. */
export async function printDelayedEvents(
  io: Io,
  line: CommandLine,
  { topic, id, limit = DELAYED_LIST_LIMITS.usual, ...options }: DelayedEventQuery,
): Promise<number> {
  if (io.guest !== undefined) {
    throw new CommandError("Events for later cannot be read here", {
      next: "run it in a terminal, or open the page Events of muon web",
      status: "permission_denied",
    });
  }
  const { events, problems } = await readLater(line, { topic, id, limit }, options);
  const now = line.system.clock.wall();
  if (io.json) {
    const eventsForJson = events.map((event) => ({ ...event, at: new Date(event.at).toISOString() }));
    io.out(`${jsonLine({ later: eventsForJson })}\n`);
  } else if (events.length === 0) {
    io.out("No event for later was found.\n");
  } else {
    const rows = events.map((
      delayed,
    ) => [
      delayed.id,
      delayed.topic,
      formatDuration(Math.max(0, delayed.at - now) / 1_000),
      delayed.keptIn,
      delayed.event,
    ]);
    io.out(table(COLUMNS, rows, { io }));
    if (events.length === limit) {
      io.out(`These are the next ${limit}; --first, --topic and --id find others.\n`);
    }
    io.out("\nTo deliver one now:  muon events --now EVENT\n");
  }
  for (const problem of problems) writeNote(io, problem, "muon doctor");
  return problems.length > 0 ? 1 : 0;
}

/** Delivers a delayed event immediately. Returns the exit code. */
export async function deliverDelayedEvent(
  io: Io,
  line: CommandLine,
  { topic, id, ...options }: DelayedEventQuery,
): Promise<number> {
  const deliveredEvent = { id, topic: await deliverEventNow(line, { topic, id }, options) };
  io.out(
    `${
      io.json
        ? jsonLine({ delivered: deliveredEvent })
        : sanitize(`Delivering ${id} of ${deliveredEvent.topic} now`)
    }\n`,
  );
  return 0;
}

/**
 * `muon events --later` and `--now`.
 *
 * @module
 */

import { LISTED } from "../../runtime/events/later_events.ts";
import type { Asking } from "../inspect/dead_letters.ts";
import { deliverEventNow, readLater } from "../inspect/later_events.ts";
import type { CommandLine } from "../process/command_line.ts";
import { CommandError, type Io } from "./command.ts";
import { writeNote } from "./errors.ts";
import { ago } from "./view/duration.ts";
import { jsonLine } from "./view/json.ts";
import { clean } from "./view/style.ts";
import { table } from "./view/table.ts";

/** The nodes to ask, and the flags that choose events. */
interface Choice extends Asking {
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

/** Prints events for later. Returns the exit code, which is 1 if some may be missing. */
export async function printLater(
  io: Io,
  line: CommandLine,
  { topic, id, limit = LISTED.usual, ...how }: Choice,
): Promise<number> {
  if (io.guest !== undefined) {
    throw new CommandError("Events for later cannot be read here", {
      next: "run it in a terminal, or open the page Events of muon web",
      status: "permission_denied",
    });
  }
  const { events, problems } = await readLater(line, { topic, id, limit }, how);
  const now = line.system.clock.wall();
  if (io.json) {
    const later = events.map((event) => ({ ...event, at: new Date(event.at).toISOString() }));
    io.out(`${jsonLine({ later })}\n`);
  } else if (events.length === 0) {
    io.out("No event for later was found.\n");
  } else {
    const rows = events.map((
      one,
    ) => [one.id, one.topic, ago(Math.max(0, one.at - now) / 1_000), one.keptIn, one.event]);
    io.out(table(COLUMNS, rows, { io }));
    if (events.length === limit) {
      io.out(`These are the next ${limit}; --first, --topic and --id find others.\n`);
    }
    io.out("\nTo deliver one now:  muon events --now EVENT\n");
  }
  for (const problem of problems) writeNote(io, problem, "muon doctor");
  return problems.length > 0 ? 1 : 0;
}

/** Delivers an event for later now. Returns the exit code. */
export async function deliverChosen(
  io: Io,
  line: CommandLine,
  { topic, id, ...how }: Choice,
): Promise<number> {
  const delivered = { id, topic: await deliverEventNow(line, { topic, id }, how) };
  io.out(`${io.json ? jsonLine({ delivered }) : clean(`Delivering ${id} of ${delivered.topic} now`)}\n`);
  return 0;
}

/**
 * Lists, pauses and purges a queue for the pages, and runs or deletes one of its events.
 *
 * @module
 */

import { QueueOperator } from "../../../runtime/events/queue_operator.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { CommandLine } from "../../process/command_line.ts";

/**
 * Carries out a page's request about a queue, and returns the response.
 *
 * @throws {MuonError} `invalid_argument`, if the action, a name or a position is invalid.
 */
export async function operateQueue(
  line: CommandLine,
  { action, topic, queue: name, after, through, id, position }: Readonly<Record<string, unknown>>,
): Promise<object> {
  const queue = new QueueOperator(await line.broker(), {
    topic: String(topic ?? ""),
    name: String(name ?? ""),
  });
  try {
    switch (action) {
      case "waiting":
        return await queue.waitingWithPositions({ after: after?.toString() });
      case "pause":
        return await queue.pause();
      case "resume":
        return await queue.resume().then(() => ({}));
      case "planPurge":
        return await queue.planPurge();
      case "purge":
        return { events: await queue.purge({ through: through?.toString() }) };
      case "run":
      case "delete":
        await queue.changeEvent(action, { id: String(id), position: String(position) });
        return {};
      default:
        throw new TypeError(`A queue has no action ${JSON.stringify(action)}`);
    }
  } catch (error) {
    throw error instanceof TypeError ? new MuonError("invalid_argument", error.message) : error;
  }
}

/**
 * Finds the events that topics have left on the process's own broker when they became external. No process that lists
 * those topics handles them.
 *
 * @module
 */

import { placeName } from "../broker_name.ts";
import type { Broker, QueueState } from "../../broker/broker.ts";
import type { LeftEvents } from "../../broker/routes.ts";
import type { Logger } from "../../system/log.ts";
import type { Platform } from "../../system/platform.ts";
import type { ExternalBroker } from "./external_broker.ts";

/** Returns the broker of an external topic. */
type Find = (topic: string) => ExternalBroker | undefined;

/** The default ports of Kafka and RabbitMQ, which only their drivers add to an address. */
const DEFAULT_PORT = /:(9092|567[12])(?=[,/]|$)/g;

/** Returns what waits on `own` for the topics that `find` has a broker for. */
export async function findLeftEvents(own: Broker, find: Find): Promise<LeftEvents> {
  if (!own.can?.durable) return { queues: [], scheduled: [] };
  const [all = [], scheduled = []] = await Promise.all([own.queues?.(), own.scheduled?.()]);
  const queues: QueueState[] = [];
  for (const [external, some] of Map.groupBy(all, ({ topic }) => find(topic))) {
    const filled = some.filter(({ waiting }) => waiting > 0);
    if (external === undefined || filled.length === 0) continue;
    // On one server, each broker may also list the queues of the other broker.
    const shared = await external.sharedQueues();
    const marked = shared.flatMap(({ hasDefaultName, ...state }): QueueState | QueueState[] =>
      hasDefaultName ? state : []
    );
    queues.push(...marked.filter(({ waiting }) => waiting > 0));
    queues.push(...filled.filter((state) => {
      const isNamesake = ({ topic, queue }: QueueState): boolean =>
        topic === state.topic && queue === state.queue;
      if (marked.some(isNamesake)) return false;
      // If an old and a new queue have one name, the subscribers are members of the new queue.
      const isReplaced = state.members === 0 && some.some((other) => isNamesake(other) && other.members > 0);
      return isReplaced || !shared.some(isNamesake);
    }));
  }
  return { queues, scheduled: scheduled.filter(({ topic }) => find(topic) !== undefined) };
}

/** Logs a warning for each queue, and for the timers of each topic, that {@link findLeftEvents} finds. It never throws. */
export async function warnOfLeftEvents(
  own: Broker,
  find: Find,
  { log, files }: { readonly log: Logger; readonly files: Platform["files"] },
): Promise<void> {
  try {
    // The question would create the file, which a process that has only external topics does not need.
    if (own.name === "sqlite" && await files?.stat(own.address!) === undefined) return;
    const { queues, scheduled } = await findLeftEvents(own, find);
    const left = [
      ...queues.map(({ topic, queue, waiting }) => ({ topic, queue, events: waiting })),
      ...scheduled.map(({ topic, count }) => ({ topic, eventsForLater: count })),
    ];
    for (const fields of left) {
      log.warn(
        "events of an external topic wait on muon's own broker, and this process does not handle them; " +
          "run their subscriber without that external topic until they are handled",
        { ...fields, broker: own.name },
      );
    }
  } catch (error) {
    // The account may lack the right to list queues, or the process stops.
    log.debug("the own broker cannot be asked for events of external topics", { error });
  }
}

/** Returns a text that is equal for brokers on one server. */
export function serverOf({ name, address }: Pick<Broker, "name" | "address">): string {
  return placeName(name, address).replace(DEFAULT_PORT, "");
}

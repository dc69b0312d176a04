/**
 * Finds the events that remained on the process's own broker when their topics became external. No process that lists
 * these topics as external handles those events.
 *
 * @module
 */

import { normalizedServerName } from "../internal/broker_name.ts";
import type { Broker, LeftoverEvents, QueueState } from "../../broker/broker.ts";
import type { Logger } from "../../base/log/log.ts";
import type { Platform } from "../../base/system/platform.ts";
import type { ExternalBroker } from "./external_broker.ts";

/** Returns the broker of an external topic. */
type FindExternalBroker = (topic: string) => ExternalBroker | undefined;

/** The default ports of Kafka and RabbitMQ, which only their drivers add to an address. */
const DEFAULT_PORT = /:(9092|567[12])(?=[,/]|$)/g;

/**
 * Returns the non-empty queues and the delayed events on `ownBroker` whose topics are external, which means that `find`
 * returns a broker for them.
 */
export async function findLeftEvents(ownBroker: Broker, find: FindExternalBroker): Promise<LeftoverEvents> {
  if (!ownBroker.can?.durable) return { queues: [], scheduled: [] };
  const [allQueues = [], scheduled = []] = await Promise.all([ownBroker.queues?.(), ownBroker.scheduled?.()]);
  const queues: QueueState[] = [];
  for (const [external, brokerQueues] of Map.groupBy(allQueues, ({ topic }) => find(topic))) {
    const nonEmptyQueues = brokerQueues.filter(({ waiting }) => waiting > 0);
    if (external === undefined || nonEmptyQueues.length === 0) continue;
    // If both brokers use the same server, each broker may also list the queues of the other broker.
    const sharedQueues = await external.sharedQueues();
    const defaultNamedQueues = sharedQueues.flatMap((
      { hasDefaultName, ...state },
    ): QueueState | QueueState[] => hasDefaultName ? state : []);
    queues.push(...defaultNamedQueues.filter(({ waiting }) => waiting > 0));
    queues.push(...nonEmptyQueues.filter((state) => {
      const hasSameName = ({ topic, queue }: QueueState): boolean =>
        topic === state.topic && queue === state.queue;
      if (defaultNamedQueues.some(hasSameName)) return false;
      // If an old and a new queue have the same name, the queue with consumers is the new queue. So the queue without
      // consumers is the leftover.
      const isReplaced = state.members === 0 &&
        brokerQueues.some((other) => hasSameName(other) && other.members > 0);
      return isReplaced || !sharedQueues.some(hasSameName);
    }));
  }
  return { queues, scheduled: scheduled.filter(({ topic }) => find(topic) !== undefined) };
}

/**
 * Logs a warning for each queue, and for the delayed events of each topic, that {@link findLeftEvents} finds. It never
 * throws.
 */
export async function warnOfLeftEvents(
  ownBroker: Broker,
  find: FindExternalBroker,
  { log, files }: { readonly log: Logger; readonly files: Platform["files"] },
): Promise<void> {
  try {
    // Do not query an SQLite broker whose file does not exist. The query would create the file, which a process with
    // only external topics does not need.
    if (ownBroker.name === "sqlite" && await files?.stat(ownBroker.address!) === undefined) return;
    const { queues, scheduled } = await findLeftEvents(ownBroker, find);
    const leftovers = [
      ...queues.map(({ topic, queue, waiting }) => ({ topic, queue, events: waiting })),
      ...scheduled.map(({ topic, count }) => ({ topic, eventsForLater: count })),
    ];
    for (const fields of leftovers) {
      log.warn(
        "events of an external topic wait on muon's own broker, and this process does not handle them; " +
          "run their subscriber without that external topic until they are handled",
        { ...fields, broker: ownBroker.name },
      );
    }
  } catch (error) {
    // This is no reason for a warning: the account may lack the permission to list queues, or the process may be
    // stopping.
    log.debug("the own broker cannot be asked for events of external topics", { error });
  }
}

/** Returns a string that is the same for all brokers on one server. */
export function brokerServerOf({ name, address }: Pick<Broker, "name" | "address">): string {
  return normalizedServerName(name, address).replace(DEFAULT_PORT, "");
}

/**
 * Distinguishes the dead letters of this mesh from those of other teams. Without a namespace, all teams that use muon
 * on an external topic store their dead letters in the same location.
 *
 * @module
 */

import { pinToNodeOptions, queryEachNode, registeredNodesOf } from "../../os/shared/registered_nodes.ts";
import type { NodeReadFailure } from "../../os/shared/recordings.ts";
import type { ServiceRecord } from "../../plugin.ts";
import type { Broker, DeadLetter } from "../../runtime/broker/broker.ts";
import { patternsOverlap } from "../../runtime/broker/rules.ts";
import { externalBrokerOf } from "../../runtime/broker/routes.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import type { Stats } from "../../runtime/server/debug.ts";
import type { CommandLine } from "../process/command_line.ts";

/** How long a node has to respond, in ms. */
const DEFAULT_NODE_TIMEOUT = 2_000;

/**
 * Returns a predicate for the dead letters on an external broker: whether a running service consumes the dead letter's
 * queue. The queues of the nodes in `unread` are unknown, and so count as another team's.
 */
export async function ownQueuesOn(
  line: Pick<CommandLine, "broker" | "caller">,
  external: Broker,
  { records, signal, timeout = DEFAULT_NODE_TIMEOUT }: {
    readonly records: readonly ServiceRecord[];
    readonly signal: AbortSignal;
    readonly timeout?: number | undefined;
  },
): Promise<{ readonly isOwn: (letter: DeadLetter) => boolean; readonly unread: readonly NodeReadFailure[] }> {
  const [broker, mesh] = [await line.broker(), await line.caller()];
  const isOnExternalBroker = (topic: string | undefined): boolean =>
    externalBrokerOf(broker, String(topic)) === external;
  const subscriberRecords = records.filter(({ endpoints }) =>
    endpoints.some(({ metadata }) => metadata.subscriber === "true" && isOnExternalBroker(metadata.topic))
  );
  const unreadNodes: NodeReadFailure[] = [];
  const subscriptionsPerNode = await queryEachNode(
    registeredNodesOf(subscriberRecords),
    async ({ record, node }) => {
      try {
        const options = { ...pinToNodeOptions(node), timeout, signal };
        const { traffic } = await mesh.call<Stats>(record.name, "Debug.Stats", undefined, options);
        return traffic.handled.filter(({ topic }) => isOnExternalBroker(topic));
      } catch (error) {
        signal.throwIfAborted();
        unreadNodes.push({ record, node, error: MuonError.from(error) });
        return [];
      }
    },
  );
  const subscriptions = subscriptionsPerNode.flat();
  // Match a named queue by its name alone, because a RabbitMQ queue can receive any topic. Match a subscription without
  // a queue by its topic.
  const isOwn = ({ topic, queue = "" }: DeadLetter): boolean =>
    subscriptions.some((subscription) =>
      subscription.queue === queue && (queue !== "" || patternsOverlap(subscription.topic, topic))
    );
  return { isOwn, unread: unreadNodes };
}

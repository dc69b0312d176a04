/**
 * Detects the kinds of queues in which muon cannot keep events safely. An operator or another program may have created
 * such a queue.
 *
 * @module
 */

import { messageOf } from "../../../runtime/base/model/errors.ts";
import { deadLetterExchangeIn, type QueueSettings } from "./policies.ts";
import { isDenied, type RabbitBrokerContext } from "./topology.ts";

const ACCEPT_LOSS_ADVICE =
  "Use a durable classic or quorum queue, or write durable: false in the subscription";

/** For each unsafe kind of queue, the part of a refusal that describes its effect on events, and the cure. */
export const UNSAFE_QUEUE_KINDS: Readonly<Record<"stream" | "transient" | "autoDelete", string>> = {
  stream:
    "is a stream: it keeps no position, so events are missed while no subscriber runs, and each reader gets " +
    "muon's retries. Use a durable classic or quorum queue",
  transient: `is not durable: a restart of RabbitMQ deletes it with its events. ${ACCEPT_LOSS_ADVICE}`,
  autoDelete:
    `has auto-delete: RabbitMQ deletes it with its events when its last subscriber stops. ${ACCEPT_LOSS_ADVICE}`,
};

/** The properties of an existing queue that muon can find out. */
export interface QueueFacts {
  /**
   * The description from {@link UNSAFE_QUEUE_KINDS} that applies to the queue.
   * @default {nothing is wrong, or the account cannot find that out}
   */
  readonly unsafeKind?: string | undefined;
  /** The name of the queue's dead letter exchange. @default {it has none, or the account cannot find that out} */
  readonly deadLetterExchange?: string | undefined;
}

/** Queries the server for the kind and the dead letter exchange of an existing queue. */
export async function inspectQueue(
  { rabbit, management }: RabbitBrokerContext,
  queue: string,
): Promise<QueueFacts> {
  const settings = await management?.queue(queue).catch((): undefined => undefined);
  if (settings !== undefined) return factsOfSettings(settings);
  try {
    await rabbit.use((channel) => channel.assertQueue(queue, { durable: true }));
    return {};
  } catch (error) {
    if (isDenied(error)) return {};
    // Read the queue's kind from the error of the failed declaration, because AMQP reveals it nowhere else. The server
    // names only the first difference, and checks these arguments first.
    const [, name = "", messageTail = ""] = /inequivalent arg '([\w-]+)'(.*)/s.exec(messageOf(error)) ?? [];
    if (name === "durable") return { unsafeKind: UNSAFE_QUEUE_KINDS.transient };
    if (name === "auto_delete") return { unsafeKind: UNSAFE_QUEUE_KINDS.autoDelete };
    if (name === "x-dead-letter-exchange") {
      return { deadLetterExchange: /current is (?:the value )?'(.*?)'/.exec(messageTail)?.[1] };
    }
    const isStream = /^x-(max-age|stream-)/.test(name) ||
      name === "x-queue-type" && /current is.*'stream'/.test(messageTail);
    return isStream ? { unsafeKind: UNSAFE_QUEUE_KINDS.stream } : {};
  }
}

function factsOfSettings(settings: QueueSettings): QueueFacts {
  if (settings.type === "stream") return { unsafeKind: UNSAFE_QUEUE_KINDS.stream };
  const deadLetterExchange = deadLetterExchangeIn(settings);
  if (settings.durable === false) return { unsafeKind: UNSAFE_QUEUE_KINDS.transient, deadLetterExchange };
  return { unsafeKind: settings.auto_delete ? UNSAFE_QUEUE_KINDS.autoDelete : undefined, deadLetterExchange };
}

/** Returns why a queue may drop rejected messages, or `undefined` if the queue has a working dead letter exchange. */
export async function rejectionRiskOf(
  { rabbit, management }: RabbitBrokerContext,
  { deadLetterExchange: name }: QueueFacts,
): Promise<string | undefined> {
  if (name === undefined) {
    const managementHint = management === undefined
      ? ". If it has one, add ?management= so that muon can see it"
      : "";
    return `has no dead letter exchange that muon can see: give it one, or remove that option${managementHint}`;
  }
  // Do not check the default exchange: it always exists, and the server refuses to be queried about it.
  const doesExchangeExist = name === "" ||
    await rabbit.find((channel) => channel.checkExchange(name))
      .catch((error) => isDenied(error) || Promise.reject(error));
  return doesExchangeExist
    ? undefined
    : `has the dead letter exchange "${name}", which does not exist: create it`;
}

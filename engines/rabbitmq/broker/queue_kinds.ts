/**
 * Finds the kinds of queues whose events muon cannot keep. An operator or another program may have created a queue.
 *
 * @module
 */

import { messageOf } from "../../../runtime/model/errors.ts";
import { deadLetterExchangeIn, type QueueSettings } from "./policies.ts";
import { isDenied, type Site } from "./topology.ts";

/** What each kind does to events. */
export const UNSAFE_KINDS = {
  stream:
    "is a stream: it keeps no position, so events are missed while no subscriber runs, and each reader gets muon's retries",
  transient: "is not durable: a restart of RabbitMQ deletes it with its events",
  autoDelete: "has auto-delete: RabbitMQ deletes it with its events when its last subscriber stops",
} as const;

/** What muon can see of a queue that exists. */
export interface QueueFacts {
  /** One of {@link UNSAFE_KINDS}. @default {nothing is wrong, or the account cannot find that out} */
  readonly unsafeKind?: string | undefined;
  /** The name of its exchange for dead letters. @default {it has none, or the account cannot find that out} */
  readonly deadLetterExchange?: string | undefined;
}

/** Asks the server about a queue that exists. */
export async function factsOf({ rabbit, management }: Site, queue: string): Promise<QueueFacts> {
  const settings = await management?.queue(queue).catch((): undefined => undefined);
  if (settings !== undefined) return factsIn(settings);
  try {
    await rabbit.use((channel) => channel.assertQueue(queue, { durable: true }));
    return {};
  } catch (error) {
    if (isDenied(error)) return {};
    // AMQP tells a queue's kind nowhere else. The server names only the first difference, and begins with these.
    const [, name = "", rest = ""] = /inequivalent arg '([\w-]+)'(.*)/s.exec(messageOf(error)) ?? [];
    if (name === "durable") return { unsafeKind: UNSAFE_KINDS.transient };
    if (name === "auto_delete") return { unsafeKind: UNSAFE_KINDS.autoDelete };
    if (name === "x-dead-letter-exchange") {
      return { deadLetterExchange: /current is (?:the value )?'(.*?)'/.exec(rest)?.[1] };
    }
    const isStream = /^x-(max-age|stream-)/.test(name) ||
      name === "x-queue-type" && /current is.*'stream'/.test(rest);
    return isStream ? { unsafeKind: UNSAFE_KINDS.stream } : {};
  }
}

function factsIn(settings: QueueSettings): QueueFacts {
  if (settings.type === "stream") return { unsafeKind: UNSAFE_KINDS.stream };
  const deadLetterExchange = deadLetterExchangeIn(settings);
  if (settings.durable === false) return { unsafeKind: UNSAFE_KINDS.transient, deadLetterExchange };
  return { unsafeKind: settings.auto_delete ? UNSAFE_KINDS.autoDelete : undefined, deadLetterExchange };
}

/** Returns why a queue may drop the messages that are rejected; `undefined` if it has an exchange for them. */
export async function rejectionRiskOf(
  { rabbit, management }: Site,
  { deadLetterExchange: name }: QueueFacts,
): Promise<string | undefined> {
  if (name === undefined) {
    const toSee = management === undefined ? ". If it has one, add ?management= so that muon can see it" : "";
    return `has no dead letter exchange that muon can see: give it one, or remove that option${toSee}`;
  }
  // The default exchange always exists, and the server refuses to be asked about it.
  const exists = name === "" ||
    await rabbit.find((channel) => channel.checkExchange(name))
      .catch((error) => isDenied(error) || Promise.reject(error));
  return exists ? undefined : `has the dead letter exchange "${name}", which does not exist: create it`;
}

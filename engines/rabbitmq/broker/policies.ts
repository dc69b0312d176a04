/**
 * Finds the RabbitMQ policies that can delete the messages of a queue.
 *
 * @module
 */

/** A queue's settings, as the management API returns them. RabbitMQ 3.10 omits the policies during the first seconds. */
export interface QueueSettings {
  /** The queue type, such as `classic` or `quorum`. */
  readonly type?: string;
  /** Whether the queue survives a restart of the server. */
  readonly durable?: boolean;
  /** Whether the queue is deleted when it loses its last consumer. */
  readonly auto_delete?: boolean;
  /** The arguments with which the queue was declared. */
  readonly arguments?: Readonly<Record<string, unknown>> | null;
  /** The name of the queue's policy. */
  readonly policy?: string | null;
  /** The name of the queue's operator policy. */
  readonly operator_policy?: string | null;
  /** The combined settings of the policy and the operator policy. */
  readonly effective_policy_definition?: Readonly<Record<string, unknown>> | null;
}

/** A queue whose policies muon checks. */
export interface WatchedQueue {
  /** The server's name of the queue. */
  readonly name: string;
  /** The kind of messages that muon stores in the queue. */
  readonly holds: "events" | "retries" | "dead letters";
}

/** Returns a warning if a policy can delete the messages of a queue, and otherwise `undefined`. */
export function policyWarning({ name, holds }: WatchedQueue, settings: QueueSettings): string | undefined {
  const keys = harmfulPolicyKeys(settings, holds).map((key) => `"${key}"`).join(" and ");
  if (keys === "") return undefined;
  const policyDescriptions = [
    settings.policy && `the policy "${settings.policy}"`,
    settings.operator_policy && `the operator policy "${settings.operator_policy}"`,
  ].filter(Boolean).join(" or ");
  return `RabbitMQ can delete the ${holds} in the queue "${name}", as ${policyDescriptions} sets ${keys}: exempt the queue`;
}

/** Returns the name of a queue's dead letter exchange, or `undefined` if the queue has none. */
export function deadLetterExchangeIn(settings: QueueSettings): string | undefined {
  const name = settings.arguments?.["x-dead-letter-exchange"] ??
    settings.effective_policy_definition?.["dead-letter-exchange"];
  return name === undefined ? undefined : String(name);
}

function harmfulPolicyKeys(settings: QueueSettings, holds: WatchedQueue["holds"]): readonly string[] {
  const policy = settings.effective_policy_definition ?? {};
  const declaredArguments = settings.arguments ?? {};
  const isQuorum = settings.type === "quorum";
  // On a quorum queue, the policy's overflow setting takes precedence. On a classic queue, the declared argument does.
  const overflow = isQuorum
    ? policy.overflow ?? declaredArguments["x-overflow"]
    : declaredArguments["x-overflow"] ?? policy.overflow;
  const dropsHead = (overflow ?? "drop-head") === "drop-head";
  const forwardsDroppedMessages = holds !== "dead letters" && deadLetterExchangeIn(settings) !== undefined;
  const isHarmfulByKey: Readonly<Record<string, boolean>> = {
    "expires": true,
    "message-ttl": !forwardsDroppedMessages,
    "max-length": dropsHead && !forwardsDroppedMessages,
    "max-length-bytes": dropsHead && !forwardsDroppedMessages,
    "delivery-limit": isQuorum && !forwardsDroppedMessages && Number(policy["delivery-limit"]) >= 0,
    // At-least-once dead-lettering needs the overflow `reject-publish`. With any other overflow, the server does not
    // wait until the target queue has confirmed a message.
    "overflow": declaredArguments["x-dead-letter-strategy"] === "at-least-once" &&
      overflow !== "reject-publish",
  };
  return Object.keys(isHarmfulByKey).filter((key) => isHarmfulByKey[key] && policy[key] !== undefined);
}

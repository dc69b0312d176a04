/**
 * Says which policies can delete the messages of a queue.
 *
 * @module
 */

/** What the management API says about a queue. RabbitMQ 3.10 leaves out the policies for the first seconds. */
export interface QueueSettings {
  /** `classic` or `quorum`. */
  readonly type?: string;
  /** Whether it survives a restart of the server. */
  readonly durable?: boolean;
  /** Whether it is deleted with its last consumer. */
  readonly auto_delete?: boolean;
  /** What the queue was declared with. */
  readonly arguments?: Readonly<Record<string, unknown>> | null;
  /** Name of its policy. */
  readonly policy?: string | null;
  /** Name of its operator policy. */
  readonly operator_policy?: string | null;
  /** The keys of both policies. */
  readonly effective_policy_definition?: Readonly<Record<string, unknown>> | null;
}

/** A queue, and what muon keeps in it. */
export interface WatchedQueue {
  /** The server's name of the queue. */
  readonly name: string;
  /** What it holds. */
  readonly holds: "events" | "retries" | "dead letters";
}

/** Returns the warning about a queue, or `undefined` if no policy deletes its messages. */
export function policyWarning({ name, holds }: WatchedQueue, settings: QueueSettings): string | undefined {
  const keys = harmfulKeys(settings, holds).map((key) => `"${key}"`).join(" and ");
  if (keys === "") return undefined;
  const policies = [
    settings.policy && `the policy "${settings.policy}"`,
    settings.operator_policy && `the operator policy "${settings.operator_policy}"`,
  ].filter(Boolean).join(" or ");
  return `RabbitMQ can delete the ${holds} in the queue "${name}", as ${policies} sets ${keys}: exempt the queue`;
}

/** Returns the name of a queue's exchange for dead letters, or `undefined` if it has none. */
export function deadLetterExchangeIn(settings: QueueSettings): string | undefined {
  const name = settings.arguments?.["x-dead-letter-exchange"] ??
    settings.effective_policy_definition?.["dead-letter-exchange"];
  return name === undefined ? undefined : String(name);
}

function harmfulKeys(settings: QueueSettings, holds: WatchedQueue["holds"]): readonly string[] {
  const policy = settings.effective_policy_definition ?? {};
  const declared = settings.arguments ?? {};
  const isQuorum = settings.type === "quorum";
  // On a quorum queue the policy's overflow wins, and on a classic queue the declared one.
  const overflow = isQuorum
    ? policy.overflow ?? declared["x-overflow"]
    : declared["x-overflow"] ?? policy.overflow;
  const dropsHead = (overflow ?? "drop-head") === "drop-head";
  const passesOn = holds !== "dead letters" && deadLetterExchangeIn(settings) !== undefined;
  const harms: Readonly<Record<string, boolean>> = {
    "expires": true,
    "message-ttl": !passesOn,
    "max-length": dropsHead && !passesOn,
    "max-length-bytes": dropsHead && !passesOn,
    "delivery-limit": isQuorum && !passesOn && Number(policy["delivery-limit"]) >= 0,
    // With any other overflow, the server does not wait until the next queue has confirmed a message.
    "overflow": declared["x-dead-letter-strategy"] === "at-least-once" && overflow !== "reject-publish",
  };
  return Object.keys(harms).filter((key) => harms[key] && policy[key] !== undefined);
}

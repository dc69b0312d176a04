/**
 * What the brokers without their own server support, and how they queue and retry.
 *
 * @module
 */

import { checkTopicName, isPattern, patternRefusal, retryProblem } from "../../base/model/definition.ts";
import { MuonError } from "../../base/model/errors.ts";
import { type NumberRule, numbersOf, type RetryPolicy } from "../../base/model/policy.ts";
import { BROKER_ABILITIES, brokersInsteadOf, mayAcceptPattern } from "./abilities.ts";
import type { Broker, BrokerAbilities, SubscribeOptions } from "../broker.ts";
import { redact } from "../../base/log/redact.ts";
import { backoff } from "../../base/util/backoff.ts";

/** Maximum length of the reason that is stored with a retry or a dead letter. */
const MAX_REASON_LENGTH = 4_096;

/**
 * Delivery policy of brokers that queue in memory. `attempts` (3) counts the deliveries to one subscription, before
 * another member of the queue receives the message. `backoff` is 100 ms, `maxBackoff` 10 s.
 */
export interface DeliveryPolicy extends RetryPolicy {
  /** Maximum number of messages that wait for one subscription, including retries. @default {1024} */
  readonly capacity: number;
  /**
   * Maximum total size of their bodies, in bytes. A larger message is accepted if nothing else waits.
   *
   * @default {67_108_864}
   */
  readonly capacityBytes: number;
  /** How long a closing subscription waits for other members to take its remaining messages, in ms. @default {5000} */
  readonly handover: number;
}

/** The defaults of {@link DeliveryPolicy}. */
export const DELIVERY_POLICY: DeliveryPolicy = {
  attempts: 3,
  backoff: 100,
  maxBackoff: 10_000,
  capacity: 1_024,
  capacityBytes: 67_108_864,
  handover: 5_000,
};

/** Retry policy of brokers that store messages. It covers 7 to 14 minutes. */
export const STORED_RETRY: RetryPolicy = { attempts: 20, backoff: 1_000, maxBackoff: 60_000 };

/**
 * Returns the delay before a message is delivered again, in ms. It grows exponentially, and up to half of it is left
 * out at random.
 *
 * @param policy First and maximum delay.
 * @param failed Number of failed deliveries, from 1.
 * @param chance A random number from 0 to 1.
 *
 * @example
 * ```ts
 * retryDelay({ backoff: 1_000, maxBackoff: 60_000 }, 3, 0.5); // 3000
 * ```
 */
export function retryDelay(
  policy: Pick<RetryPolicy, "backoff" | "maxBackoff">,
  failed: number,
  chance: number,
): number {
  return backoff({ first: policy.backoff, longest: policy.maxBackoff }, failed) * (1 + chance) / 2;
}

const RULES: Readonly<Record<keyof DeliveryPolicy, NumberRule>> = {
  attempts: { from: 1, whole: true, endless: true },
  backoff: { from: 0 },
  maxBackoff: { from: 0 },
  capacity: { from: 0, endless: true },
  capacityBytes: { from: 0, endless: true },
  handover: { from: 0 },
};

/**
 * Adds the default values to a partial delivery policy.
 *
 * @throws {RangeError} If a value is out of range. The message names the field and its value.
 */
export function deliveryPolicyOf(given: Partial<DeliveryPolicy> | null | undefined): DeliveryPolicy {
  return numbersOf(given, { defaults: DELIVERY_POLICY, rules: RULES, of: "policy" });
}

/** What the in-memory brokers support: queueing, retries, and passing messages to other members. */
export const INBOX_ABILITIES: BrokerAbilities = BROKER_ABILITIES.http!;

/** Says why a broker without `can.postpone` refuses a subscription that relies on postponing. */
export function postponeRefusal(topic: string, broker: string): string {
  return `events of "${topic}" must wait for their turn, and the ${broker} broker cannot postpone an event without using up an attempt`;
}

/**
 * Checks that a broker supports what a subscriber asks for.
 *
 * @param broker The broker.
 * @throws {MuonError} `unimplemented`, if the broker does not support an option, or patterns as topics.
 * @throws {TypeError} If the topic name is invalid, or the queue is the empty string.
 * @throws {RangeError} If the concurrency is not a whole number from 1.
 *
 * @example
 * ```ts
 * async subscribe(topic, handle, options) {
 *   checkSubscribe(this, { ...options, topic });
 * ```
 */
export function checkSubscribe(
  broker: Pick<Broker, "name" | "can">,
  { topic, queue, durable, concurrency, retry, from, postpones }: SubscribeOptions & {
    readonly topic: string;
  },
): void {
  const { name, can } = broker;
  checkTopicName(topic);
  if (isPattern(topic) && !mayAcceptPattern(broker)) {
    throw new MuonError("unimplemented", patternRefusal(topic, name), { id: "muon.broker" });
  }
  if (durable === true && !can.durable && !can.simulatesDurable) {
    throw new MuonError(
      "unimplemented",
      `the ${name} broker does not keep events for subscribers that are not running: it cannot make a subscription durable` +
        brokersInsteadOf(broker, "durable"),
      { id: "muon.broker" },
    );
  }
  if (from !== undefined && from !== "new" && !can.replay) {
    throw new MuonError(
      "unimplemented",
      `the ${name} broker does not keep events: a subscription can only begin with new ones${
        brokersInsteadOf(broker, "replay")
      }`,
      { id: "muon.broker" },
    );
  }
  if (postpones === true && can.postpone !== true) {
    throw new MuonError(
      "unimplemented",
      postponeRefusal(topic, name) + brokersInsteadOf(broker, "postpone"),
      {
        id: "muon.broker",
      },
    );
  }
  const problem = retryProblem(retry);
  if (problem !== undefined) throw new RangeError(`Subscription to "${topic}": ${problem}`);
  if (queue === "") throw new TypeError("Queue of a subscription must not be empty; leave it out for none");
  if (concurrency !== undefined && (!Number.isInteger(concurrency) || concurrency < 1)) {
    throw new RangeError(
      `Concurrency of a subscription must be a whole number from 1: current value is ${concurrency}`,
    );
  }
}

/** Returns the reason of a failed delivery as a broker stores it: shortened, and with secrets redacted. */
export function storableReason(reason: string): string {
  return redact(reason).slice(0, MAX_REASON_LENGTH).toWellFormed();
}

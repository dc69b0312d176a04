/**
 * Stores dead letters in a topic, with a subscription that retains them. Pub/Sub cannot list messages, so listing pulls
 * the dead letters and then returns them to the subscription.
 *
 * @module
 */

import { Semaphore } from "../../../runtime/base/util/semaphore.ts";
import type { DeadLetter, Message } from "../../../runtime/broker/broker.ts";
import {
  LetterNotRemoved,
  type LetterStore,
  occurrenceOf,
  type StoredLetter,
} from "../../../runtime/broker/rules.ts";
import { type EnvelopeRule, readNative, writeNative } from "../../../runtime/broker/native.ts";
import { EngineError } from "../../../runtime/base/system/server_errors.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import { looseText, plainBytes, utf8 } from "../../../runtime/base/util/bytes.ts";
import type { PubSubNames } from "./address.ts";
import {
  GRPC_CODES,
  ignoreGrpcCodes,
  publishTimeOf,
  type PubSubApi,
  type PulledMessage,
  type Subscription,
} from "./api.ts";
import { type PubSubPublisher, toPubSubMessage } from "./publisher.ts";

/** The maximum number of dead letters, and of their bytes, that one scan pulls. */
const [MAX_SCAN_COUNT, MAX_SCAN_BYTES] = [10_000, 64 * 1_048_576];
/**
 * Matches the attributes that a dead letter has in addition to its event's headers. muon adds some, and Pub/Sub's
 * dead-letter policy adds others.
 */
const DEAD_LETTER_ATTRIBUTE_PATTERN = /^(Muon-Letter-|CloudPubSubDeadLetter)/;

/** Converts a pulled Pub/Sub delivery to a muon message. */
export function messageOfDelivery(
  topic: string,
  pulledMessage: PulledMessage,
  envelope: EnvelopeRule | undefined,
  header = pulledMessage.message.attributes,
): Message {
  const { data, orderingKey, messageId: id } = pulledMessage.message;
  // Add the publish time to identify the message: a message id is unique only within a topic, and the topic may be
  // deleted and created again.
  const occurrence = occurrenceOf(publishTimeOf(pulledMessage));
  return readNative(topic, {
    header,
    body: plainBytes(data),
    key: orderingKey || undefined,
    id,
    occurrence,
    envelope,
  });
}

/** The dead-letter store on Pub/Sub, which all processes share. */
export class PubSubDeadLetters implements LetterStore {
  /**
   * Warnings about subscription settings that can make Pub/Sub delete dead letters, from the last call of
   * {@link inspect}.
   */
  warnings: readonly string[] = [];
  readonly #log: Logger;
  readonly #client: PubSubApi;
  readonly #names: PubSubNames;
  readonly #publisher: PubSubPublisher;
  readonly #envelopeRule: EnvelopeRule | undefined;
  /** For each dead letter of the last listing, by its id: the subscription that dead-lettered the message. */
  #sourceSubscriptions = new Map<string, string>();
  #addedSinceListing = 0;
  readonly #scans = new Semaphore(1);

  constructor(
    client: PubSubApi,
    { names, publisher, log, envelope }: {
      readonly names: PubSubNames;
      readonly publisher: PubSubPublisher;
      readonly log: Logger;
      readonly envelope: EnvelopeRule | undefined;
    },
  ) {
    this.#log = log;
    this.#envelopeRule = envelope;
    this.#client = client;
    this.#names = names;
    this.#publisher = publisher;
  }

  /**
   * The number of dead letters that this process knows of. Pub/Sub cannot count them, so the number changes only when
   * this process stores, lists or removes dead letters.
   */
  get size(): number {
    return this.#sourceSubscriptions.size + this.#addedSinceListing;
  }

  /**
   * Returns the subscription that retains the dead letters, and updates {@link warnings} from its settings. Returns
   * `"unknown"` if the account is not allowed to read the settings.
   */
  async inspect(): Promise<Subscription | "missing" | "unknown"> {
    const id = this.#names.deadLetterTopic;
    const foundSubscription = await this.#client.find(id).then(
      (foundSubscription) => foundSubscription ?? "missing" as const,
      ignoreGrpcCodes(GRPC_CODES.denied),
    ) ??
      "unknown";
    const settings = typeof foundSubscription === "string" ? [] : harmfulSettings(foundSubscription);
    this.warnings = settings.map((setting) =>
      `the subscription "${id}" has ${setting}, so Pub/Sub may delete dead letters: remove that setting`
    );
    return foundSubscription;
  }

  /**
   * Creates the dead-letter topic and its subscription if they are missing. A topic without a subscription would drop
   * the dead letters.
   */
  async prepare(): Promise<void> {
    const id = this.#names.deadLetterTopic;
    const foundSubscription = await this.inspect();
    if (typeof foundSubscription !== "string") return;
    // If the account may neither read nor create the subscription, assume that an operator has created it.
    await this.#client.subscribe(id, id, { ackDeadlineSeconds: 60 }).catch(
      foundSubscription === "unknown" ? ignoreGrpcCodes(GRPC_CODES.denied) : undefined,
    );
  }

  /** Stores a dead letter, and records which subscription has failed to handle the message. */
  async add(subscription: string, deadLetter: Omit<DeadLetter, "time">): Promise<void> {
    const { topic, queue, attempts, reason, message } = deadLetter;
    const { header, body } = writeNative(topic, message);
    const attributes = {
      ...header,
      "Muon-Letter-Subscription": subscription,
      "Muon-Letter-Attempts": `${attempts}`,
      "Muon-Letter-Reason": looseText(utf8(reason).subarray(0, 1_020)),
      ...queue !== undefined && { "Muon-Letter-Queue": queue },
    };
    await this.prepare();
    await this.#publisher.publish(this.#names.deadLetterTopic, { data: body, attributes, orderingKey: "" });
    this.#addedSinceListing++;
  }

  async *list(): AsyncGenerator<StoredLetter, void> {
    const oldestFirst = (await this.#scanDeadLetters()).toSorted((a, b) =>
      publishTimeOf(a) - publishTimeOf(b)
    );
    for (const pulledMessage of oldestFirst) {
      yield { id: pulledMessage.message.messageId, letter: deadLetterOf(pulledMessage, this.#envelopeRule) };
    }
  }

  async remove(id: string): Promise<boolean> {
    return (await this.#scanDeadLetters({ id, use: () => Promise.resolve() })).some(({ message }) =>
      message.messageId === id
    );
  }

  async redrive(id: string, { topic, message }: DeadLetter): Promise<"delivered" | "missing" | "closed"> {
    const client = this.#client;
    const sourceSubscription = this.#sourceSubscriptions.get(id);
    if (sourceSubscription === undefined) return "missing";
    const subscription = await client.find(sourceSubscription);
    if (subscription === undefined) return "closed";
    const redriveId = this.#names.redrive(sourceSubscription);
    const {
      ackDeadlineSeconds = 10,
      enableMessageOrdering = false,
      expirationPolicy = {},
      deadLetterPolicy = null,
    } = subscription;
    let isSent = false;
    const redriveMessage = async (): Promise<void> => {
      if (await client.find(redriveId) === undefined) {
        await client.subscribe(redriveId, redriveId, {
          ackDeadlineSeconds,
          enableMessageOrdering,
          expirationPolicy,
          deadLetterPolicy,
        });
      }
      await this.#publisher.publish(redriveId, toPubSubMessage(topic, message));
      isSent = true;
    };
    await this.#scanDeadLetters({ id, use: redriveMessage }).catch((error) => {
      throw isSent ? new LetterNotRemoved(message.id, error) : error;
    });
    return isSent ? "delivered" : "missing";
  }

  /**
   * Pulls the dead letters, and then returns them to the subscription. If the dead letter with the id `wanted.id` is
   * found, the scan calls `wanted.use` and then deletes that dead letter instead of returning it.
   */
  #scanDeadLetters(
    wanted?: { readonly id: string; readonly use: () => Promise<void> },
  ): Promise<PulledMessage[]> {
    const client = this.#client;
    const { deadLetterTopic } = this.#names;
    return this.#scans.run(async () => {
      const subscription = await this.inspect();
      if (typeof subscription !== "string" && subscription.deadLetterPolicy) {
        const reason =
          `listing dead letters would use up their deliveries: remove the dead letter policy of the subscription "${deadLetterTopic}"`;
        throw new EngineError("refused", reason, { engine: "PubSub", servers: client.text });
      }
      const pulledById = new Map<string, PulledMessage>();
      let bytes = 0;
      let removedMessage: PulledMessage | undefined;
      try {
        for (
          let previousSize = -1;
          pulledById.size > previousSize && pulledById.size < MAX_SCAN_COUNT && bytes < MAX_SCAN_BYTES;
        ) {
          previousSize = pulledById.size;
          for (
            const pulledMessage of await client.pullPresent(deadLetterTopic, 1_000).catch(
              ignoreGrpcCodes(GRPC_CODES.missing),
            ) ?? []
          ) {
            pulledById.set(pulledMessage.message.messageId, pulledMessage);
            bytes += pulledMessage.message.data.length;
          }
          const wantedMessage = wanted && pulledById.get(wanted.id);
          if (wantedMessage === undefined) continue;
          await wanted!.use();
          await client.settle(deadLetterTopic, [wantedMessage.ackId]);
          removedMessage = wantedMessage;
          this.#sourceSubscriptions.delete(wanted!.id);
          break;
        }
      } finally {
        await client.settle(
          deadLetterTopic,
          [...pulledById.values()].filter((pulledMessage) => pulledMessage !== removedMessage).map((
            { ackId },
          ) => ackId),
          0,
        );
      }
      if (wanted === undefined) {
        this.#sourceSubscriptions = new Map(
          Array.from(pulledById, ([id, pulledMessage]) => [id, sourceSubscriptionOf(pulledMessage)]),
        );
        this.#addedSinceListing = 0;
        if (pulledById.size >= MAX_SCAN_COUNT || bytes >= MAX_SCAN_BYTES) {
          this.#log.warn("there may be more dead letters than Pub/Sub can list at a time", {
            listed: pulledById.size,
          });
        }
      }
      return [...pulledById.values()];
    });
  }
}

function harmfulSettings({ expirationPolicy, deadLetterPolicy, filter }: Subscription): string[] {
  return [
    // By default, Pub/Sub deletes a subscription that nobody has pulled from for 31 days.
    ...expirationPolicy?.ttl ? ["an expiration period"] : [],
    ...deadLetterPolicy ? ["a dead letter policy"] : [],
    ...filter ? ["a filter"] : [],
  ];
}

function sourceSubscriptionOf({ message: { attributes } }: PulledMessage): string {
  return attributes["Muon-Letter-Subscription"] ?? attributes.CloudPubSubDeadLetterSourceSubscription ??
    "unknown";
}

function deadLetterOf(pulledMessage: PulledMessage, envelope: EnvelopeRule | undefined): DeadLetter {
  const { attributes } = pulledMessage.message;
  const topic = attributes["Micro-Topic"] ?? "unknown";
  const header = Object.fromEntries(
    Object.entries(attributes).filter(([name]) => !DEAD_LETTER_ATTRIBUTE_PATTERN.test(name)),
  );
  return {
    topic,
    queue: attributes["Muon-Letter-Queue"] ?? attributes.CloudPubSubDeadLetterSourceSubscription,
    message: messageOfDelivery(topic, pulledMessage, envelope, header),
    attempts:
      Number(attributes["Muon-Letter-Attempts"] ?? attributes.CloudPubSubDeadLetterSourceDeliveryCount) || 0,
    reason: attributes["Muon-Letter-Reason"] ??
      "Pub/Sub has given it up, by the dead letter policy of its subscription",
    time: publishTimeOf(pulledMessage),
  };
}

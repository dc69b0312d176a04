/**
 * Dead letters: a topic, and a subscription that keeps its messages. Pub/Sub cannot list them, so they are pulled and
 * given back.
 *
 * @module
 */

import type { DeadLetter, Message } from "../../../runtime/broker/broker.ts";
import { occurrenceOf } from "../../../runtime/broker/event_identity.ts";
import { type EnvelopeRule, readNative, writeNative } from "../../../runtime/broker/native.ts";
import {
  LetterNotRemoved,
  type LetterStore,
  type StoredLetter,
} from "../../../runtime/broker/stored_letters.ts";
import { EngineError } from "../../../runtime/engine_support/errors.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import { looseText, plainBytes, utf8 } from "../../../runtime/util/bytes.ts";
import type { Names } from "./address.ts";
import { CODES, type PubSubLink, type Pulled, type Subscription, timeOf, unless } from "./link.ts";
import { outgoing, type Publisher } from "./publisher.ts";

/** Most letters, and bytes, that are looked at together. */
const [MOST, MOST_BYTES] = [10_000, 64 * 1_048_576];
/** Attributes of a letter besides those of its event: muon's, and those that a dead letter policy adds. */
const ADDED = /^(Muon-Letter-|CloudPubSubDeadLetter)/;

/** Returns the message that a delivery has. */
export function messageOf(
  topic: string,
  pulled: Pulled,
  envelope: EnvelopeRule | undefined,
  header = pulled.message.attributes,
): Message {
  const { data, orderingKey, messageId: id } = pulled.message;
  // An id is unique only within a topic, which may be created again.
  const occurrence = occurrenceOf(timeOf(pulled));
  return readNative(topic, {
    header,
    body: plainBytes(data),
    key: orderingKey || undefined,
    id,
    occurrence,
    envelope,
  });
}

/** The dead letters of all processes. */
export class PubSubLetters implements LetterStore {
  /** The settings with which Pub/Sub deletes letters, as {@link inspect} has last found them. */
  warnings: readonly string[] = [];
  readonly #log: Logger;
  readonly #link: PubSubLink;
  readonly #names: Names;
  readonly #publisher: Publisher;
  readonly #envelope: EnvelopeRule | undefined;
  /** The subscription that has given up each letter that was listed last. */
  #sources = new Map<string, string>();
  #added = 0;
  #looking: Promise<unknown> = Promise.resolve();

  constructor(
    link: PubSubLink,
    { names, publisher, log, envelope }: {
      readonly names: Names;
      readonly publisher: Publisher;
      readonly log: Logger;
      readonly envelope: EnvelopeRule | undefined;
    },
  ) {
    this.#log = log;
    this.#envelope = envelope;
    this.#link = link;
    this.#names = names;
    this.#publisher = publisher;
  }

  /** Pub/Sub cannot count letters, so this changes only when this process stores, lists or removes some. */
  get size(): number {
    return this.#sources.size + this.#added;
  }

  /** Returns the subscription that keeps the letters, and checks it. `unknown`: the account may not look at it. */
  async inspect(): Promise<Subscription | "missing" | "unknown"> {
    const id = this.#names.letters;
    const found =
      await this.#link.find(id).then((found) => found ?? "missing" as const, unless(CODES.denied)) ??
        "unknown";
    const settings = typeof found === "string" ? [] : harmfulSettings(found);
    this.warnings = settings.map((setting) =>
      `the subscription "${id}" has ${setting}, so Pub/Sub may delete dead letters: remove that setting`
    );
    return found;
  }

  /** Creates the topic and the subscription if they are missing. A topic alone would drop the letters. */
  async prepare(): Promise<void> {
    const id = this.#names.letters;
    const found = await this.inspect();
    if (typeof found !== "string") return;
    // An account that may neither look nor create has to rely on its operator.
    await this.#link.subscribe(id, id, { ackDeadlineSeconds: 60 }).catch(
      found === "unknown" ? unless(CODES.denied) : undefined,
    );
  }

  /** Stores a letter that a subscription has given up. */
  async add(subscription: string, letter: Omit<DeadLetter, "time">): Promise<void> {
    const { topic, queue, attempts, reason, message } = letter;
    const { header, body } = writeNative(topic, message);
    const attributes = {
      ...header,
      "Muon-Letter-Subscription": subscription,
      "Muon-Letter-Attempts": `${attempts}`,
      "Muon-Letter-Reason": looseText(utf8(reason).subarray(0, 1_020)),
      ...queue !== undefined && { "Muon-Letter-Queue": queue },
    };
    await this.prepare();
    await this.#publisher.publish(this.#names.letters, { data: body, attributes, orderingKey: "" });
    this.#added++;
  }

  async *list(): AsyncGenerator<StoredLetter, void> {
    const all = (await this.#look()).toSorted((a, b) => timeOf(a) - timeOf(b));
    for (const pulled of all) {
      yield { id: pulled.message.messageId, letter: letterOf(pulled, this.#envelope) };
    }
  }

  async remove(id: string): Promise<boolean> {
    return (await this.#look({ id, use: () => Promise.resolve() })).some(({ message }) =>
      message.messageId === id
    );
  }

  async redrive(id: string, { topic, message }: DeadLetter): Promise<"delivered" | "missing" | "closed"> {
    const link = this.#link;
    const source = this.#sources.get(id);
    if (source === undefined) return "missing";
    const subscription = await link.find(source);
    if (subscription === undefined) return "closed";
    const own = this.#names.redrive(source);
    const {
      ackDeadlineSeconds = 10,
      enableMessageOrdering = false,
      expirationPolicy = {},
      deadLetterPolicy = null,
    } = subscription;
    let isSent = false;
    const use = async (): Promise<void> => {
      if (await link.find(own) === undefined) {
        await link.subscribe(own, own, {
          ackDeadlineSeconds,
          enableMessageOrdering,
          expirationPolicy,
          deadLetterPolicy,
        });
      }
      await this.#publisher.publish(own, outgoing(topic, message));
      isSent = true;
    };
    await this.#look({ id, use }).catch((error) => {
      throw isSent ? new LetterNotRemoved(message.id, error) : error;
    });
    return isSent ? "delivered" : "missing";
  }

  /** Pulls the letters, and gives them back. One that is wanted is deleted instead, after it was used. */
  #look(wanted?: { readonly id: string; readonly use: () => Promise<void> }): Promise<Pulled[]> {
    const link = this.#link;
    const { letters } = this.#names;
    const looking = this.#looking.then(async () => {
      const subscription = await this.inspect();
      if (typeof subscription !== "string" && subscription.deadLetterPolicy) {
        const reason =
          `listing dead letters would use up their deliveries: remove the dead letter policy of the subscription "${letters}"`;
        throw new EngineError("refused", reason, { engine: "PubSub", servers: link.text });
      }
      const held = new Map<string, Pulled>();
      let bytes = 0;
      let used: Pulled | undefined;
      try {
        for (let size = -1; held.size > size && held.size < MOST && bytes < MOST_BYTES;) {
          size = held.size;
          for (const pulled of await link.pullPresent(letters, 1_000).catch(unless(CODES.missing)) ?? []) {
            held.set(pulled.message.messageId, pulled);
            bytes += pulled.message.data.length;
          }
          const found = wanted && held.get(wanted.id);
          if (found === undefined) continue;
          await wanted!.use();
          await link.settle(letters, [found.ackId]);
          used = found;
          this.#sources.delete(wanted!.id);
          break;
        }
      } finally {
        await link.settle(
          letters,
          [...held.values()].filter((one) => one !== used).map(({ ackId }) => ackId),
          0,
        );
      }
      if (wanted === undefined) {
        this.#sources = new Map(Array.from(held, ([id, pulled]) => [id, sourceOf(pulled)]));
        this.#added = 0;
        if (held.size >= MOST || bytes >= MOST_BYTES) {
          this.#log.warn("there may be more dead letters than Pub/Sub can list at a time", {
            listed: held.size,
          });
        }
      }
      return [...held.values()];
    });
    this.#looking = looking.catch(() => {});
    return looking;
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

function sourceOf({ message: { attributes } }: Pulled): string {
  return attributes["Muon-Letter-Subscription"] ?? attributes.CloudPubSubDeadLetterSourceSubscription ??
    "unknown";
}

function letterOf(pulled: Pulled, envelope: EnvelopeRule | undefined): DeadLetter {
  const { attributes } = pulled.message;
  const topic = attributes["Micro-Topic"] ?? "unknown";
  const header = Object.fromEntries(Object.entries(attributes).filter(([name]) => !ADDED.test(name)));
  return {
    topic,
    queue: attributes["Muon-Letter-Queue"] ?? attributes.CloudPubSubDeadLetterSourceSubscription,
    message: messageOf(topic, pulled, envelope, header),
    attempts:
      Number(attributes["Muon-Letter-Attempts"] ?? attributes.CloudPubSubDeadLetterSourceDeliveryCount) || 0,
    reason: attributes["Muon-Letter-Reason"] ??
      "Pub/Sub has given it up, by the dead letter policy of its subscription",
    time: timeOf(pulled),
  };
}

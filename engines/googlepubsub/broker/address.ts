/**
 * Parses the address of a project in Google Cloud Pub/Sub, and builds the ids of muon's topics and subscriptions in
 * that project.
 *
 * @module
 */

import { ENVELOPE_RULE_PATTERN, type EnvelopeRule, envelopeRuleOf } from "../../../runtime/broker/native.ts";
import {
  type AddressFormat,
  BOOLEAN_VALUE,
  parseAddress,
} from "../../../runtime/base/system/server_address.ts";
import { toHex, utf8 } from "../../../runtime/base/util/bytes.ts";
import { fnv1a64 } from "../../../runtime/base/util/fnv.ts";

const PROJECT_ID_PATTERN = /^[a-z][a-z\d.:-]*$/;
const ADDRESS_FORMAT: AddressFormat = {
  engine: "Pub/Sub",
  usage: "a project's id, or host:port/project",
  port: 443,
  schemes: { googlepubsub: { secure: false } },
  path: PROJECT_ID_PATTERN,
  options: { subscriptions: /^(topic|plain)$/, ordered: BOOLEAN_VALUE, envelope: ENVELOPE_RULE_PATTERN },
};
/** Matches the topic ids and subscription ids that Pub/Sub allows. */
const VALID_ID_PATTERN = /^(?!goog)[a-z][\w.~+%-]{2,254}$/i;
const RESERVED_NAME_PATTERN = /^muon\.(ns\.|redrive\.|listener\.|format\.|dead-letters$)/;

/** The settings that are parsed from a Pub/Sub address. */
export interface PubSubAddress {
  /** The id of the Google Cloud project. If `undefined`, the project comes from the environment. */
  readonly project: string | undefined;
  /** The API endpoint, as `host:port`. If `undefined`, Google's default endpoint or `PUBSUB_EMULATOR_HOST` is used. */
  readonly endpoint: string | undefined;
  /** Whether a subscription's id is only the queue name, instead of `queue.topic`. */
  readonly usesPlainQueueNames: boolean;
  /** Whether events with the same key are delivered in order. */
  readonly ordered: boolean;
  /** The rule that decides which message bodies are decoded as a Go Micro envelope. */
  readonly envelope?: EnvelopeRule | undefined;
}

/**
 * Parses a Pub/Sub address.
 *
 * @throws {TypeError} If the address is invalid.
 */
export function parsePubSubAddress(address: string | undefined): PubSubAddress {
  if (address === undefined) {
    return { project: undefined, endpoint: undefined, usesPlainQueueNames: false, ordered: true };
  }
  const { servers, text, user, password, path, options } = parseAddress(address, ADDRESS_FORMAT);
  const { host, port } = servers[0]!;
  if (host === "projects") {
    throw new TypeError(`Address of Pub/Sub must be ${ADDRESS_FORMAT.usage}: leave out "projects/"`);
  }
  const isProjectId = path === "" && port === ADDRESS_FORMAT.port && /^[a-z][a-z\d-]*$/.test(host);
  if (user !== "" || password !== "" || servers.length > 1 || host.includes(":")) {
    throw new TypeError(
      `Address of Pub/Sub must be ${ADDRESS_FORMAT.usage}, with one host and no login: set GOOGLE_APPLICATION_CREDENTIALS for that`,
    );
  }
  return {
    project: isProjectId ? host : path || undefined,
    endpoint: isProjectId ? undefined : text,
    usesPlainQueueNames: options.get("subscriptions") === "plain",
    ordered: options.get("ordered") !== "false",
    envelope: envelopeRuleOf(options),
  };
}

/** Builds the Pub/Sub topic ids and subscription ids for one muon namespace. */
export class PubSubNames {
  /** The id of the dead-letter topic. The subscription that retains the dead letters has the same id. */
  readonly deadLetterTopic: string;
  /**
   * The id of the format marker. If a subscription with this id exists, a later release of muon has changed the storage
   * format.
   */
  readonly formatMarker: string;
  readonly #prefix: string;
  readonly #usesPlainQueueNames: boolean;

  constructor(namespace: string | undefined, plain: boolean) {
    this.#prefix = namespace === undefined ? "" : `muon.ns.${namespace}.`;
    this.#usesPlainQueueNames = plain;
    this.deadLetterTopic = `${this.#prefix}muon.dead-letters`;
    this.formatMarker = `${this.#prefix}muon.format.2`;
  }

  /**
   * Returns the Pub/Sub id of a muon topic.
   *
   * @throws {TypeError} If Pub/Sub does not allow the id, or muon reserves the name.
   */
  topic(topic: string): string {
    return this.#validatedId("topic", topic);
  }

  /**
   * Returns the id of a queue's subscription.
   *
   * @throws {TypeError} If Pub/Sub does not allow the id, or muon reserves the name.
   */
  subscription(topic: string, queue: string): string {
    const escapedQueue = queue.replace(/[^\w.~+-]+/g, (text) => toHex(utf8(text)).replace(/../g, "%$&"));
    return this.#validatedId(
      "subscription",
      this.#usesPlainQueueNames ? escapedQueue : `${escapedQueue}.${topic}`,
    );
  }

  /** Returns the id of the temporary Pub/Sub subscription for a subscriber that has no queue. */
  temporarySubscription(id: string): string {
    return `${this.#prefix}muon.listener.${id}`;
  }

  /**
   * Returns the id of the redrive topic, through which dead letters are sent again to only the given subscription. The
   * redrive topic's own subscription has the same id.
   */
  redrive(subscription: string): string {
    return `${this.#prefix}muon.redrive.${fnv1a64(utf8(subscription))}`;
  }

  #validatedId(kind: string, name: string): string {
    if (RESERVED_NAME_PATTERN.test(name)) {
      throw new TypeError(`The ${kind} "${name}" is reserved on the googlepubsub broker`);
    }
    if (VALID_ID_PATTERN.test(this.#prefix + name)) return this.#prefix + name;
    throw new TypeError(
      `A ${kind} of Pub/Sub has 3 to 255 of the characters a-z A-Z 0-9 . _ ~ + % -, and begins with a letter, but ` +
        `not with "goog": current value is "${this.#prefix}${name}"`,
    );
  }
}

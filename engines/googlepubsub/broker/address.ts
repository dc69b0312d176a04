/**
 * The address of a project in Google Cloud Pub/Sub, and the names of muon's topics and queues there.
 *
 * @module
 */

import { ENVELOPE_RULE, type EnvelopeRule, envelopeRuleOf } from "../../../runtime/broker/native.ts";
import { type AddressForm, BOOLEAN, parseAddress } from "../../../runtime/engine_support/address.ts";
import { toHex, utf8 } from "../../../runtime/util/bytes.ts";
import { fnv1a64 } from "../../../runtime/util/fnv.ts";

const PROJECT = /^[a-z][a-z\d.:-]*$/;
const FORM: AddressForm = {
  engine: "Pub/Sub",
  usage: "a project's id, or host:port/project",
  port: 443,
  schemes: { googlepubsub: { secure: false } },
  path: PROJECT,
  options: { subscriptions: /^(topic|plain)$/, ordered: BOOLEAN, envelope: ENVELOPE_RULE },
};
/** The ids that Pub/Sub allows. */
const LEGAL = /^(?!goog)[a-z][\w.~+%-]{2,254}$/i;
const RESERVED = /^muon\.(ns\.|redrive\.|listener\.|format\.|dead-letters$)/;

/** What an address says. */
export interface PubSubAddress {
  /** The project. `undefined`: that of the environment. */
  readonly project: string | undefined;
  /** `host:port`. `undefined`: Google's, or `PUBSUB_EMULATOR_HOST`. */
  readonly endpoint: string | undefined;
  /** Whether a subscription is named as its queue alone. */
  readonly plain: boolean;
  /** Whether keys are kept in order. */
  readonly ordered: boolean;
  /** Which bodies are read as Go Micro's envelope. */
  readonly envelope?: EnvelopeRule | undefined;
}

/**
 * Reads an address.
 *
 * @throws {TypeError} If it is invalid.
 */
export function pubSubAddress(address: string | undefined): PubSubAddress {
  if (address === undefined) return { project: undefined, endpoint: undefined, plain: false, ordered: true };
  const { servers, text, user, password, path, options } = parseAddress(address, FORM);
  const { host, port } = servers[0]!;
  if (host === "projects") {
    throw new TypeError(`Address of Pub/Sub must be ${FORM.usage}: leave out "projects/"`);
  }
  const isProject = path === "" && port === FORM.port && /^[a-z][a-z\d-]*$/.test(host);
  if (user !== "" || password !== "" || servers.length > 1 || host.includes(":")) {
    throw new TypeError(
      `Address of Pub/Sub must be ${FORM.usage}, with one host and no login: set GOOGLE_APPLICATION_CREDENTIALS for that`,
    );
  }
  return {
    project: isProject ? host : path || undefined,
    endpoint: isProject ? undefined : text,
    plain: options.get("subscriptions") === "plain",
    ordered: options.get("ordered") !== "false",
    envelope: envelopeRuleOf(options),
  };
}

/** The ids of one namespace. */
export class Names {
  /** The topic with the dead letters, and the subscription that keeps them. */
  readonly letters: string;
  /** The subscription whose existence says that a later release has changed the format. */
  readonly marker: string;
  readonly #prefix: string;
  readonly #plain: boolean;

  constructor(namespace: string | undefined, plain: boolean) {
    this.#prefix = namespace === undefined ? "" : `muon.ns.${namespace}.`;
    this.#plain = plain;
    this.letters = `${this.#prefix}muon.dead-letters`;
    this.marker = `${this.#prefix}muon.format.2`;
  }

  /**
   * Returns the id of a topic.
   *
   * @throws {TypeError} If Pub/Sub cannot have it, or the name is taken.
   */
  topic(topic: string): string {
    return this.#checked("topic", topic);
  }

  /**
   * Returns the id of a queue's subscription.
   *
   * @throws {TypeError} If Pub/Sub cannot have it, or the name is taken.
   */
  subscription(topic: string, queue: string): string {
    const escaped = queue.replace(/[^\w.~+-]+/g, (text) => toHex(utf8(text)).replace(/../g, "%$&"));
    return this.#checked("subscription", this.#plain ? escaped : `${escaped}.${topic}`);
  }

  /** Returns the id of a subscription without a queue. */
  listener(id: string): string {
    return `${this.#prefix}muon.listener.${id}`;
  }

  /** Returns the id of the topic, and of its subscription, from which one subscription gets events again. */
  redrive(subscription: string): string {
    return `${this.#prefix}muon.redrive.${fnv1a64(utf8(subscription))}`;
  }

  #checked(kind: string, name: string): string {
    if (RESERVED.test(name)) {
      throw new TypeError(`The ${kind} "${name}" is reserved on the googlepubsub broker`);
    }
    if (LEGAL.test(this.#prefix + name)) return this.#prefix + name;
    throw new TypeError(
      `A ${kind} of Pub/Sub has 3 to 255 of the characters a-z A-Z 0-9 . _ ~ + % -, and begins with a letter, but ` +
        `not with "goog": current value is "${this.#prefix}${name}"`,
    );
  }
}

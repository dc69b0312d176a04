/**
 * The `googlepubsub` broker. It stores events in Google Cloud Pub/Sub, with the package `@google-cloud/pubsub`.
 *
 * @module
 */

import { BROKER_ABILITIES } from "../../../runtime/broker/abilities.ts";
import type { Broker, DeadLetters, RetryPolicy } from "../../../runtime/broker/broker.ts";
import { createBroker } from "../../../runtime/broker/create_broker.ts";
import type { QueueDriver } from "../../../runtime/broker/driver.ts";
import { checkLease, LEASE_FLAG } from "../../../runtime/broker/member.ts";
import { pipeline } from "../../../runtime/broker/pipeline.ts";
import { EngineError } from "../../../runtime/engine_support/errors.ts";
import { checkFormat } from "../../../runtime/model/stored_format.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import { uuid } from "../../../runtime/system/entropy.ts";
import { type Logger, SILENT } from "../../../runtime/system/log.ts";
import type { Platform, System } from "../../../runtime/system/platform.ts";
import { warnOfNames } from "../../../runtime/util/unknown_options.ts";
import { Names, type PubSubAddress, pubSubAddress } from "./address.ts";
import { PubSubLetters } from "./letters.ts";
import { CODES, PubSubLink, type Subscription, unless } from "./link.ts";
import { PubSubMember } from "./member.ts";
import { outgoing, Publisher } from "./publisher.ts";

/** The default lease, in ms. It is the shortest deadline that a subscription can have. */
const LEASE = 10_000;
/** A subscription without a queue is removed when its process has been gone for this long. Pub/Sub allows no less. */
const DAY = { seconds: 86_400 };

/** Options of {@link createGooglePubSubBroker}. */
export interface GooglePubSubBrokerOptions {
  /**
   * The id of the project, or `host:port/project` for a regional endpoint or an emulator.
   *
   * @default {the project of the environment}
   */
  readonly address?: string | undefined;
  /** Keeps its topics apart from those of other namespaces. @default {none} */
  readonly namespace?: string | undefined;
  /** Clock, random numbers, ids, and the end of the turn. */
  readonly system: Pick<System, "clock" | "random" | "entropy"> & {
    readonly platform: Pick<Platform, "endOfTurn"> & Partial<Pick<Platform, "env" | "files">>;
  };
  /** Logs each dead letter, and errors of the server. @default {SILENT} */
  readonly log?: Logger;
  /** Default retry policy of subscriptions. @default {STORED_RETRY} */
  readonly retry?: Partial<RetryPolicy>;
  /** Maximum size of a message, in bytes. @default {about 10 MB} */
  readonly maxMessage?: number;
  /** How long the events of a process that does not respond stay reserved for it, in ms. @default {10000} */
  readonly lease?: number | undefined;
}

/** A broker that stores events in Google Cloud Pub/Sub. */
export interface GooglePubSubBroker extends Broker {
  /** The dead letters of all processes. */
  readonly deadLetters: DeadLetters;
}

/**
 * Creates a broker that stores events in Google Cloud Pub/Sub. It uses the application's default credentials, or the
 * emulator at `PUBSUB_EMULATOR_HOST`.
 *
 * `publish` resolves when Pub/Sub has stored the event. A queue is a subscription. Events with the same key are handled one
 * after the other.
 *
 * @throws {TypeError} If the address is invalid.
 * @throws {MuonError} If Pub/Sub cannot be reached, or refuses the credentials.
 * @throws {StartError} If the package `@google-cloud/pubsub`, the project or the credentials are missing.
 *
 * @example
 * ```ts
 * await using broker = await createGooglePubSubBroker({ system, address: "my-project" });
 * await broker.subscribe("order.placed", ({ message }) => mail(message), { queue: "mailer" });
 * await broker.publish("order.placed", { id: "1", header: {}, body: utf8("{}") });
 * ```
 */
export async function createGooglePubSubBroker(
  options: GooglePubSubBrokerOptions,
): Promise<GooglePubSubBroker> {
  warnOfNames(options, {
    names: ["address", "namespace", "system", "log", "retry", "maxMessage", "lease"],
    of: "createGooglePubSubBroker",
    takesMore: true,
  });
  const { system, log = SILENT, retry, maxMessage } = options;
  const address = pubSubAddress(options.address);
  checkLease(options.lease);
  const { clock, platform } = system;
  const environment = { env: (name: string) => platform.env?.(name), files: platform.files };
  const link = await PubSubLink.open(address, { clock, platform: environment });
  try {
    const marker = await link.find(new Names(options.namespace, address.plain).marker).catch(
      unless(CODES.denied),
    );
    checkFormat(`the events in Pub/Sub at ${link.text}`, marker && 2);
  } catch (error) {
    await link[Symbol.asyncDispose]();
    throw error;
  }
  const driver = pubSubDriver(link, address, options);
  return createBroker(driver, { system, log, retry, limits: { maxMessage } }) as GooglePubSubBroker;
}

function pubSubDriver(
  link: PubSubLink,
  { plain, ordered, envelope }: PubSubAddress,
  { namespace, system, log = SILENT, lease = LEASE }: GooglePubSubBrokerOptions,
): QueueDriver {
  const names = new Names(namespace, plain);
  const publisher = new Publisher(link, system);
  const letters = new PubSubLetters(link, { names, publisher, log, envelope });

  /** Creates a subscription. Only with a dead letter policy does Pub/Sub count attempts. */
  async function create(id: string, topic: string, lasting: boolean): Promise<void> {
    await letters.prepare();
    await link.subscribe(id, topic, {
      ackDeadlineSeconds: Math.min(600, Math.ceil(Math.max(LEASE, lease) / 1_000)),
      enableMessageOrdering: ordered,
      ...lasting
        ? { deadLetterPolicy: { deadLetterTopic: link.topic(names.letters), maxDeliveryAttempts: 100 } }
        : { expirationPolicy: { ttl: DAY }, messageRetentionDuration: DAY },
    });
  }

  /** Returns a queue's subscription, or `undefined` if the account may use it but not look at it. */
  async function open(id: string, topic: string): Promise<Subscription | undefined> {
    const found = await link.find(id).then((found) => found ?? false).catch(unless(CODES.denied));
    if (found !== false) return found;
    await create(id, topic, true);
    return await link.find(id);
  }

  /** @throws {EngineError} If a subscription that exists cannot keep the broker's promises. */
  function check(id: string, topic: string, found: Subscription): void {
    const problem = found.topic !== link.topic(topic)
      ? `belongs to ${found.topic}, not to "${topic}": choose another queue`
      : found.pushConfig?.pushEndpoint
      ? "pushes its messages, and cannot be pulled"
      : ordered && !found.enableMessageOrdering
      ? "does not keep keys in order, and that cannot be changed: create it anew, or add ?ordered=false to the address"
      : undefined;
    if (problem === undefined) return;
    throw new EngineError("refused", `the subscription "${id}" ${problem}`, {
      engine: "PubSub",
      servers: link.text,
    });
  }

  return {
    name: "googlepubsub",
    can: { ...BROKER_ABILITIES.googlepubsub!, ordered },
    namespace,
    address: link.text,
    letters,
    checkTopic: (topic) => void names.topic(topic),

    ...pipeline((topic, message) => {
      const encoded = outgoing(topic, message);
      return (signal) => publisher.publish(names.topic(topic), encoded, signal).then(() => 1);
    }),

    async join(topic, { queue }) {
      const name = names.topic(topic);
      const id = queue === undefined
        ? names.listener(uuid(system.entropy))
        : names.subscription(topic, queue);
      const restore = (): Promise<void> => create(id, name, queue !== undefined);
      let deadline = Math.max(LEASE, lease);
      if (queue === undefined) await restore();
      else {
        const found = await open(id, name);
        if (found !== undefined) check(id, name, found);
        else log.warn("the account may not get the subscription: its topic and order are unchecked", { id });
        deadline = Math.max(LEASE, (found?.ackDeadlineSeconds ?? 0) * 1_000);
      }
      const redrive = names.redrive(id);
      // The first renewal must come before the deadline of the subscription.
      const own = Math.min(lease, deadline, 600_000);
      return new PubSubMember(link, {
        topic,
        queue,
        id,
        redrive,
        lease: own,
        restore,
        envelope,
        letters,
        system,
        log,
      });
    },

    [Symbol.asyncDispose]: () => link[Symbol.asyncDispose](),
  };
}

/** The plugin for `--broker googlepubsub`. The address is the id of the project. */
export default definePlugin({
  kind: "broker",
  name: "googlepubsub",
  namespaces: true,
  flags: { broker_lease: { ...LEASE_FLAG, help: LEASE_FLAG.help.replace(/5s$/, "10s") } },
  create: ({ address, namespace, options, system, log, limits }) =>
    createGooglePubSubBroker({
      address,
      namespace,
      system,
      log,
      maxMessage: limits.maxMessage,
      lease: options.broker_lease,
    }),
}) as Plugin<"broker", { readonly broker_lease: { readonly type: "period"; readonly help: string } }>;

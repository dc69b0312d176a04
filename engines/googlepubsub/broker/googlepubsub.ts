/**
 * The `googlepubsub` broker. It stores events in Google Cloud Pub/Sub, with the package `@google-cloud/pubsub`.
 *
 * @module
 */

import { BROKER_ABILITIES } from "../../../runtime/broker/rules.ts";
import type { Broker, DeadLetters, RetryPolicy } from "../../../runtime/broker/broker.ts";
import {
  checkLease,
  createBroker,
  LEASE_FLAG,
  openBroker,
  type OpeningOptions,
} from "../../../runtime/broker/create_broker.ts";
import type { QueueDriver } from "../../../runtime/broker/driver.ts";
import { createPipelinedPublishers } from "../../../runtime/broker/native.ts";
import { EngineError } from "../../../runtime/base/system/server_errors.ts";
import { checkFormat } from "../../../runtime/base/model/stored_format.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import { uuid } from "../../../runtime/base/system/entropy.ts";
import { type Logger, SILENT } from "../../../runtime/base/log/log.ts";
import type { Platform, System } from "../../../runtime/base/system/platform.ts";
import { checkOptionNames } from "../../../runtime/base/util/unknown_options.ts";
import { parsePubSubAddress, type PubSubAddress, PubSubNames } from "./address.ts";
import { PubSubDeadLetters } from "./dead_letters.ts";
import { GRPC_CODES, ignoreGrpcCodes, PubSubApi, type Subscription } from "./api.ts";
import { PubSubConsumer } from "./member.ts";
import { PubSubPublisher, toPubSubMessage } from "./publisher.ts";

/** The default lease, in ms. It is the shortest acknowledgement deadline that a Pub/Sub subscription can have. */
const DEFAULT_LEASE = 10_000;
/**
 * Pub/Sub deletes a subscription without a queue when its process has been gone for this long. One day is the minimum
 * that Pub/Sub allows.
 */
const ONE_DAY = { seconds: 86_400 };

/** Options of {@link createGooglePubSubBroker}. */
export interface GooglePubSubBrokerOptions extends OpeningOptions {
  /**
   * The id of the project, or `host:port/project` for a regional endpoint or an emulator.
   *
   * @default {the project of the environment}
   */
  readonly address?: string | undefined;
  /** A namespace that separates this broker's topics from the topics of other namespaces. @default {none} */
  readonly namespace?: string | undefined;
  /** Provides the clock, random numbers, ids, and a callback at the end of the current tick of the event loop. */
  readonly system: Pick<System, "clock" | "random" | "entropy"> & {
    readonly platform: Pick<Platform, "endOfTurn"> & Partial<Pick<Platform, "env" | "files">>;
  };
  /** Logs each dead letter, and errors of the server. @default {SILENT} */
  readonly log?: Logger;
  /** Default retry policy of subscriptions. @default {STORED_RETRY} */
  readonly retry?: Partial<RetryPolicy>;
  /** Maximum size of a message, in bytes. @default {about 10 MB} */
  readonly maxMessage?: number;
  /** How long events stay reserved for a process that has stopped responding, in ms. @default {10000} */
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
  checkOptionNames(options, {
    names: ["address", "namespace", "system", "log", "retry", "maxMessage", "lease", "opensLater"],
    of: "createGooglePubSubBroker",
    takesMore: true,
  });
  const { system, log = SILENT, retry, maxMessage } = options;
  const address = parsePubSubAddress(options.address);
  checkLease(options.lease);
  const { clock, platform } = system;
  const environment = { env: (name: string) => platform.env?.(name), files: platform.files };
  const client = await PubSubApi.open(address, { clock, platform: environment });
  const driver = createPubSubDriver(client, address, options);
  driver.open = async () => {
    const { formatMarker } = new PubSubNames(options.namespace, address.usesPlainQueueNames);
    const foundMarker = await client.find(formatMarker).catch(ignoreGrpcCodes(GRPC_CODES.denied));
    checkFormat(`the events in Pub/Sub at ${client.text}`, foundMarker && 2);
  };
  const broker = createBroker(driver, { system, log, retry, limits: { maxMessage } });
  return await openBroker(broker as GooglePubSubBroker, options);
}

function createPubSubDriver(
  client: PubSubApi,
  { usesPlainQueueNames, ordered, envelope }: PubSubAddress,
  { namespace, system, log = SILENT, lease = DEFAULT_LEASE }: GooglePubSubBrokerOptions,
): QueueDriver {
  const names = new PubSubNames(namespace, usesPlainQueueNames);
  const publisher = new PubSubPublisher(client, system);
  const deadLetters = new PubSubDeadLetters(client, { names, publisher, log, envelope });

  /**
   * Creates a subscription. A durable subscription gets a dead-letter policy, because Pub/Sub counts delivery attempts
   * only with such a policy.
   */
  async function createSubscription(id: string, topic: string, isDurable: boolean): Promise<void> {
    await deadLetters.prepare();
    await client.subscribe(id, topic, {
      ackDeadlineSeconds: Math.min(600, Math.ceil(Math.max(DEFAULT_LEASE, lease) / 1_000)),
      enableMessageOrdering: ordered,
      ...isDurable
        ? {
          deadLetterPolicy: {
            deadLetterTopic: client.topic(names.deadLetterTopic),
            maxDeliveryAttempts: 100,
          },
        }
        : { expirationPolicy: { ttl: ONE_DAY }, messageRetentionDuration: ONE_DAY },
    });
  }

  /**
   * Returns a queue's subscription, and creates it if it is missing. Returns `undefined` if the account is not allowed
   * to read the subscription's settings.
   */
  async function findOrCreateSubscription(id: string, topic: string): Promise<Subscription | undefined> {
    const subscription = await client.find(id).then((subscription) => subscription ?? false).catch(
      ignoreGrpcCodes(GRPC_CODES.denied),
    );
    if (subscription !== false) return subscription;
    await createSubscription(id, topic, true);
    return await client.find(id);
  }

  /**
   * Checks that an existing subscription belongs to the topic, can be pulled, and keeps the order of keys if that is
   * required.
   *
   * @throws {EngineError} If the subscription cannot give the broker's guarantees.
   */
  function checkSubscription(id: string, topic: string, subscription: Subscription): void {
    const problem = subscription.topic !== client.topic(topic)
      ? `belongs to ${subscription.topic}, not to "${topic}": choose another queue`
      : subscription.pushConfig?.pushEndpoint
      ? "pushes its messages, and cannot be pulled"
      : ordered && !subscription.enableMessageOrdering
      ? "does not keep keys in order, and that cannot be changed: create it anew, or add ?ordered=false to the address"
      : undefined;
    if (problem === undefined) return;
    throw new EngineError("refused", `the subscription "${id}" ${problem}`, {
      engine: "PubSub",
      servers: client.text,
    });
  }

  return {
    name: "googlepubsub",
    can: { ...BROKER_ABILITIES.googlepubsub!, ordered },
    namespace,
    address: client.text,
    letters: deadLetters,
    checkTopic: (topic) => void names.topic(topic),

    ...createPipelinedPublishers((topic, message) => {
      const encodedMessage = toPubSubMessage(topic, message);
      return (signal) => publisher.publish(names.topic(topic), encodedMessage, signal).then(() => 1);
    }),

    async join(topic, { queue }) {
      const topicId = names.topic(topic);
      const id = queue === undefined
        ? names.temporarySubscription(uuid(system.entropy))
        : names.subscription(topic, queue);
      const ensureSubscription = (): Promise<void> => createSubscription(id, topicId, queue !== undefined);
      let ackDeadline = Math.max(DEFAULT_LEASE, lease);
      if (queue === undefined) await ensureSubscription();
      else {
        const subscription = await findOrCreateSubscription(id, topicId);
        if (subscription !== undefined) checkSubscription(id, topicId, subscription);
        else log.warn("the account may not get the subscription: its topic and order are unchecked", { id });
        ackDeadline = Math.max(DEFAULT_LEASE, (subscription?.ackDeadlineSeconds ?? 0) * 1_000);
      }
      const redriveId = names.redrive(id);
      // Limit the lease to the subscription's acknowledgement deadline, because the first renewal must come before that
      // deadline.
      const effectiveLease = Math.min(lease, ackDeadline, 600_000);
      return new PubSubConsumer(client, {
        topic,
        queue,
        id,
        redrive: redriveId,
        lease: effectiveLease,
        recreateSubscription: ensureSubscription,
        envelope,
        letters: deadLetters,
        system,
        log,
      });
    },

    [Symbol.asyncDispose]: () => client[Symbol.asyncDispose](),
  };
}

/** The plugin for `--broker googlepubsub`. The address is the id of the project. */
export default definePlugin({
  kind: "broker",
  name: "googlepubsub",
  namespaces: true,
  flags: { broker_lease: { ...LEASE_FLAG, help: LEASE_FLAG.help.replace(/5s$/, "10s") } },
  create: ({ address, namespace, options, system, log, limits, opensLater }) =>
    createGooglePubSubBroker({
      address,
      namespace,
      system,
      log,
      maxMessage: limits.maxMessage,
      lease: options.broker_lease,
      opensLater,
    }),
}) as Plugin<"broker", { readonly broker_lease: { readonly type: "period"; readonly help: string } }>;

// Declaration files need these names for inferred types.
export type { OpeningOptions } from "../../../runtime/broker/create_broker.ts";

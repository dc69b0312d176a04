/**
 * The `rabbitmq` broker: it publishes events to a topic exchange, and stores them in quorum queues.
 *
 * @module
 */

import { BROKER_ABILITIES } from "../../../runtime/broker/rules.ts";
import type { Broker, DeadLetters, ExternalState, RetryPolicy } from "../../../runtime/broker/broker.ts";
import {
  checkLease,
  createBroker,
  LEASE_FLAG,
  openBroker,
  type OpeningOptions,
} from "../../../runtime/broker/create_broker.ts";
import type { QueueDriver } from "../../../runtime/broker/driver.ts";
import {
  createPipelinedPublishers,
  ENVELOPE_RULE_PATTERN,
  envelopeRuleOf,
  MESSAGE_FORMAT_PATTERN,
  type MessageFormat,
} from "../../../runtime/broker/native.ts";
import { TEXT_VALUE } from "../../../runtime/base/system/server_address.ts";
import { LIMITS } from "../../../runtime/base/model/policy.ts";
import { checkFormat } from "../../../runtime/base/model/stored_format.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import { fetchOf } from "../../../runtime/base/http/fetch.ts";
import { type Logger, SILENT } from "../../../runtime/base/log/log.ts";
import type { DialTlsOptions, Platform, System } from "../../../runtime/base/system/platform.ts";
import { StartError } from "../../../runtime/base/system/start_error.ts";
import { checkOptionNames } from "../../../runtime/base/util/unknown_options.ts";
import { heartbeatTimeoutOf, loadAmqp, parseRabbitMqAddress, RabbitMq } from "../client/rabbitmq.ts";
import { QueueBrowser } from "./browser.ts";
import { QueueDirectory } from "./directory.ts";
import { QueueDispatcher } from "./dispatcher.ts";
import { RabbitDeadLetters } from "./dead_letters.ts";
import { RabbitManagementApi } from "./management.ts";
import { RabbitConsumer } from "./member.ts";
import { encodeEvent, withAmqpProperties } from "./message.ts";
import { checkRoutingKey, RabbitNames } from "./names.ts";
import { QueuePauses } from "./pause.ts";
import { QueueWriter } from "./queue_writer.ts";
import { ExchangeSender } from "./sender.ts";
import { ensureExchange, isDenied, type RabbitBrokerContext } from "./topology.ts";
import { QueueMaintenance } from "./maintenance.ts";

/** The options that a broker address may have, each with the pattern of its valid values. */
const ADDRESS_OPTIONS = {
  exchange: /^[\w.:-]{1,127}$/,
  queue: /\{queue\}/,
  format: MESSAGE_FORMAT_PATTERN,
  envelope: ENVELOPE_RULE_PATTERN,
  management: TEXT_VALUE,
  dead_letters: /^(keep|reject)$/,
  bind: /^(true|false)$/,
};

/** Options of {@link createRabbitMqBroker}. */
export interface RabbitMqBrokerOptions extends OpeningOptions {
  /**
   * The servers: `host:port`, or `amqp://user:password@host:port,host:port/vhost`; `amqps://` for TLS. Options after `?`:
   * `exchange`, `queue`, `format`, `envelope`, `management`, `dead_letters`, `bind`, `heartbeat`,
   * `connection_timeout`.
   *
   * @default {"127.0.0.1:5672"}
   */
  readonly address?: string | undefined;
  /** A namespace that separates this broker's topics from the topics of other namespaces. @default {none} */
  readonly namespace?: string | undefined;
  /** Certificates for `amqps://`. @default {the system's authorities, no client certificate} */
  readonly tls?: DialTlsOptions | undefined;
  /** Provides the clock, random numbers, ids, `fetch`, and a callback at the end of the current tick of the event loop. */
  readonly system: Pick<System, "clock" | "random" | "entropy"> & {
    readonly platform: Pick<Platform, "endOfTurn" | "fetchWith">;
  };
  /** Logs each dead letter, and errors of the server. @default {SILENT} */
  readonly log?: Logger;
  /** Default retry policy of subscriptions. @default {STORED_RETRY} */
  readonly retry?: Partial<RetryPolicy>;
  /** Maximum size of a message, in bytes. @default {the server's limit} */
  readonly maxMessage?: number;
  /** How long events stay reserved for a process that has stopped responding, in ms. @default {two heartbeats: 10_000} */
  readonly lease?: number | undefined;
  /** @internal Set if all topics of this broker are external. @default {they are not} */
  readonly external?: ExternalState | undefined;
}

/** A broker that stores events in RabbitMQ. */
export interface RabbitMqBroker extends Broker {
  /** The dead letters of all processes. */
  readonly deadLetters: DeadLetters;
}

/**
 * Creates a broker over RabbitMQ 3.10 or later. `publish` resolves when every queue of the topic has stored the event.
 * `accepted` is 1 if the topic has at least one queue.
 *
 * @throws {StartError} If the server cannot be reached or is too old, or the exchange is missing and may not be created.
 *
 * @example
 * ```ts
 * await using broker = await createRabbitMqBroker({ address: "amqp://shop:secret@10.0.0.2", system });
 * await broker.subscribe("order.*", ({ topic }) => console.log(topic), { queue: "audit" });
 * ```
 */
export async function createRabbitMqBroker(options: RabbitMqBrokerOptions): Promise<RabbitMqBroker> {
  checkOptionNames(options, {
    names: [
      "address",
      "namespace",
      "tls",
      "system",
      "log",
      "retry",
      "maxMessage",
      "lease",
      "external",
      "opensLater",
    ],
    of: "createRabbitMqBroker",
    takesMore: true,
  });
  const { namespace, tls, system, log = SILENT, retry, maxMessage } = options;
  const { clock, entropy, platform } = system;
  const address = parseRabbitMqAddress(options.address, ADDRESS_OPTIONS);
  const lease = options.lease === undefined ? heartbeatTimeoutOf(address) : checkLease(options.lease);
  const managementApi = address.options.has("management")
    ? new RabbitManagementApi(address, { fetch: fetchOf(platform, tls), clock })
    : undefined;
  const [exchange, queue, bind, format = "native"] = ["exchange", "queue", "bind", "format"].map((name) =>
    address.options.get(name)
  );
  const { external } = options;
  if (external !== undefined && exchange === undefined) {
    throw new TypeError(
      "The URL of an external topic on RabbitMQ must name its exchange: add ?exchange=NAME",
    );
  }
  const names = new RabbitNames({ namespace, exchange, queue, isExternal: external !== undefined });
  const publishingConnection = new RabbitMq(await loadAmqp(), {
    address,
    clock,
    log,
    tls,
    heartbeatTimeout: lease,
  });
  const defaultExchangeSender = new ExchangeSender(publishingConnection, { exchange: "", clock });
  const rabbit = publishingConnection.createSecondConnection();
  const context: RabbitBrokerContext = {
    rabbit,
    publishing: publishingConnection,
    direct: defaultExchangeSender,
    writer: new QueueWriter({ rabbit, direct: defaultExchangeSender, clock }),
    management: managementApi,
    maxMessage: maxMessage ?? LIMITS.maxMessage,
    envelope: external === undefined ? envelopeRuleOf(address.options) : "external",
    rejects: address.options.get("dead_letters") === "reject",
    leavesBindings: bind === undefined && external !== undefined ? undefined : bind === "false",
    names,
    clock,
    entropy,
    platform,
    log,
  };
  const dispatchers = dispatchersOf(external, `${address.text}/${address.path.replace(/^\/$/, "")}`);
  const driver: QueueDriver = {
    ...createRabbitDriver(context, { lease, format: format as MessageFormat, dispatchers }),
    namespace,
    address: `${address.text}/${address.path.replace(/^\/$/, "")}?exchange=${names.exchange}`,
    async open() {
      await publishingConnection.open();
      await checkServer({ ...context, rabbit: publishingConnection }, address.text);
    },
  };
  const broker = createBroker(driver, { system, log, retry, limits: { maxMessage } });
  return await openBroker(broker as RabbitMqBroker, options);
}

/** The dispatcher of each queue, by the server's name of the queue. */
type DispatchersByQueue = Map<string, QueueDispatcher>;

/**
 * Returns the dispatchers of a broker. The external brokers of a process share those of a virtual host, because one queue
 * may be bound to the exchanges of several external topics.
 */
function dispatchersOf(external: ExternalState | undefined, vhost: string): DispatchersByQueue {
  const name = `rabbitmq ${vhost}`;
  const dispatchers = external?.get(name) as DispatchersByQueue | undefined ?? new Map();
  external?.set(name, dispatchers);
  return dispatchers;
}

async function checkServer(context: RabbitBrokerContext, servers: string): Promise<void> {
  const { rabbit, names } = context;
  const { version } = (await rabbit.connection()).connection.serverProperties;
  const [major = 0, minor = 0] = version.split(".").map(Number);
  if (major < 3 || (major === 3 && minor < 10)) {
    throw new StartError(
      `RabbitMQ at ${servers} has version ${version}, which can lose retries: use 3.10 or later`,
    );
  }
  try {
    const formatMarker = await rabbit.find((channel) => channel.checkExchange(names.internalName("format.2")))
      .catch((error) => isDenied(error) ? undefined : Promise.reject(error));
    checkFormat(`the events in RabbitMQ at ${servers}`, formatMarker && 2);
    await ensureExchange(context, { again: false });
  } catch (error) {
    throw rabbit.error(`create the exchange "${names.exchange}"`, error);
  }
}

function createRabbitDriver(
  context: RabbitBrokerContext,
  { lease, format, dispatchers }: {
    readonly lease: number;
    readonly format: MessageFormat;
    readonly dispatchers: DispatchersByQueue;
  },
): QueueDriver {
  const { rabbit, publishing, direct, names, clock } = context;
  const prepareExchange = (): Promise<void> => ensureExchange({ ...context, rabbit: publishing });
  const eventSender = new ExchangeSender(publishing, {
    exchange: names.exchange,
    prepare: prepareExchange,
    clock,
  });
  const { publish, publishAll } = createPipelinedPublishers((topic, message) => {
    const plainMessage = encodeEvent(topic, message, format);
    const encodedMessage = names.isExternal
      ? withAmqpProperties(plainMessage, { topic, now: clock.wall() })
      : plainMessage;
    return (signal) => eventSender.send(topic, encodedMessage, signal).then(Number);
  });
  const browser = new QueueBrowser(context);
  const deadLetters = new RabbitDeadLetters(context, browser);
  const pauses = new QueuePauses(context);
  const directory = new QueueDirectory(context, { browser, pauses });
  const maintenance = new QueueMaintenance(context, { deadLetters, directory });
  const dispatcherOf = (topic: string, queue: string | undefined): QueueDispatcher => {
    if (queue === undefined) return new QueueDispatcher(clock);
    const name = names.queue(topic, queue);
    if (!dispatchers.has(name)) {
      dispatchers.set(name, new QueueDispatcher(clock, { name, isShared: names.sharesQueues }));
    }
    return dispatchers.get(name)!;
  };
  return {
    name: "rabbitmq",
    can: BROKER_ABILITIES.rabbitmq!,
    checkTopic: checkRoutingKey,
    letters: deadLetters,

    publish,
    // Do not publish in batches while a queue is full. The other queues accept each message that the full queue
    // refuses, so they would get the whole batch again at each retry.
    publishAll: (messages, options) =>
      eventSender.hasFullQueue ? Promise.resolve([]) : publishAll(messages, options),

    async join(topic, options) {
      const dispatcher = dispatcherOf(topic, options.queue);
      const consumer = new RabbitConsumer(context, {
        ...options,
        topic,
        lease,
        deadLetters,
        directory,
        dispatcher,
        maintenance,
        pauses: pauses.areAllowed && options.queue !== undefined ? pauses : undefined,
      });
      await consumer.join();
      return consumer;
    },

    queues: () => directory.list(),
    deleteQueue: (topic, queue) => directory.delete(topic, queue),
    controlQueue: (topic, queue) => directory.control(topic, queue),

    async [Symbol.asyncDispose]() {
      await maintenance[Symbol.asyncDispose]();
      eventSender.close();
      direct.close();
      await Promise.all([rabbit[Symbol.asyncDispose](), publishing[Symbol.asyncDispose]()]);
    },
  };
}

/** The plugin for `--broker rabbitmq`. The address may be a URL with user, password and virtual host. */
export default definePlugin({
  kind: "broker",
  name: "rabbitmq",
  namespaces: true,
  flags: { broker_lease: { ...LEASE_FLAG, help: LEASE_FLAG.help.replace("Default: 5s", "Default: 10s") } },
  create: ({ address, namespace, options, system, log, limits, tls, external, opensLater }) =>
    createRabbitMqBroker({
      address,
      tls,
      namespace,
      system,
      log,
      maxMessage: limits.maxMessage,
      lease: options.broker_lease,
      external,
      opensLater,
    }),
}) as Plugin<"broker", { readonly broker_lease: { readonly type: "period"; readonly help: string } }>;

// Declaration files need these names for inferred types.
export type { OpeningOptions } from "../../../runtime/broker/create_broker.ts";

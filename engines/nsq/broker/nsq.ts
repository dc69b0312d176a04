/**
 * The `nsq` broker: it sends events through the topics of NSQ, in Go Micro's format. A queue is an NSQ channel.
 *
 * @module
 */

import { BROKER_ABILITIES } from "../../../runtime/broker/rules.ts";
import {
  type Broker,
  type Message,
  RefusedMessage,
  type RetryPolicy,
} from "../../../runtime/broker/broker.ts";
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
  writeNative,
} from "../../../runtime/broker/native.ts";
import {
  type Address,
  type AddressFormat,
  BOOLEAN_VALUE,
  parseAddress,
  TEXT_VALUE,
  WHOLE_NUMBER_VALUE,
} from "../../../runtime/base/system/server_address.ts";
import { failureOf } from "../../../runtime/base/system/server_errors.ts";
import { messageOf, withReason } from "../../../runtime/base/model/errors.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import { importApart } from "../../../runtime/base/system/async_context.ts";
import { uuid } from "../../../runtime/base/system/entropy.ts";
import { fetchOf } from "../../../runtime/base/http/fetch.ts";
import { type Logger, SILENT } from "../../../runtime/base/log/log.ts";
import type { DialTlsOptions, Platform, System } from "../../../runtime/base/system/platform.ts";
import { StartError } from "../../../runtime/base/system/start_error.ts";
import { checkOptionNames } from "../../../runtime/base/util/unknown_options.ts";
import { loadNsq, type NsqConnectOptions } from "./connection.ts";
import { NsqDeadLetters } from "./dead_letters.ts";
import { lookUpAllNsqd, lookUpNsqd, type LookupOptions } from "./lookup.ts";
import { NsqConsumer } from "./member.ts";
import { NsqWriter } from "./writer.ts";

/** How long to wait for a server that is starting, in ms. */
const STARTUP_TIMEOUT = 15_000;
/** nsqd's default `--max-msg-size`, in bytes. */
const DEFAULT_MAX_MESSAGE_BYTES = 1_048_576;

/** Matches the part of an address before its options, if the address names nsqlookupd but no nsqd. */
const LOOKUPD_ONLY_PATTERN = /^(nsq:\/\/)?([^/?#]*@)?(?=\/?\?(.*&)?lookupd=)/i;

const ADDRESS_FORMAT: AddressFormat = {
  engine: "NSQ",
  usage: "host:port of nsqd, or nsq://:secret@host:port,host:port?lookupd=host:port",
  port: 4150,
  schemes: { nsq: { secure: false } },
  options: {
    lookupd: TEXT_VALUE,
    http: TEXT_VALUE,
    tls: BOOLEAN_VALUE,
    format: /^(micro|raw)$/,
    envelope: ENVELOPE_RULE_PATTERN,
    max_msg_size: WHOLE_NUMBER_VALUE,
  },
};

const LOOKUPD_ADDRESS_FORMAT: AddressFormat = {
  engine: "nsqlookupd",
  usage: "host:port, or https://host:port",
  port: 4161,
  schemes: { http: { secure: false }, https: { secure: true } },
  urls: true,
};

const HTTP_ADDRESS_FORMAT: AddressFormat = { ...LOOKUPD_ADDRESS_FORMAT, engine: "nsqd", port: 4151 };

/** Options of {@link createNsqBroker}. */
export interface NsqBrokerOptions extends OpeningOptions {
  /**
   * The nsqd servers to publish to: `host:port`, or `nsq://:secret@host:port,host:port`. Options after `?`: `lookupd`,
   * `http`, `tls`, `format`, `envelope`, `max_msg_size`. With `lookupd`, the nsqd servers can be omitted.
   *
   * @default {"127.0.0.1:4150"}
   */
  readonly address?: string | undefined;
  /** A namespace that separates this broker's topics from the topics of other namespaces. @default {none} */
  readonly namespace?: string | undefined;
  /** Certificates for `?tls=true`. @default {the system's authorities, no client certificate} */
  readonly tls?: DialTlsOptions | undefined;
  /** Provides the clock, random numbers, ids, `fetch`, and a callback at the end of the current tick of the event loop. */
  readonly system: Pick<System, "clock" | "random" | "entropy"> & {
    readonly platform: Pick<Platform, "endOfTurn" | "fetchWith">;
  };
  /** Logs each dead letter, and errors of the servers. @default {SILENT} */
  readonly log?: Logger;
  /** Default retry policy of subscriptions. @default {STORED_RETRY} */
  readonly retry?: Partial<RetryPolicy>;
  /**
   * How long events stay reserved for a process that has stopped responding, in ms. The minimum is 1,000.
   * @default {5000}
   */
  readonly lease?: number | undefined;
}

/**
 * Creates a broker over NSQ. `publish` resolves when an nsqd has the event, possibly only in memory. NSQ does not
 * report who receives an event, so `accepted` is always 1. Dead letters go to the topic `muon.dead`.
 *
 * @throws {StartError} If the package is not installed, nsqd refuses the connection, or no nsqd responds within 15
 *   seconds.
 *
 * @example
 * ```ts
 * await using broker = await createNsqBroker({ address: "127.0.0.1:4150?lookupd=10.0.0.2:4161", system });
 * ```
 */
export async function createNsqBroker(options: NsqBrokerOptions): Promise<Broker> {
  checkOptionNames(options, {
    names: ["address", "namespace", "tls", "system", "log", "retry", "lease", "opensLater"],
    of: "createNsqBroker",
    takesMore: true,
  });
  const { system: { clock, platform } } = options;
  const address = parseNsqAddress(options.address ?? "127.0.0.1");
  const lookupdAddress = address.options.get("lookupd");
  const servers = lookupdAddress === undefined
    ? []
    : parseAddress(lookupdAddress, LOOKUPD_ADDRESS_FORMAT).servers;
  const lookupOptions = { servers, fetch: fetchOf(platform, options.tls), clock };
  const findDestinations: NsqConnectOptions["destinations"] = async () =>
    address.servers.length > 0 ? address.servers : await lookUpAllNsqd(lookupOptions);
  const tls = address.options.get("tls") === "true" ? options.tls ?? {} : undefined;
  const connectOptions: NsqConnectOptions = {
    library: await loadNsq(),
    address,
    destinations: findDestinations,
    tls,
    clock,
  };
  const writer = createWriter(connectOptions);
  const driver = createNsqDriver(connectOptions, { ...options, writer, lookup: lookupOptions });
  driver.open = async () => {
    await writer.connection(clock.now() + STARTUP_TIMEOUT).catch((cause) => {
      const isDown = failureOf(cause) === "unreachable";
      const advice = isDown
        ? "Start nsqd, or say where it is, as in --broker_address"
        : "Check the secret, ?tls= and the certificates";
      throw withReason(
        new StartError(`${messageOf(cause)}. ${advice}`, { cause }),
        isDown ? "server_down" : undefined,
      );
    });
  };
  return await openBroker(createBroker(driver, options), options);
}

function parseNsqAddress(addressText: string): Address {
  if (!LOOKUPD_ONLY_PATTERN.test(addressText)) return parseAddress(addressText, ADDRESS_FORMAT);
  // Insert a placeholder host, because the shared address parser requires one.
  const address = parseAddress(addressText.replace(LOOKUPD_ONLY_PATTERN, "$&nsqd"), ADDRESS_FORMAT);
  return {
    ...address,
    servers: [],
    text: parseAddress(address.options.get("lookupd")!, LOOKUPD_ADDRESS_FORMAT).text,
  };
}

function createWriter(connectOptions: NsqConnectOptions): NsqWriter {
  return new NsqWriter(
    connectOptions,
    Number(connectOptions.address.options.get("max_msg_size") ?? DEFAULT_MAX_MESSAGE_BYTES),
  );
}

function createNsqDriver(
  connectOptions: NsqConnectOptions,
  options: NsqBrokerOptions & { readonly writer: NsqWriter; readonly lookup: LookupOptions },
): QueueDriver {
  const { address } = connectOptions;
  const { writer, lookup, namespace, system: { entropy }, log = SILENT } = options;
  const lease = checkLease(options.lease);
  if (lease < 1_000) {
    throw new RangeError(`On NSQ, lease (--broker_lease) must be at least 1 s: current value is ${lease} ms`);
  }
  const prefix = namespace === undefined ? "" : `muon.ns.${namespace}.`;
  const encodeEvent = address.options.get("format") === "raw" ? encodeAsRawBody : encodeAsEnvelope;
  const httpAddress = address.options.get("http");
  const httpServers = httpAddress === undefined ? [] : parseAddress(httpAddress, HTTP_ADDRESS_FORMAT).servers;
  const deadLetters = new NsqDeadLetters(connectOptions, { writer: createWriter(connectOptions), prefix });
  return {
    name: "nsq",
    can: BROKER_ABILITIES.nsq!,
    namespace,
    address: address.options.get("lookupd") ?? address.text,
    checkTopic: (topic) => checkName("topic", prefix + topic),

    ...createPipelinedPublishers((topic, message) => {
      const body = encodeEvent(topic, message);
      return (signal) => writer.publish(prefix + topic, body, signal).then(() => 1);
    }),

    async join(topic, { queue, concurrency }) {
      if (queue !== undefined) checkName("queue", queue);
      const consumer = new NsqConsumer(connectOptions, {
        topic: prefix + topic,
        channel: queue ?? `${uuid(entropy)}#ephemeral`,
        topicAndQueue: { topic, queue },
        envelope: envelopeRuleOf(address.options),
        // Always subscribe at the nsqd that this process publishes to. A new topic is on no nsqd yet, and its channel
        // must exist before the first event.
        lookUp: async (topic) => [writer.server!, ...await lookUpNsqd(topic, lookup)],
        concurrency,
        lease,
        storeDeadLetter: (deadLetter) => deadLetters.publish(deadLetter),
        log,
      });
      await consumer.start();
      return consumer;
    },

    async controlQueue(topic, queue) {
      checkName("queue", queue);
      const { controlNsqQueue } = await importApart(() => import("./queue_control.ts"));
      return await controlNsqQueue({ ...lookup, httpServers, topic: prefix + topic, channel: queue });
    },

    async [Symbol.asyncDispose]() {
      await Promise.all([writer[Symbol.asyncDispose](), deadLetters[Symbol.asyncDispose]()]);
    },
  };
}

function encodeAsEnvelope(topic: string, message: Message): Uint8Array {
  return writeNative(topic, message, { format: "micro" }).body;
}

/**
 * Returns the event's body alone, for `?format=raw`. A body without headers is read as JSON, so the event must be plain
 * JSON that needs no headers.
 */
function encodeAsRawBody(topic: string, { header, body }: Message): Uint8Array {
  if (
    /^application\/json\b/.test(header["Content-Type"] ?? "application/json") && !("Muon-Event" in header)
  ) return body;
  throw new RefusedMessage(
    `with ?format=raw, the event for "${topic}" must be plain JSON, without values such as a Date`,
  );
}

function checkName(kind: string, name: string): void {
  if (/^[\w.-]{1,64}$/.test(name)) return;
  throw new TypeError(
    `On NSQ, a ${kind} must be 1 to 64 letters, digits, ".", "_" or "-": current value is ${
      JSON.stringify(name)
    }`,
  );
}

/** The plugin for `--broker nsq`. The address is that of nsqd. */
export default definePlugin({
  kind: "broker",
  name: "nsq",
  namespaces: true,
  flags: { broker_lease: LEASE_FLAG },
  create: ({ address, namespace, options, system, log, tls, opensLater }) =>
    createNsqBroker({ address, namespace, tls, system, log, lease: options.broker_lease, opensLater }),
}) as Plugin<"broker", { readonly broker_lease: typeof LEASE_FLAG }>;

// Declaration files need these names for inferred types.
export type { OpeningOptions } from "../../../runtime/broker/create_broker.ts";

/**
 * The `nsq` broker: events over the topics of NSQ, in Go Micro's format. A queue is a channel.
 *
 * @module
 */

import { BROKER_ABILITIES } from "../../../runtime/broker/abilities.ts";
import {
  type Broker,
  type Message,
  RefusedMessage,
  type RetryPolicy,
} from "../../../runtime/broker/broker.ts";
import { createBroker } from "../../../runtime/broker/create_broker.ts";
import type { QueueDriver } from "../../../runtime/broker/driver.ts";
import { checkLease, LEASE_FLAG } from "../../../runtime/broker/member.ts";
import { ENVELOPE_RULE, envelopeRuleOf, writeNative } from "../../../runtime/broker/native.ts";
import { pipeline } from "../../../runtime/broker/pipeline.ts";
import {
  type Address,
  type AddressForm,
  BOOLEAN,
  COUNT,
  parseAddress,
  TEXT,
} from "../../../runtime/engine_support/address.ts";
import { failureOf } from "../../../runtime/engine_support/errors.ts";
import { messageOf } from "../../../runtime/model/errors.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import { uuid } from "../../../runtime/system/entropy.ts";
import { fetchOf } from "../../../runtime/system/fetch.ts";
import { type Logger, SILENT } from "../../../runtime/system/log.ts";
import type { DialTlsOptions, Platform, System } from "../../../runtime/system/platform.ts";
import { StartError } from "../../../runtime/system/start_error.ts";
import { warnOfNames } from "../../../runtime/util/unknown_options.ts";
import { type Access, loadNsq } from "./connection.ts";
import { NsqLetters } from "./letters.ts";
import { allNsqd, lookUp, type LookupOptions } from "./lookup.ts";
import { NsqMember } from "./member.ts";
import { Writer } from "./writer.ts";

/** How long to wait for a server that is starting, in ms. */
const START = 15_000;
/** nsqd's default `--max-msg-size`, in bytes. */
const MAX_SIZE = 1_048_576;

/** The part of an address before its options, if it names nsqlookupd and no nsqd. */
const WITHOUT_NSQD = /^(nsq:\/\/)?([^/?#]*@)?(?=\/?\?(.*&)?lookupd=)/i;

const FORM: AddressForm = {
  engine: "NSQ",
  usage: "host:port of nsqd, or nsq://:secret@host:port,host:port?lookupd=host:port",
  port: 4150,
  schemes: { nsq: { secure: false } },
  options: {
    lookupd: TEXT,
    tls: BOOLEAN,
    format: /^(micro|raw)$/,
    envelope: ENVELOPE_RULE,
    max_msg_size: COUNT,
  },
};

const LOOKUPD: AddressForm = {
  engine: "nsqlookupd",
  usage: "host:port, or https://host:port",
  port: 4161,
  schemes: { http: { secure: false }, https: { secure: true } },
  urls: true,
};

/** Options of {@link createNsqBroker}. */
export interface NsqBrokerOptions {
  /**
   * The nsqd to publish to: `host:port`, or `nsq://:secret@host:port,host:port`. Options after `?`: `lookupd`, `tls`,
   * `format`, `envelope`, `max_msg_size`. With `lookupd`, the nsqd can be left out.
   *
   * @default {"127.0.0.1:4150"}
   */
  readonly address?: string | undefined;
  /** Keeps its topics apart from those of other namespaces. @default {none} */
  readonly namespace?: string | undefined;
  /** Certificates for `?tls=true`. @default {the system's authorities, no client certificate} */
  readonly tls?: DialTlsOptions | undefined;
  /** Clock, random numbers, ids, the end of the turn, and `fetch`. */
  readonly system: Pick<System, "clock" | "random" | "entropy"> & {
    readonly platform: Pick<Platform, "endOfTurn" | "fetchWith">;
  };
  /** Logs each dead letter, and errors of the servers. @default {SILENT} */
  readonly log?: Logger;
  /** Default retry policy of subscriptions. @default {STORED_RETRY} */
  readonly retry?: Partial<RetryPolicy>;
  /** How long the events of a process that does not respond stay reserved for it, in ms, from 1,000. @default {5000} */
  readonly lease?: number | undefined;
}

/**
 * Creates a broker over NSQ. `publish` resolves when an nsqd has the event, which may be in its memory only. It does not
 * say who receives it: `accepted` is always 1. Dead letters go to the topic `muon.dead`.
 *
 * @throws {StartError} If the package is not installed, nsqd refuses, or none responds within 15 seconds.
 *
 * @example
 * ```ts
 * await using broker = await createNsqBroker({ address: "127.0.0.1:4150?lookupd=10.0.0.2:4161", system });
 * ```
 */
export async function createNsqBroker(options: NsqBrokerOptions): Promise<Broker> {
  warnOfNames(options, {
    names: ["address", "namespace", "tls", "system", "log", "retry", "lease"],
    of: "createNsqBroker",
    takesMore: true,
  });
  const { system: { clock, platform } } = options;
  const address = parseNsqAddress(options.address ?? "127.0.0.1");
  const lookupd = address.options.get("lookupd");
  const servers = lookupd === undefined ? [] : parseAddress(lookupd, LOOKUPD).servers;
  const lookup = { servers, fetch: fetchOf(platform, options.tls), clock };
  const destinations: Access["destinations"] = async () =>
    address.servers.length > 0 ? address.servers : await allNsqd(lookup);
  const tls = address.options.get("tls") === "true" ? options.tls ?? {} : undefined;
  const access: Access = { library: await loadNsq(), address, destinations, tls, clock };
  const writer = createWriter(access);
  const driver = nsqDriver(access, { ...options, writer, lookup });
  await writer.connection(clock.now() + START).catch((cause) => {
    const advice = failureOf(cause) === "unreachable"
      ? "Start nsqd, or say where it is, as in --broker_address"
      : "Check the secret, ?tls= and the certificates";
    throw new StartError(`${messageOf(cause)}. ${advice}`, { cause });
  });
  return createBroker(driver, options);
}

function parseNsqAddress(written: string): Address {
  if (!WITHOUT_NSQD.test(written)) return parseAddress(written, FORM);
  // The shared parser demands a host.
  const address = parseAddress(written.replace(WITHOUT_NSQD, "$&nsqd"), FORM);
  return { ...address, servers: [], text: parseAddress(address.options.get("lookupd")!, LOOKUPD).text };
}

function createWriter(access: Access): Writer {
  return new Writer(access, Number(access.address.options.get("max_msg_size") ?? MAX_SIZE));
}

function nsqDriver(
  access: Access,
  options: NsqBrokerOptions & { readonly writer: Writer; readonly lookup: LookupOptions },
): QueueDriver {
  const { address } = access;
  const { writer, lookup, namespace, system: { entropy }, log = SILENT } = options;
  const lease = checkLease(options.lease);
  if (lease < 1_000) {
    throw new RangeError(`On NSQ, lease (--broker_lease) must be at least 1 s: current value is ${lease} ms`);
  }
  const prefix = namespace === undefined ? "" : `muon.ns.${namespace}.`;
  const encode = address.options.get("format") === "raw" ? rawBody : envelope;
  const letters = new NsqLetters(access, { writer: createWriter(access), prefix });
  return {
    name: "nsq",
    can: BROKER_ABILITIES.nsq!,
    namespace,
    address: address.options.get("lookupd") ?? address.text,
    checkTopic: (topic) => checkName("topic", prefix + topic),

    ...pipeline((topic, message) => {
      const body = encode(topic, message);
      return (signal) => writer.publish(prefix + topic, body, signal).then(() => 1);
    }),

    async join(topic, { queue, concurrency }) {
      if (queue !== undefined) checkName("queue", queue);
      const member = new NsqMember(access, {
        topic: prefix + topic,
        channel: queue ?? `${uuid(entropy)}#ephemeral`,
        about: { topic, queue },
        envelope: envelopeRuleOf(address.options),
        // A new topic is on no nsqd yet, and its channel must exist before the first event.
        lookUp: async (topic) => [writer.server!, ...await lookUp(topic, lookup)],
        concurrency,
        lease,
        bury: (letter) => letters.bury(letter),
        log,
      });
      await member.start();
      return member;
    },

    async [Symbol.asyncDispose]() {
      await Promise.all([writer[Symbol.asyncDispose](), letters[Symbol.asyncDispose]()]);
    },
  };
}

function envelope(topic: string, message: Message): Uint8Array {
  return writeNative(topic, message, { format: "micro" }).body;
}

/** A body without headers is read as JSON, so it must be all that the event is. */
function rawBody(topic: string, { header, body }: Message): Uint8Array {
  if (
    /^application\/json\b/.test(header["Content-Type"] ?? "application/json") && !("Muon-Event" in header)
  ) return body;
  throw new RefusedMessage(
    `with ?format=raw, the event for "${topic}" must be plain JSON, without values such as a Date`,
  );
}

function checkName(what: string, name: string): void {
  if (/^[\w.-]{1,64}$/.test(name)) return;
  throw new TypeError(
    `On NSQ, a ${what} must be 1 to 64 letters, digits, ".", "_" or "-": current value is ${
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
  create: ({ address, namespace, options, system, log, tls }) =>
    createNsqBroker({ address, namespace, tls, system, log, lease: options.broker_lease }),
}) as Plugin<"broker", { readonly broker_lease: typeof LEASE_FLAG }>;

/**
 * The `nats` broker: events over a NATS server, in Go Micro's format. Events are not kept.
 *
 * @module
 */

import type { Msg } from "@nats-io/transport-node";
import { BROKER_ABILITIES } from "../../../runtime/broker/abilities.ts";
import type { Broker } from "../../../runtime/broker/broker.ts";
import { createBroker } from "../../../runtime/broker/create_broker.ts";
import type { MemoryDeadLetters } from "../../../runtime/broker/dead_letters.ts";
import type { DeliveryPolicy } from "../../../runtime/broker/delivery_policy.ts";
import type { ListenDriver } from "../../../runtime/broker/driver.ts";
import { occurrenceOf, withOccurrence } from "../../../runtime/broker/event_identity.ts";
import { asExternal, externalIn } from "../../../runtime/broker/routes.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import { waitAtMost } from "../../../runtime/system/clock.ts";
import { type Logger, SILENT } from "../../../runtime/system/log.ts";
import type { System } from "../../../runtime/system/platform.ts";
import { warnOfNames } from "../../../runtime/util/unknown_options.ts";
import { connectNats, type Nats } from "../client/nats.ts";
import {
  checkSize,
  checkSubject,
  NAMESPACES,
  prefixOf,
  readExternal,
  readMessage,
  writeMessage,
} from "./message.ts";

/** How long a subscription that ends waits for a server that does not respond, in ms. */
const STOP = 1_000;

/** Options of {@link createNatsBroker}. */
export interface NatsBrokerOptions {
  /** The connection. The broker disposes it. */
  readonly nats: Nats;
  /** Keeps its topics apart from those of other namespaces. @default {none} */
  readonly namespace?: string | undefined;
  /** Clock, random numbers and the platform. */
  readonly system: Pick<System, "clock" | "random" | "platform">;
  /** Logs each dead letter, and events that cannot be read. @default {SILENT} */
  readonly log?: Logger;
  /** Queueing and retries in this process. @default {DELIVERY_POLICY} */
  readonly policy?: Partial<DeliveryPolicy>;
}

/** A broker over a NATS server. */
export interface NatsBroker extends Broker {
  /** The latest messages that this process's subscribers could not handle. */
  readonly deadLetters: MemoryDeadLetters;
}

/**
 * Creates a broker over a NATS server. Subscribers receive the events that are published while they are connected. The
 * subject is the topic, so that Go Micro's services and other clients of NATS can publish and subscribe, too.
 *
 * `publish` resolves when the server has the event. The server does not say who received it: `accepted` is always 1.
 *
 * @example The module's default export opens the connection, and calls this function.
 * ```ts
 * import nats from "@muon/muon/broker/nats";
 *
 * await using mesh = await connect({ broker: nats({ address: "10.0.0.2:4222" }) });
 * ```
 */
export function createNatsBroker(options: NatsBrokerOptions): NatsBroker {
  warnOfNames(options, {
    names: ["nats", "namespace", "system", "log", "policy"],
    of: "createNatsBroker",
    takesMore: true,
  });
  return createBroker(natsDriver(options), options) as NatsBroker;
}

function natsDriver(options: NatsBrokerOptions): ListenDriver {
  const { nats, system: { clock, platform }, log = SILENT } = options;
  const isExternal = externalIn(options) !== undefined;
  const prefix = isExternal ? "" : prefixOf(options.namespace);
  const { connection } = nats;
  const endOfTurn = (): Promise<void> => new Promise((resolve) => platform.endOfTurn(resolve));
  /** All publications of a turn of the event loop share one request. */
  let flushing: ReturnType<typeof flush> | undefined;

  /** Waits until the server has what is published in this turn. Returns its refusals, by subject. */
  async function flush(): Promise<ReadonlyMap<string, Error>> {
    const refusals = new Map<string, Error>();
    const stopListening = nats.onDenied((subject, error) => refusals.set(subject, error));
    try {
      await endOfTurn();
      flushing = undefined;
      await connection.flush();
      // A refusal arrives before the response, but the package reports it a moment later.
      await endOfTurn();
      return refusals;
    } finally {
      stopListening();
    }
  }

  return {
    name: "nats",
    can: BROKER_ABILITIES.nats!,
    namespace: options.namespace,
    address: nats.servers,
    checkTopic: checkSubject,

    async publish(topic, message) {
      const { data, headers, size } = writeMessage(topic, message, { nats, isExternal });
      checkSize(topic, size, connection);
      try {
        connection.publish(prefix + topic, data, headers && { headers });
        const refusal = (await (flushing ??= flush())).get(prefix + topic);
        if (refusal !== undefined) throw refusal;
      } catch (error) {
        throw nats.error("take the event", error);
      }
      return 1;
    },

    async listen(topic, { queue, deliver }) {
      let refusal: unknown;
      const callback = (error: Error | null, received: Msg): void => {
        if (error !== null) return void (refusal = error);
        // A pattern may match the subjects of namespaces, too.
        if (prefix === "" && received.subject.startsWith(NAMESPACES)) return;
        // The server delivers nothing twice, so each message without an id is a new event. An inbox is a unique name.
        const occurrence = (): string => occurrenceOf(undefined, nats.createInbox());
        if (isExternal) {
          return deliver(received.subject, readExternal(received, { occurrence: occurrence() }));
        }
        try {
          const { message } = readMessage(received);
          const distinct = message.id === "" ? withOccurrence(message, occurrence()) : message;
          deliver(received.subject.slice(prefix.length), distinct);
        } catch (error) {
          log.error("event dropped: it cannot be read", { topic: received.subject, error });
        }
      };
      const subscribed = connection.subscribe(prefix + topic, {
        callback,
        ...(queue === undefined ? {} : { queue }),
      });
      await connection.flush().catch((error) => refusal ??= error);
      const problem = (): Error | undefined => {
        const cause = nats.connected ? refusal : "the connection is lost";
        return cause === undefined ? undefined : nats.error(`subscribe to "${topic}"`, cause);
      };
      if (refusal !== undefined) {
        subscribed.unsubscribe();
        throw problem();
      }
      return {
        get problem(): Error | undefined {
          return problem();
        },
        async leave() {
          if (!nats.connected || subscribed.isClosed()) return subscribed.unsubscribe();
          await waitAtMost(clock, STOP, subscribed.drain().catch(() => {}));
        },
      };
    },

    [Symbol.asyncDispose]: () => nats[Symbol.asyncDispose](),
  };
}

/** The plugin for `--broker nats`. The address is that of the NATS server. */
export default definePlugin({
  kind: "broker",
  name: "nats",
  namespaces: true,
  create: async ({ address, namespace, system, log, tls, options }) =>
    createNatsBroker({
      nats: await connectNats({ address, clock: system.clock, platform: system.platform, log, tls }),
      namespace,
      system,
      log,
      ...asExternal(options),
    }),
}) as Plugin<"broker", Record<never, never>>;

// Declaration files need these names for inferred types.
export type { Nats } from "../client/nats.ts";

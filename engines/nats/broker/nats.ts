/**
 * The `nats` broker: it sends events through a NATS server, in Go Micro's format. Events are not stored.
 *
 * @module
 */

import type { Msg } from "@nats-io/transport-node";
import {
  BROKER_ABILITIES,
  type DeliveryPolicy,
  occurrenceOf,
  withOccurrence,
} from "../../../runtime/broker/rules.ts";
import type { Broker, ExternalState } from "../../../runtime/broker/broker.ts";
import { createBroker, openBroker } from "../../../runtime/broker/create_broker.ts";
import type { MemoryDeadLetters } from "../../../runtime/broker/inbox.ts";
import type { ListenDriver } from "../../../runtime/broker/driver.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import { waitAtMost } from "../../../runtime/base/system/clock.ts";
import { type Logger, SILENT } from "../../../runtime/base/log/log.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { checkOptionNames } from "../../../runtime/base/util/unknown_options.ts";
import { createNats, type Nats } from "../client/nats.ts";
import {
  checkSize,
  checkSubject,
  NAMESPACE_SUBJECT_PREFIX,
  readExternal,
  readMessage,
  subjectPrefixOf,
  writeMessage,
} from "./message.ts";

/** How long a closing subscription waits for an unresponsive server, in ms. */
const DRAIN_TIMEOUT = 1_000;

/** Options of {@link createNatsBroker}. */
export interface NatsBrokerOptions {
  /** The NATS connection. The broker disposes it. */
  readonly nats: Nats;
  /** A namespace that separates this broker's topics from the topics of other namespaces. @default {none} */
  readonly namespace?: string | undefined;
  /** Clock, random numbers and the platform. */
  readonly system: Pick<System, "clock" | "random" | "platform">;
  /** Logs each dead letter, and events that cannot be read. @default {SILENT} */
  readonly log?: Logger;
  /** The policy for queueing and retrying events in this process. @default {DELIVERY_POLICY} */
  readonly policy?: Partial<DeliveryPolicy>;
  /** @internal Set if all topics of this broker are external. @default {they are not} */
  readonly external?: ExternalState | undefined;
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
 * `publish` resolves when the server has the event. The server does not report who received the event, so `accepted` is
 * always 1.
 *
 * @example The module's default export opens the connection, and calls this function.
 * ```ts
 * import nats from "@muon/muon/broker/nats";
 *
 * await using mesh = await connect({ broker: nats({ address: "10.0.0.2:4222" }) });
 * ```
 */
export function createNatsBroker(options: NatsBrokerOptions): NatsBroker {
  checkOptionNames(options, {
    names: ["nats", "namespace", "system", "log", "policy", "external"],
    of: "createNatsBroker",
    takesMore: true,
  });
  return createBroker(createNatsDriver(options), options) as NatsBroker;
}

function createNatsDriver(options: NatsBrokerOptions): ListenDriver {
  const { nats, system: { clock, platform }, log = SILENT } = options;
  const isExternal = options.external !== undefined;
  const prefix = isExternal ? "" : subjectPrefixOf(options.namespace);
  const waitForEndOfTick = (): Promise<void> => new Promise((resolve) => platform.endOfTurn(resolve));
  /** The pending flush. All events that are published in one tick of the event loop share it. */
  let pendingFlush: ReturnType<typeof flush> | undefined;

  /**
   * Waits until the server has received the events that are published in this tick of the event loop. Returns the
   * server's refusals, by subject.
   */
  async function flush(): Promise<ReadonlyMap<string, Error>> {
    const refusalsBySubject = new Map<string, Error>();
    const stopListening = nats.onDenied((subject, error) => refusalsBySubject.set(subject, error));
    try {
      await waitForEndOfTick();
      pendingFlush = undefined;
      await nats.connection.flush();
      // Wait one more tick: a refusal arrives before the response to the flush, but the package reports it slightly
      // later.
      await waitForEndOfTick();
      return refusalsBySubject;
    } finally {
      stopListening();
    }
  }

  return {
    name: "nats",
    can: BROKER_ABILITIES.nats!,
    namespace: options.namespace,
    address: nats.servers,
    open: () => nats.open(),
    checkTopic: checkSubject,

    async publish(topic, message) {
      const { data, headers, size } = writeMessage(topic, message, { nats, isExternal });
      checkSize(topic, size, nats.connection);
      try {
        nats.connection.publish(prefix + topic, data, headers && { headers });
        const refusalError = (await (pendingFlush ??= flush())).get(prefix + topic);
        if (refusalError !== undefined) throw refusalError;
      } catch (error) {
        throw nats.error("take the event", error);
      }
      return 1;
    },

    async listen(topic, { queue, deliver }) {
      let refusalError: unknown;
      const onMessage = (error: Error | null, received: Msg): void => {
        if (error !== null) return void (refusalError = error);
        // Without a namespace, ignore the subjects of namespaces, which a wildcard pattern may match too.
        if (prefix === "" && received.subject.startsWith(NAMESPACE_SUBJECT_PREFIX)) return;
        // The server never delivers a message twice, so each message without an id is a new event. An inbox name serves
        // as its unique id.
        const newOccurrence = (): string => occurrenceOf(undefined, nats.createInbox());
        if (isExternal) {
          return deliver(received.subject, readExternal(received, { occurrence: newOccurrence() }));
        }
        try {
          const { message } = readMessage(received);
          const identifiedMessage = message.id === "" ? withOccurrence(message, newOccurrence()) : message;
          deliver(received.subject.slice(prefix.length), identifiedMessage);
        } catch (error) {
          log.error("event dropped: it cannot be read", { topic: received.subject, error });
        }
      };
      const subscription = nats.connection.subscribe(prefix + topic, {
        callback: onMessage,
        ...(queue === undefined ? {} : { queue }),
      });
      await nats.connection.flush().catch((error) => refusalError ??= error);
      const currentProblem = (): Error | undefined => {
        const cause = nats.connected ? refusalError : "the connection is lost";
        return cause === undefined ? undefined : nats.error(`subscribe to "${topic}"`, cause);
      };
      if (refusalError !== undefined) {
        subscription.unsubscribe();
        throw currentProblem();
      }
      return {
        get problem(): Error | undefined {
          return currentProblem();
        },
        async leave() {
          if (!nats.connected || subscription.isClosed()) return subscription.unsubscribe();
          await waitAtMost(clock, DRAIN_TIMEOUT, subscription.drain().catch(() => {}));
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
  create({ address, namespace, system, log, tls, external, opensLater }) {
    const nats = createNats({ address, clock: system.clock, platform: system.platform, log, tls });
    return openBroker(createNatsBroker({ nats, namespace, system, log, external }), { opensLater });
  },
}) as Plugin<"broker", Record<never, never>>;

// Declaration files need these names for inferred types.
export type { Nats } from "../client/nats.ts";

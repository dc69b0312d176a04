/**
 * The broker of a process that has external topics. It passes each operation to the broker of its topic.
 *
 * @module
 */

import type { Clock } from "../../base/system/clock.ts";
import { BROKER_ABILITIES } from "../../broker/rules.ts";
import type { Broker, Routes } from "../../broker/broker.ts";
import { messageOf, MuonError } from "../../base/model/errors.ts";
import { type ConnectedBroker, ExternalBroker } from "./external_broker.ts";
import { CombinedDeadLetters } from "./combined_dead_letters.ts";
import { brokerServerOf, findLeftEvents, warnOfLeftEvents } from "./leftover_events.ts";
import { type Destination, TopicTable } from "./table.ts";

/** Options of {@link routeTopics}. */
export interface TopicRouteOptions {
  /** The URLs of brokers, by topic or pattern. */
  readonly urls: Readonly<Record<string, string | undefined>>;
  /** Connects to an external broker. If it is `undefined`, the process's own broker carries all topics, as in a test. */
  readonly connect: ((destination: Destination, signal: AbortSignal) => Promise<ConnectedBroker>) | undefined;
  /** Loads the packages that `connect` needs. @default {no package is needed} */
  readonly loadClient?: ((destination: Destination) => Promise<unknown>) | undefined;
  /** The clock that timestamps the messages of external topics if the process's own broker carries them. */
  readonly clock: Pick<Clock, "wall">;
}

/**
 * Returns a broker that routes each topic to its external broker, and all other topics to `ownBroker`. It has the name
 * and the abilities of `ownBroker`. Disposing it closes only the external brokers.
 *
 * @throws {TypeError} If a topic or a URL is invalid.
 */
export function routeTopics(
  ownBroker: Broker,
  { urls, connect, loadClient, clock }: TopicRouteOptions,
): Broker {
  const table = new TopicTable(urls);
  const externalBrokers = new Map(
    table.destinations.map((destination): [Destination | undefined, ExternalBroker] => [
      destination,
      new ExternalBroker({
        carriesTopic: (topic) => table.find(topic) === destination,
        sharesServer: connect === undefined || brokerServerOf(destination) === brokerServerOf(ownBroker),
        firstTopic: Object.keys(urls).find((topic) => table.find(topic) === destination)!,
        ...connect === undefined
          ? {
            name: ownBroker.name,
            address: ownBroker.address,
            can: ownBroker.can,
            clock,
            connect: () => Promise.resolve({ part: ownBroker }),
          }
          : {
            ...destination,
            can: BROKER_ABILITIES[destination.name]!,
            connect: (signal) => connect(destination, signal),
          },
      }),
    ]),
  );
  const findExternalBroker = (topic: string): ExternalBroker | undefined =>
    externalBrokers.get(table.find(topic));
  const defaultBroker = withoutTopics(ownBroker, (topic) => findExternalBroker(topic) !== undefined);
  const brokerOf = (topic: string): Broker => findExternalBroker(topic) ?? defaultBroker;
  const allBrokers = [defaultBroker, ...externalBrokers.values()];
  const routes: Routes = {
    own: defaultBroker,
    external: allBrokers.slice(1),
    find: findExternalBroker,
    topicsOf: (broker) =>
      Object.keys(urls).filter((topic) => urls[topic] !== undefined && findExternalBroker(topic) === broker),
    async loadClientsOf(topics) {
      for (const topic of topics) {
        const destination = table.find(topic);
        if (destination === undefined) continue;
        // Use the same status as for a failed connection to this broker.
        await loadClient?.(destination).catch((cause) => {
          const detail = `${messageOf(cause)}. The external topic "${topic}" needs it`;
          throw new MuonError("unavailable", detail, { id: "muon.broker", cause, notProcessed: true });
        });
      }
    },
    lettersOf: (brokers) => new CombinedDeadLetters(brokers, brokerOf),
    findLeftEvents: () => findLeftEvents(ownBroker, findExternalBroker),
    warnOfLeftEvents: (process) => warnOfLeftEvents(ownBroker, findExternalBroker, process),
  };
  return {
    ...defaultBroker,
    externalRoutes: routes,
    deadLetters: routes.lettersOf(allBrokers),
    publish: (topic, message, options) => brokerOf(topic).publish(topic, message, options),
    async subscribe(topic, handle, options) {
      table.checkUndivided(topic);
      return await brokerOf(topic).subscribe(topic, handle, options);
    },
    read(topic, options) {
      const broker = brokerOf(topic);
      if (broker.read !== undefined && broker.can.replay) return broker.read(topic, options);
      throw new TypeError(`Cannot read "${topic}": the ${broker.name} broker does not keep events`);
    },
    queues: async () =>
      (await Promise.all(allBrokers.map(async (broker) => await broker.queues?.() ?? []))).flat(),
    deleteQueue: async (topic, queue) => await brokerOf(topic).deleteQueue?.(topic, queue) ?? false,
    [Symbol.asyncDispose]: async () =>
      void await Promise.all(routes.external.map((broker) => broker[Symbol.asyncDispose]())),
  };
}

/** The properties and methods of a broker that the filtered view of {@link withoutTopics} passes through unchanged. */
const PASSED_THROUGH_MEMBERS = [
  "name",
  "namespace",
  "address",
  "can",
  "protocol",
  "open",
  "deadLetters",
  "publish",
  "subscribe",
  "read",
  "cancel",
  "storedId",
  "scheduled",
  "findScheduled",
  "deliverNow",
  "deleteQueue",
  "controlQueue",
  "owners",
  Symbol.asyncDispose,
] as const satisfies readonly (keyof Broker)[];

/**
 * Returns a view of a broker that omits the queues of some topics. It is needed because the external broker of those
 * topics may be on the same server.
 */
function withoutTopics(broker: Broker, isLeftOut: (topic: string) => boolean): Broker {
  const members = PASSED_THROUGH_MEMBERS.filter((name) => broker[name] !== undefined).map(
    (name): [PropertyKey, unknown] => {
      const member = broker[name];
      return [name, typeof member === "function" ? member.bind(broker) : member];
    },
  );
  const brokerView = Object.fromEntries(members) as unknown as Broker;
  if (broker.queues === undefined) return brokerView;
  return {
    ...brokerView,
    queues: async () => (await broker.queues!()).filter(({ topic }) => !isLeftOut(topic)),
  };
}

/**
 * The broker of a process that has external topics. It passes each operation to the broker of its topic.
 *
 * @module
 */

import type { Clock } from "../../system/clock.ts";
import { BROKER_ABILITIES } from "../../broker/abilities.ts";
import type { Broker } from "../../broker/broker.ts";
import { ROUTES, type Routes } from "../../broker/routes.ts";
import { messageOf, MuonError } from "../../model/errors.ts";
import { type Connected, ExternalBroker } from "./external_broker.ts";
import { JoinedLetters } from "./joined_letters.ts";
import { findLeftEvents, serverOf, warnOfLeftEvents } from "./left_events.ts";
import { type Destination, TopicTable } from "./table.ts";

/** Options of {@link routeTopics}. */
export interface RouteOptions {
  /** The URLs of brokers, by topic or pattern. */
  readonly urls: Readonly<Record<string, string | undefined>>;
  /** Connects to a broker. `undefined`: the process's own broker carries all topics, as in a test. */
  readonly connect: ((destination: Destination, signal: AbortSignal) => Promise<Connected>) | undefined;
  /** Loads the packages that `connect` needs. @default {it needs none} */
  readonly loadClient?: ((destination: Destination) => Promise<unknown>) | undefined;
  /** Clock. */
  readonly clock: Pick<Clock, "wall">;
}

/**
 * Returns a broker that has the name and the abilities of `own`. Disposing it closes only the external brokers.
 *
 * @throws {TypeError} If a topic or a URL is invalid.
 */
export function routeTopics(own: Broker, { urls, connect, loadClient, clock }: RouteOptions): Broker {
  const table = new TopicTable(urls);
  const external = new Map(
    table.destinations.map((destination): [Destination | undefined, ExternalBroker] => [
      destination,
      new ExternalBroker({
        carries: (topic) => table.find(topic) === destination,
        sharesServer: connect === undefined || serverOf(destination) === serverOf(own),
        firstTopic: Object.keys(urls).find((topic) => table.find(topic) === destination)!,
        ...connect === undefined
          ? {
            name: own.name,
            address: own.address,
            can: own.can,
            clock,
            connect: () => Promise.resolve({ part: own }),
          }
          : {
            ...destination,
            can: BROKER_ABILITIES[destination.name]!,
            connect: (signal) => connect(destination, signal),
          },
      }),
    ]),
  );
  const find = (topic: string): ExternalBroker | undefined => external.get(table.find(topic));
  const rest = withoutTopics(own, (topic) => find(topic) !== undefined);
  const brokerOf = (topic: string): Broker => find(topic) ?? rest;
  const all = [rest, ...external.values()];
  const routes: Routes = {
    own: rest,
    external: all.slice(1),
    find,
    topicsOf: (broker) =>
      Object.keys(urls).filter((topic) => urls[topic] !== undefined && find(topic) === broker),
    async loadClientsOf(topics) {
      for (const topic of topics) {
        const destination = table.find(topic);
        if (destination === undefined) continue;
        // The status is that of a failed connection to this broker.
        await loadClient?.(destination).catch((cause) => {
          const detail = `${messageOf(cause)}. The external topic "${topic}" needs it`;
          throw new MuonError("unavailable", detail, { id: "muon.broker", cause, notProcessed: true });
        });
      }
    },
    lettersOf: (brokers) => new JoinedLetters(brokers, brokerOf),
    findLeftEvents: () => findLeftEvents(own, find),
    warnOfLeftEvents: (process) => warnOfLeftEvents(own, find, process),
  };
  return {
    ...rest,
    ...{ [ROUTES]: routes },
    deadLetters: routes.lettersOf(all),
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
    queues: async () => (await Promise.all(all.map(async (broker) => await broker.queues?.() ?? []))).flat(),
    deleteQueue: async (topic, queue) => await brokerOf(topic).deleteQueue?.(topic, queue) ?? false,
    [Symbol.asyncDispose]: async () =>
      void await Promise.all(routes.external.map((broker) => broker[Symbol.asyncDispose]())),
  };
}

/** The members that a broker may have, and that do not depend on the routes. */
const MEMBERS = [
  "name",
  "namespace",
  "address",
  "can",
  "protocol",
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
  Symbol.asyncDispose,
] as const satisfies readonly (keyof Broker)[];

/** Returns a view of a broker that lists no queue of some topics. Their broker may be on the same server. */
function withoutTopics(broker: Broker, isLeftOut: (topic: string) => boolean): Broker {
  const members = MEMBERS.filter((name) => broker[name] !== undefined).map((name): [PropertyKey, unknown] => {
    const member = broker[name];
    return [name, typeof member === "function" ? member.bind(broker) : member];
  });
  const view = Object.fromEntries(members) as unknown as Broker;
  if (broker.queues === undefined) return view;
  return { ...view, queues: async () => (await broker.queues!()).filter(({ topic }) => !isLeftOut(topic)) };
}

/**
 * Stands in for the broker in a process that has named none, and for which muon has no safe default.
 *
 * @module
 */

import { MuonError } from "../base/model/errors.ts";
import { NO_BROKER } from "../base/model/event.ts";
import { definePlugin, type Plugin } from "../plugin/plugin.ts";
import type { Broker } from "./broker.ts";

/** Returns the error for a use of events in a process without a broker. `use` begins the message. */
export function noBrokerError(use: string): MuonError {
  return new MuonError(
    "failed_precondition",
    `${use} needs a broker. The default is only for a process that listens only on loopback, without a fetchHandler, a ` +
      "cluster or a registry for several hosts. Give all processes the same MUON_BROKER or --broker: a server that " +
      "stores events, such as postgres://HOST/DATABASE, redis://HOST or jetstream://HOST; on a single host, sqlite: for " +
      "the default file and its events, or sqlite:PATH; or http, which stores nothing, as with Go Micro",
    { id: "muon.broker", notProcessed: true },
  );
}

/** Whether muon itself publishes a topic. A program that never uses events causes such events, too. */
export function isSystemTopic(topic: string): boolean {
  return topic.startsWith("muon.");
}

const broker: Broker = {
  name: NO_BROKER,
  can: { durable: false, ack: false, replay: false, ordered: false, delay: false, wildcard: false },
  publish: (topic, { id }) =>
    isSystemTopic(topic)
      ? Promise.resolve({ id, accepted: 0 })
      : Promise.reject(noBrokerError(`An event on "${topic}"`)),
  subscribe: (topic) => Promise.reject(noBrokerError(`A subscription to "${topic}"`)),
  async [Symbol.asyncDispose](): Promise<void> {},
};

/** The plugin that takes the place of a broker. No name selects it. */
export default /* @__PURE__ */ definePlugin({
  kind: "broker",
  name: NO_BROKER,
  namespaces: true,
  takesAddress: false,
  create: () => broker,
}) as Plugin<"broker", Record<never, never>>;

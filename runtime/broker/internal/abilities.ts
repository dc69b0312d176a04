/**
 * The abilities of muon's built-in brokers. They are listed here so that an error message can recommend a broker
 * without loading it.
 *
 * @module
 */

import type { Broker, BrokerAbilities } from "../broker.ts";

/** The abilities of the brokers that keep their events in a database. */
const DATABASE_BROKER: BrokerAbilities = {
  durable: true,
  ack: true,
  replay: true,
  ordered: true,
  delay: true,
  postpone: true,
  wildcard: false,
  schedule: true,
  pause: true,
  list: true,
  purge: true,
};

/** The abilities of muon's brokers, by the name that `--broker` takes. */
export const BROKER_ABILITIES: Readonly<Record<string, BrokerAbilities>> = {
  http: {
    durable: false,
    ack: true,
    replay: false,
    ordered: false,
    delay: true,
    postpone: true,
    wildcard: false,
  },
  sqlite: DATABASE_BROKER,
  jetstream: {
    durable: true,
    ack: true,
    replay: true,
    ordered: false,
    delay: true,
    postpone: true,
    // JetStream accepts only some patterns: see `mayAcceptPattern`.
    wildcard: false,
    pause: true,
    schedule: true,
    uncounted: true,
  },
  googlepubsub: {
    durable: true,
    ack: true,
    replay: false,
    ordered: true,
    delay: true,
    wildcard: false,
    maxHeader: 1_024,
    uncounted: true,
  },
  kafka: {
    durable: true,
    ack: true,
    replay: true,
    ordered: true,
    delay: true,
    postpone: true,
    wildcard: false,
    pause: true,
    partitioned: true,
    uncounted: true,
  },
  nats: {
    durable: false,
    ack: true,
    replay: false,
    ordered: false,
    delay: true,
    postpone: true,
    wildcard: true,
    uncounted: true,
  },
  nsq: {
    durable: false,
    keepsQueues: true,
    ack: true,
    replay: false,
    ordered: false,
    delay: true,
    wildcard: false,
    pause: true,
    purge: true,
    uncounted: true,
  },
  redis: DATABASE_BROKER,
  postgres: DATABASE_BROKER,
  rabbitmq: {
    durable: true,
    ack: true,
    replay: false,
    ordered: false,
    delay: true,
    postpone: true,
    wildcard: true,
    pause: true,
    purge: true,
    ageless: true,
  },
  memory: {
    durable: false,
    ack: true,
    replay: false,
    ordered: false,
    delay: true,
    postpone: true,
    wildcard: false,
    schedule: true,
  },
};

/**
 * Whether a subscription to a pattern is passed on to the broker, which then accepts or rejects the pattern. JetStream
 * is a special case: it accepts a pattern only if one stream holds all matching subjects, and muon creates a separate
 * stream for each topic. So JetStream must not declare `wildcard`, because programs rely on that ability.
 */
export function mayAcceptPattern({ name, can }: Pick<Broker, "name" | "can">): boolean {
  return can.wildcard || name === "jetstream";
}

type BrokerInUse = Pick<Broker, "name"> & { readonly isMultiHost?: boolean };

/**
 * Returns a suffix for an error message. The suffix lists the brokers that have an ability.
 *
 * @param ability The ability that is needed.
 * @param others Names of plugins that also have the ability.
 * @param broker The broker in use. If its process is configured for several hosts, single-host brokers
 *   are left out.
 *
 * @example
 * ```ts
 * suggestBrokersWith("replay"); // "; these brokers can: sqlite (--broker sqlite)"
 * ```
 */
export function suggestBrokersWith(
  ability: keyof BrokerAbilities,
  others: readonly string[] = [],
  broker?: BrokerInUse,
): string {
  const builtInNames = Object.keys(BROKER_ABILITIES)
    .filter((name) =>
      BROKER_ABILITIES[name]![ability] && (!broker?.isMultiHost || (name !== "sqlite" && name !== "memory"))
    );
  const suggestions = [...builtInNames, ...others].map((name) => `${name} (--broker ${name})`);
  return suggestions.length === 0 ? "" : `; these brokers can: ${suggestions.join(", ")}`;
}

/**
 * Like {@link suggestBrokersWith}, but returns an empty string if the current broker is Cloudflare's, because a Worker has
 * neither flags nor files.
 */
export function brokersInsteadOf(broker: BrokerInUse, ability: keyof BrokerAbilities): string {
  return broker.name === "cloudflare" ? "" : suggestBrokersWith(ability, [], broker);
}

/**
 * What muon's own brokers support. Error messages can recommend a broker without loading it.
 *
 * @module
 */

import { unsharedFilesOf } from "../system/unshared_files.ts";
import type { Broker, BrokerAbilities } from "./broker.ts";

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
    // See `mayAcceptPattern`.
    wildcard: false,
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
 * Whether a subscription to a pattern is left to the broker. JetStream accepts a pattern only if one stream has all its
 * subjects, and muon gives each of its own topics a stream. So it must not declare `wildcard`, on which programs rely.
 */
export function mayAcceptPattern({ name, can }: Pick<Broker, "name" | "can">): boolean {
  return can.wildcard || name === "jetstream";
}

/**
 * Returns the end of an error message that names the brokers with an ability.
 *
 * @param ability The ability that is needed.
 * @param others Names of plugins that have it.
 * @param part The broker or the registry in use. If its process is meant for several hosts, brokers for one host are left out.
 *
 * @example
 * ```ts
 * brokersThat("replay"); // "; these brokers can: sqlite (--broker sqlite)"
 * ```
 */
export function brokersThat(
  ability: keyof BrokerAbilities,
  others: readonly string[] = [],
  part?: object,
): string {
  const isOnOneHost = part === undefined || unsharedFilesOf(part) === undefined;
  const own = Object.keys(BROKER_ABILITIES)
    .filter((name) =>
      BROKER_ABILITIES[name]![ability] && (isOnOneHost || (name !== "sqlite" && name !== "memory"))
    );
  const able = [...own, ...others].map((name) => `${name} (--broker ${name})`);
  return able.length === 0 ? "" : `; these brokers can: ${able.join(", ")}`;
}

/** As {@link brokersThat}, for a broker that may be Cloudflare's. A Worker has neither flags nor files. */
export function brokersInsteadOf(broker: Pick<Broker, "name">, ability: keyof BrokerAbilities): string {
  return broker.name === "cloudflare" ? "" : brokersThat(ability, [], broker);
}

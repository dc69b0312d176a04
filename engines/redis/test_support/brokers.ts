/**
 * Brokers of a real Redis server, in real time.
 *
 * @module
 */

import { Redis } from "ioredis";
import { system as machine } from "../../../mod.ts";
import type { DeadLetter } from "../../../runtime/broker/broker.ts";
import type { BrokerHarness, BrokerProcess, BrokerSettings } from "../../../testing/conformance/broker.ts";
import { realLimit } from "../../../testing/conformance/real_time.ts";
import { breakableLink } from "../../../tests/support/fakes/breakable_link.ts";
import { createRedisBroker, type RedisBroker, type RedisBrokerOptions } from "../broker/redis.ts";

const system = await machine();

/** How long events stay reserved in tests, in ms. */
export const LEASE = realLimit(600);

/** Creates a broker. */
export function open(address: string, options: Partial<RedisBrokerOptions> = {}): Promise<RedisBroker> {
  return createRedisBroker({ system, address, lease: LEASE, ...options });
}

/** Deletes everything that a server has. */
export async function flush(address: string): Promise<void> {
  const client = new Redis(address);
  await client.flushall();
  client.disconnect();
}

/** Creates three brokers of an empty server. */
export async function redisHarness(
  address: string,
  { attempts, namespace, admin = address }: BrokerSettings & {
    /** The address with a user who may empty the server. */
    readonly admin?: string;
    readonly namespace?: string;
  },
): Promise<BrokerHarness> {
  await flush(admin);
  const retry = { attempts, backoff: 40, maxBackoff: 200 };
  const [here, there, other] = [
    await open(address, { namespace, retry, maxMessage: 50_000 }),
    await open(address, { namespace, retry }),
    await open(address, { namespace, retry }),
  ];
  let letters: DeadLetter[] = [];
  const started: BrokerProcess[] = [];
  return {
    here,
    there,
    other,
    minute: 2 * LEASE,
    tooLarge: 50_001,
    empty: () => flush(admin),
    async block(topic) {
      const client = new Redis(address);
      await client.set(`${namespace ? `{muon@${namespace}}` : "muon"}:events:${topic}`, "no stream");
      client.disconnect();
    },
    async start() {
      const link = await breakableLink(Number(new URL(address).port));
      const broker = await open(address.replace(/[^/@]*$/, link.address), {
        namespace,
        retry,
        system: { ...system, clock: { ...system.clock } },
      });
      started.push({ ...link, broker });
      return started.at(-1)!;
    },
    async advance(ms) {
      await new Promise((resolve) => setTimeout(resolve, ms));
      letters = await Array.fromAsync(here.deadLetters);
    },
    deadLetters: () => letters,
    async [Symbol.asyncDispose]() {
      for (const { thaw } of started) thaw();
      const brokers = [here, there, other, ...started.map(({ broker }) => broker)];
      await Promise.all(brokers.map((broker) => broker[Symbol.asyncDispose]()));
      for (const { kill } of started) kill();
    },
  };
}

/**
 * Brokers of a real Kafka, in real time.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import { randomUUID } from "node:crypto";
import { Admin } from "@platformatic/kafka";
import { system as machine } from "../../mod.ts";
import type { DeadLetter } from "../../runtime/broker/broker.ts";
import {
  createKafkaBroker,
  type KafkaBroker,
  type KafkaBrokerOptions,
} from "../../runtime/broker/kafka/kafka.ts";
import type { BrokerHarness, BrokerProcess, BrokerSettings } from "../../testing/conformance/broker.ts";
import { breakableLink } from "./breakable_link.ts";

const system = await machine();

/** The session timeout in tests, in ms. */
export const LEASE = 1_500;

/** Creates a broker. */
export function open(address: string, options: Partial<KafkaBrokerOptions> = {}): Promise<KafkaBroker> {
  return createKafkaBroker({ system, address, lease: LEASE, ...options });
}

/** Runs work with the package's own client for operators. */
export async function administer<T>(address: string, work: (admin: Admin) => Promise<T>): Promise<T> {
  const admin = new Admin({ clientId: "test", bootstrapBrokers: [address] });
  try {
    return await work(admin);
  } finally {
    await admin.close();
  }
}

/** Creates three brokers in a new namespace. */
export async function kafkaHarness(port: number, { attempts }: BrokerSettings): Promise<BrokerHarness> {
  const address = `127.0.0.1:${port}`;
  const options = {
    namespace: `n${randomUUID().slice(0, 8)}`,
    retry: { attempts, backoff: 40, maxBackoff: 200 },
  };
  const [here, there, other] = [
    await open(address, options),
    await open(address, options),
    await open(address, options),
  ];
  let letters: DeadLetter[] = [];
  const started: BrokerProcess[] = [];
  const empty = (): Promise<void> =>
    administer(address, async (admin) => {
      const topics = (await admin.listTopics()).filter((topic) => topic.includes(options.namespace));
      if (topics.length > 0) await admin.deleteTopics({ topics });
    });
  return {
    here,
    there,
    other,
    counts: false,
    minute: 2 * LEASE,
    tooLarge: 1_100_000,
    empty,
    async start() {
      // A client goes to the address that a node gives for itself.
      const link = await breakableLink(port, (data, proxy) => {
        const own = advertised(port);
        for (let at; (at = data.indexOf(own)) >= 0;) advertised(proxy).copy(data, at);
      });
      const broker = await open(link.address, {
        ...options,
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
      await empty();
    },
  };
}

/** Returns a host and a port as Kafka's responses have them. */
function advertised(port: number): Buffer {
  return Buffer.concat([Buffer.from("127.0.0.1"), Buffer.from([0, 0, port >> 8, port & 255])]);
}

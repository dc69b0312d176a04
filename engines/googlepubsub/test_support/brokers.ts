/**
 * Brokers of the Pub/Sub emulator, in real time.
 *
 * @module
 */

import { randomUUID } from "node:crypto";
import process from "node:process";
import { system as machine } from "../../../mod.ts";
import type { DeadLetter } from "../../../runtime/broker/broker.ts";
import type { BrokerHarness, BrokerProcess, BrokerSettings } from "../../../testing/conformance/broker.ts";
import { breakableLink } from "../../../tests/support/fakes/breakable_link.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { emulatorVariables } from "../../../tools/servers/pubsub.ts";
import {
  createGooglePubSubBroker,
  type GooglePubSubBroker,
  type GooglePubSubBrokerOptions,
} from "../broker/googlepubsub.ts";

const system = await machine();

/** How long events stay reserved in tests, in ms. */
export const LEASE = 2_000;

/** Starts the emulator for a file, and points the package to it. Call this before the package is loaded. */
export async function emulatorOrSkip(): ReturnType<typeof serverOrSkip> {
  const server = await serverOrSkip("pubsub");
  Object.assign(process.env, emulatorVariables(server.address));
  return server;
}

/** Creates a broker. */
export function open(
  address: string,
  options: Partial<GooglePubSubBrokerOptions> = {},
): Promise<GooglePubSubBroker> {
  if (process.env.METADATA_SERVER_DETECTION !== "none") throw new Error("Call emulatorOrSkip first");
  return createGooglePubSubBroker({ system, address, lease: LEASE, ...options });
}

/** Creates three brokers in a new project. */
export async function pubSubHarness(port: number, { attempts }: BrokerSettings): Promise<BrokerHarness> {
  const project = `p${randomUUID().slice(0, 8)}`;
  const options = { retry: { attempts, backoff: 40, maxBackoff: 200 } };
  const [here, there, other] = [
    await open(project, { ...options, maxMessage: 50_000 }),
    await open(project, options),
    await open(project, options),
  ];
  let letters: DeadLetter[] = [];
  const started: BrokerProcess[] = [];
  return {
    here,
    there,
    other,
    counts: false,
    suspects: false,
    avoidsMember: false,
    lateSuccess: "keyless",
    minute: 2 * LEASE,
    tooLarge: 50_001,
    async start() {
      const link = await breakableLink(port);
      const own = { ...system, clock: { ...system.clock } };
      started.push({
        ...link,
        broker: await open(`${link.address}/${project}`, { ...options, system: own }),
      });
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

/**
 * Brokers of a real PostgreSQL server, in real time.
 *
 * @module
 */

import { setTimeout as sleep } from "node:timers/promises";
import postgres from "postgres";
import { system as machine } from "../../../mod.ts";
import type { DeadLetter } from "../../../runtime/broker/broker.ts";
import type { BrokerHarness, BrokerProcess, BrokerSettings } from "../../../testing/conformance/broker.ts";
import { realLimit } from "../../../testing/conformance/real_time.ts";
import { breakableLink } from "../../../tests/support/fakes/breakable_link.ts";
import { createPostgresBroker, type PostgresBroker, type PostgresBrokerOptions } from "../broker/postgres.ts";
import { schemaOf } from "../client/tables_location.ts";

const system = await machine();

/** How long events stay reserved in tests, in ms. */
const LEASE = realLimit(600);

/** Creates a broker. */
export function open(address: string, options: Partial<PostgresBrokerOptions> = {}): Promise<PostgresBroker> {
  return createPostgresBroker({ system, address, lease: LEASE, ...options });
}

/** Runs statements on a connection of their own, and returns the rows. */
export async function sql(url: string, statements: string): Promise<Record<string, unknown>[]> {
  const client = postgres(url, { max: 1, onnotice: () => {} });
  try {
    return [...await client.unsafe(statements)];
  } finally {
    await client.end();
  }
}

/** Opens a session of another program. */
export function session(
  url: string,
): AsyncDisposable & { run(statements: string): Promise<Record<string, unknown>[]> } {
  const client = postgres(url, { max: 1 });
  return {
    run: (statements) => client.unsafe(statements).execute(),
    [Symbol.asyncDispose]: () => client.end(),
  };
}

/** Deletes everything in a schema. Running brokers may deadlock with that. */
export async function empty(url: string, schema = "public"): Promise<void> {
  await sql(
    url,
    `DROP SCHEMA IF EXISTS ${schema === "public" ? "public, muon" : schema} CASCADE; CREATE SCHEMA ${schema}`,
  ).catch((error) => error.code === "40P01" ? empty(url, schema) : Promise.reject(error));
}

/** Creates three brokers of a database, which `clear` empties first. */
export async function postgresHarness(
  url: string,
  { attempts, lease = LEASE, namespace }: BrokerSettings & {
    readonly lease?: number;
    readonly namespace?: string;
  },
  clear = (): Promise<void> => empty(url, schemaOf(namespace)),
): Promise<BrokerHarness> {
  await clear();
  const retry = { attempts, backoff: 40, maxBackoff: 200 };
  // These brokers create the tables within the limit for connecting, which is too short for a busy machine.
  const patientUrl = `${url}${url.includes("?") ? "&" : "?"}connect_timeout=${realLimit(60)}`;
  const [here, there, other] = await Promise.all([
    open(patientUrl, { retry, namespace, maxMessage: 50_000 }),
    open(patientUrl, { retry, namespace, lease }),
    open(patientUrl, { retry, namespace, lease }),
  ]);
  let letters: DeadLetter[] = [];
  const started: BrokerProcess[] = [];
  return {
    here,
    there,
    other,
    minute: 2 * LEASE,
    tooLarge: 50_001,
    empty: clear,
    async start() {
      const { host, port } = new URL(url);
      const link = await breakableLink(Number(port));
      const broker = await open(url.replace(host, link.address), {
        retry,
        namespace,
        system: { ...system, clock: { ...system.clock } },
      });
      started.push({ ...link, broker });
      return started.at(-1)!;
    },
    async advance(ms) {
      await sleep(ms);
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

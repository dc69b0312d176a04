/**
 * Brokers of a real RabbitMQ server, in real time.
 *
 * @module
 */

import { randomUUID } from "node:crypto";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { type ConfirmChannel, connect } from "amqplib";
import { z } from "zod";
import { Method, Service, system as machine } from "../../../mod.ts";
import type { DeadLetter } from "../../../runtime/broker/broker.ts";
import { lineLogger, type Logger } from "../../../runtime/base/log/log.ts";
import type { BrokerHarness, BrokerProcess, BrokerSettings } from "../../../testing/conformance/broker.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { breakableLink } from "../../../tests/support/fakes/breakable_link.ts";
import type { Server } from "../../../tools/servers/server.ts";
import { createRabbitMqBroker, type RabbitMqBroker, type RabbitMqBrokerOptions } from "../broker/rabbitmq.ts";

const system = await machine();

/** A service for the transport. */
@Service("s")
export class Pinger {
  readonly #hanging: (() => void) | undefined;

  /** @param hanging Called when `hang` has begun. */
  constructor(hanging?: () => void) {
    this.#hanging = hanging;
  }

  @Method({ output: z.string() })
  ping(): string {
    return "pong";
  }

  @Method()
  hang(): Promise<void> {
    return new Promise(() => this.#hanging?.());
  }
}

/** Creates a broker. */
export function open(address: string, options: Partial<RabbitMqBrokerOptions> = {}): Promise<RabbitMqBroker> {
  return createRabbitMqBroker({ system, address, ...options });
}

/** Returns a name that no other test uses. */
export function unique(): string {
  return `t${randomUUID().slice(0, 8)}`;
}

/** Connects as a program that is not muon. */
export async function foreignClient(url: string): Promise<ConfirmChannel & AsyncDisposable> {
  const connection = await connect(url, { noDelay: true });
  const channel = await connection.on("error", () => {}).createConfirmChannel();
  return Object.assign(channel.on("error", () => {}), { [Symbol.asyncDispose]: () => connection.close() });
}

/** Returns a log, and the lines that it has written. */
export function recordedLog(): { readonly log: Logger; readonly lines: readonly string[] } {
  const lines: string[] = [];
  return { log: lineLogger((line) => lines.push(line), { time: false }), lines };
}

/** Creates three brokers of a new namespace. With `server`, the suite also makes that lose its data. */
export async function rabbitHarness(
  url: string,
  { attempts, server }: BrokerSettings & { readonly server?: Server },
): Promise<BrokerHarness> {
  const { log, lines } = recordedLog();
  const options = { namespace: unique(), log, retry: { attempts, backoff: 40, maxBackoff: 120 } };
  const [here, there, other] = await Promise.all([
    open(url, { ...options, maxMessage: 200_000 }),
    open(url, options),
    open(url, options),
  ]);
  let letters: DeadLetter[] = [];
  const started: BrokerProcess[] = [];
  return {
    here,
    there,
    other,
    minute: 500,
    counts: "any",
    backlog: "ready",
    lateSuccess: false,
    tooLarge: 200_001,
    ...(server && {
      async empty() {
        await server.kill();
        await rm(join(server.setup.folder, "data"), { recursive: true });
        await server.restart();
        // RabbitMQ keeps no event for a queue that is not back yet.
        await until(() => lines.filter((line) => line.includes("is created again")).length === 2);
      },
    }),
    async start() {
      const link = await breakableLink(Number(new URL(url).port));
      const broker = await open(url.replace(new URL(url).host, link.address), {
        ...options,
        lease: 2_000,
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

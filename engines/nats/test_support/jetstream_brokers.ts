/**
 * The broker `jetstream` for the conformance suite.
 *
 * @module
 */
import { system as machine } from "../../../mod.ts";
import type { DeadLetter } from "../../../runtime/broker/broker.ts";
import { createJetStreamBroker } from "../broker/jetstream/jetstream.ts";
import { createJetStream, encodeJetStreamName, type JetStream } from "../broker/jetstream/streams.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { connectNats, type Nats } from "../client/nats.ts";
import type { BrokerHarness, BrokerProcess } from "../../../testing/conformance/broker.ts";
import { realLimit } from "../../../testing/conformance/real_time.ts";
import { breakableLink } from "../../../tests/support/fakes/breakable_link.ts";

/** Connects brokers to a NATS server. Disposing them deletes all its streams. */
export async function jetStreamHarness(
  address: string,
  { attempts, namespace, admin = address }: {
    readonly attempts: number;
    /** The address with a user who may change and delete streams. */
    readonly admin?: string;
    readonly namespace?: string;
  },
): Promise<BrokerHarness> {
  const system = await machine();
  const retry = { attempts, backoff: 5, maxBackoff: 20 };
  const connect = (as = address) =>
    // Each has its own clock, and so its own connection.
    connectNats({ address: as, clock: { ...system.clock }, platform: system.platform, log: SILENT });
  const nats = await connect(admin);
  const { manager, layout } = await openJetStream(nats, namespace);
  const broker = async () =>
    await createJetStreamBroker({ nats: await connect(), system, namespace, retry, lease: realLimit(2_000) });
  const [here, there, other, operator] = [await broker(), await broker(), await broker(), await broker()];
  let letters: DeadLetter[] = [];
  const started: BrokerProcess[] = [];
  const empty = async (): Promise<void> => {
    for (const stream of await Array.fromAsync(manager.streams.names())) await manager.streams.delete(stream);
  };
  return {
    here,
    there,
    other,
    counts: false,
    backlog: "undeliveredAge",
    minute: realLimit(4_500),
    tooLarge: 1_048_576,
    empty,
    block: async (topic) =>
      void await manager.streams.update(encodeJetStreamName(layout.prefix + topic), { max_msgs: 1 }),
    async start() {
      const link = await breakableLink(Number(address.split(":").at(-1)));
      const clock = { ...system.clock };
      const nats = await connectNats({
        address: address.replace(/[^/@]*$/, link.address),
        clock,
        platform: system.platform,
        log: SILENT,
      });
      const broker = await createJetStreamBroker({
        nats,
        system: { ...system, clock },
        retry,
        namespace,
        lease: 1_000,
      });
      started.push({ ...link, broker });
      return started.at(-1)!;
    },
    async advance(ms) {
      await sleep(system.clock, ms);
      await operator.deadLetters.count();
      if (operator.deadLetters.size !== letters.length) {
        letters = await Array.fromAsync(operator.deadLetters);
      }
    },
    deadLetters: () => letters,
    async [Symbol.asyncDispose]() {
      for (const { thaw } of started) thaw();
      const brokers = [here, there, other, operator, ...started.map(({ broker }) => broker)];
      await Promise.all(brokers.map((broker) => broker[Symbol.asyncDispose]()));
      for (const { kill } of started) kill();
      await empty();
      await nats[Symbol.asyncDispose]();
    },
  };
}

/** Opens JetStream on a connection. */
export async function openJetStream(nats: Nats, namespace?: string): Promise<JetStream> {
  const jetstream = await createJetStream(nats, namespace);
  await jetstream.open();
  return jetstream;
}

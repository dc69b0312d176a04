/**
 * The dead letters of several brokers as one list.
 *
 * @module
 */

import { placeName } from "../broker_name.ts";
import { MuonError } from "../../model/errors.ts";
import type { Broker, DeadLetter, DeadLetters, QueueState } from "../../broker/broker.ts";
import { ExternalBroker } from "./external_broker.ts";

/**
 * Each external broker contributes the letters of its own topics and queues. A company's server also has the letters of
 * other teams, and several brokers of a process may be on one server.
 */
export class JoinedLetters implements DeadLetters {
  readonly #brokers: readonly Broker[];
  readonly #brokerOf: (topic: string) => Broker;
  /** Where the letters are that are not on the broker of their topic. */
  readonly #strays = new WeakMap<DeadLetter, Broker>();

  constructor(brokers: readonly Broker[], brokerOf: (topic: string) => Broker) {
    this.#brokers = brokers;
    this.#brokerOf = brokerOf;
  }

  get size(): number {
    return sum(this.#stores.map(({ size }) => size));
  }

  get total(): number {
    return sum(
      [...new Set(this.#brokers.map((broker) => connected(broker)?.deadLetters))].map((one) =>
        one?.total ?? 0
      ),
    );
  }

  async refreshSize(): Promise<void> {
    await Promise.all(this.#stores.map((letters) => letters.refreshSize?.()));
  }

  async remove(letter: DeadLetter): Promise<boolean> {
    return await this.#keeperOf(letter)?.remove(letter) ?? false;
  }

  async redrive(letter: DeadLetter): Promise<void> {
    const stray = this.#strays.get(letter);
    if (stray !== undefined && !(stray instanceof ExternalBroker)) {
      throw new MuonError(
        "failed_precondition",
        "it is older than its external topic, so nobody reads its queue: handle it in a process without that external topic",
        { id: "muon.broker" },
      );
    }
    const keeper = this.#keeperOf(letter);
    if (keeper !== undefined) return await keeper.redrive(letter);
    throw new MuonError("not_found", `the dead letter "${letter.message.id}" is not kept`, {
      id: "muon.broker",
    });
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<DeadLetter, void> {
    await Promise.all(
      this.#brokers.map((one) => one instanceof ExternalBroker && one.can.durable && one.connect()),
    );
    for (const broker of this.#brokers) {
      let queues: readonly QueueState[] | undefined;
      for await (const letter of connected(broker)?.deadLetters ?? []) {
        const owner = this.#brokerOf(letter.topic);
        if (owner !== broker) {
          if (placeOf(owner) === placeOf(broker)) continue;
          // The process's own broker has letters from before a topic was external. A queue of RabbitMQ can get any topic.
          if (broker instanceof ExternalBroker) {
            queues ??= await broker.queues?.() ?? [];
            if (!queues.some(({ queue }) => queue === letter.queue)) continue;
          }
          this.#strays.set(letter, broker);
        }
        yield letter;
      }
    }
  }

  #keeperOf(letter: DeadLetter): DeadLetters | undefined {
    return connected(this.#strays.get(letter) ?? this.#brokerOf(letter.topic))?.deadLetters;
  }

  /** The places of letters that this process is connected to, each once. */
  get #stores(): readonly DeadLetters[] {
    const stores = new Map<unknown, DeadLetters>();
    for (const broker of this.#brokers) {
      const { name = "", address, can, deadLetters } = connected(broker) ?? {};
      if (deadLetters !== undefined) {
        stores.set(can?.durable ? placeName(name, address) : deadLetters, deadLetters);
      }
    }
    return [...stores.values()];
  }
}

function connected(broker: Broker): Broker | undefined {
  return broker instanceof ExternalBroker ? broker.connected : broker;
}

/** Only a driver knows the default port, so the place is exact once the broker is connected. */
function placeOf(broker: Broker): string {
  const { name, address } = connected(broker) ?? broker;
  return placeName(name, address);
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}

/**
 * The dead letters of several brokers as one list.
 *
 * @module
 */

import { placeName } from "../broker_name.ts";
import { MuonError } from "../../model/errors.ts";
import type { Broker, DeadLetter, DeadLetters } from "../../broker/broker.ts";
import { ExternalBroker } from "./external_broker.ts";

/**
 * Each broker contributes the letters of its own topics. A company's server also has the letters of other teams, and
 * several brokers of a process may be on one server.
 */
export class JoinedLetters implements DeadLetters {
  readonly #brokers: readonly Broker[];
  readonly #brokerOf: (topic: string) => Broker;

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
    const keeper = this.#keeperOf(letter);
    if (keeper !== undefined) return await keeper.redrive(letter);
    throw new MuonError("not_found", `the dead letter "${letter.message.id}" is not kept`, {
      id: "muon.broker",
    });
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<DeadLetter, void> {
    for (const broker of this.#brokers) {
      if (broker instanceof ExternalBroker && broker.can.durable) await broker.connect();
      for await (const letter of connected(broker)?.deadLetters ?? []) {
        if (this.#brokerOf(letter.topic) === broker) yield letter;
      }
    }
  }

  #keeperOf({ topic }: DeadLetter): DeadLetters | undefined {
    return connected(this.#brokerOf(topic))?.deadLetters;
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

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}

/**
 * Presents the dead letters of several brokers as one collection.
 *
 * @module
 */

import { normalizedServerName } from "../internal/broker_name.ts";
import { MuonError } from "../../base/model/errors.ts";
import type { Broker, DeadLetter, DeadLetters, QueueState } from "../../broker/broker.ts";
import { ExternalBroker } from "./external_broker.ts";

/**
 * The combined dead letters of several brokers. Each external broker contributes only the dead letters of its own
 * topics and queues. The filter is needed because a company's server also holds dead letters of other teams, and
 * several brokers of one process may use the same server.
 */
export class CombinedDeadLetters implements DeadLetters {
  readonly #brokers: readonly Broker[];
  readonly #brokerOf: (topic: string) => Broker;
  /** For each dead letter that is not on the broker of its topic, the broker that actually holds it. */
  readonly #actualBrokers = new WeakMap<DeadLetter, Broker>();

  constructor(brokers: readonly Broker[], brokerOf: (topic: string) => Broker) {
    this.#brokers = brokers;
    this.#brokerOf = brokerOf;
  }

  get size(): number {
    return sum(this.#stores.map(({ size }) => size));
  }

  get total(): number {
    return sum(
      [...new Set(this.#brokers.map((broker) => connectedBrokerOf(broker)?.deadLetters))].map((item) =>
        item?.total ?? 0
      ),
    );
  }

  async refreshSize(): Promise<void> {
    await Promise.all(this.#stores.map((store) => store.refreshSize?.()));
  }

  async remove(deadLetter: DeadLetter): Promise<boolean> {
    return await this.#storeOf(deadLetter)?.remove(deadLetter) ?? false;
  }

  async redrive(deadLetter: DeadLetter, options?: { readonly force?: boolean | undefined }): Promise<void> {
    const actualBroker = this.#actualBrokers.get(deadLetter);
    if (actualBroker !== undefined && !(actualBroker instanceof ExternalBroker)) {
      throw new MuonError(
        "failed_precondition",
        "it is older than its external topic, so nobody reads its queue: handle it in a process without that external topic",
        { id: "muon.broker" },
      );
    }
    const store = this.#storeOf(deadLetter);
    if (store !== undefined) return await store.redrive(deadLetter, options);
    throw new MuonError("not_found", `the dead letter "${deadLetter.message.id}" is not kept`, {
      id: "muon.broker",
    });
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<DeadLetter, void> {
    await Promise.all(
      this.#brokers.map((item) => item instanceof ExternalBroker && item.can.durable && item.connect()),
    );
    for (const broker of this.#brokers) {
      let queues: readonly QueueState[] | undefined;
      for await (const deadLetter of connectedBrokerOf(broker)?.deadLetters ?? []) {
        const topicBroker = this.#brokerOf(deadLetter.topic);
        if (topicBroker !== broker) {
          if (serverNameOf(topicBroker) === serverNameOf(broker)) continue;
          // A dead letter can be on another broker than its topic for two reasons. The process's own broker may hold it
          // from before the topic became external, and a RabbitMQ queue can receive any topic.
          if (broker instanceof ExternalBroker) {
            queues ??= await broker.queues?.() ?? [];
            if (!queues.some(({ queue }) => queue === deadLetter.queue)) continue;
          }
          this.#actualBrokers.set(deadLetter, broker);
        }
        yield deadLetter;
      }
    }
  }

  #storeOf(deadLetter: DeadLetter): DeadLetters | undefined {
    return connectedBrokerOf(this.#actualBrokers.get(deadLetter) ?? this.#brokerOf(deadLetter.topic))
      ?.deadLetters;
  }

  /** The dead letter stores that this process is connected to, without duplicates. */
  get #stores(): readonly DeadLetters[] {
    const stores = new Map<unknown, DeadLetters>();
    for (const broker of this.#brokers) {
      const { name = "", address, can, deadLetters } = connectedBrokerOf(broker) ?? {};
      if (deadLetters !== undefined) {
        stores.set(can?.durable ? normalizedServerName(name, address) : deadLetters, deadLetters);
      }
    }
    return [...stores.values()];
  }
}

function connectedBrokerOf(broker: Broker): Broker | undefined {
  return broker instanceof ExternalBroker ? broker.connected : broker;
}

/**
 * Returns the normalized name of a broker's server. The name is exact only once the broker is connected, because only
 * the driver knows the default port.
 */
function serverNameOf(broker: Broker): string {
  const { name, address } = connectedBrokerOf(broker) ?? broker;
  return normalizedServerName(name, address);
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}

/**
 * The broker client of one request. It connects when the request first publishes an event.
 *
 * @module
 */

import { brokersInsteadOf } from "../../../runtime/broker/rules.ts";
import type {
  Broker,
  BrokerAbilities,
  Message,
  PublishMessageOptions,
  ReadOptions,
  Receipt,
  StoredMessage,
} from "../../../runtime/broker/broker.ts";
import type { QueueControl } from "../../../runtime/broker/queue_control.ts";
import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import type { CreatedPlugin } from "../../../runtime/mesh/create_plugin.ts";

/**
 * The abilities that are reported before the broker has connected. The real abilities are not known yet, so all are
 * claimed, and each method checks after connecting.
 */
const ASSUMED_ABILITIES: BrokerAbilities = {
  durable: true,
  ack: true,
  replay: true,
  ordered: true,
  delay: true,
  wildcard: true,
  schedule: true,
};

/** A {@link Broker} that creates the real broker when it is first used. */
export class LazyBroker implements Broker {
  readonly name: string;
  can: BrokerAbilities;
  readonly #createBroker: () => Promise<CreatedPlugin<"broker">>;
  #createdBroker: Promise<CreatedPlugin<"broker">> | undefined;

  /** @param can The abilities of the real broker, if an earlier request has connected to it. */
  constructor(
    name: string,
    create: () => Promise<CreatedPlugin<"broker">>,
    can: BrokerAbilities = ASSUMED_ABILITIES,
  ) {
    this.name = name;
    this.can = can;
    this.#createBroker = create;
  }

  async learnAbilities(): Promise<void> {
    if (this.can === ASSUMED_ABILITIES) await this.#open();
  }

  async publish(topic: string, message: Message, options?: PublishMessageOptions): Promise<Receipt> {
    const broker = await this.#open();
    if (options?.at !== undefined && broker.can.schedule !== true) {
      throw this.#missingAbilityError("schedule");
    }
    return await broker.publish(topic, message, options);
  }

  async cancel(topic: string, id: string, occurrence?: string): Promise<boolean> {
    const broker = await this.#open();
    if (broker.cancel === undefined) throw this.#missingAbilityError("schedule");
    return await broker.cancel(topic, id, occurrence);
  }

  async *read(topic: string, options: ReadOptions): AsyncGenerator<StoredMessage, void> {
    const broker = await this.#open();
    if (broker.read === undefined || !broker.can.replay) throw this.#missingAbilityError("replay");
    yield* broker.read(topic, options);
  }

  async controlQueue(topic: string, queue: string): Promise<QueueControl | undefined> {
    return await (await this.#open()).controlQueue?.(topic, queue);
  }

  subscribe(topic: string): Promise<never> {
    const errorMessage =
      `cannot subscribe to "${topic}" during a request: the edge gets events only for @Subscribe`;
    return Promise.reject(new MuonError("failed_precondition", errorMessage, { id: "muon.broker" }));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const createdPlugin = await this.#createdBroker?.catch((): undefined => undefined);
    await createdPlugin?.closing[Symbol.asyncDispose]();
  }

  async #open(): Promise<Broker> {
    try {
      const { part } = await (this.#createdBroker ??= this.#createBroker());
      this.can = part.can;
      return part;
    } catch (error) {
      this.#createdBroker = undefined;
      const { cause } = error as Error;
      if (cause instanceof MuonError) throw cause;
      throw new MuonError("failed_precondition", messageOf(error), {
        id: "muon.broker",
        notProcessed: true,
        cause: error,
      });
    }
  }

  #missingAbilityError(ability: "schedule" | "replay"): MuonError {
    const limitationText = ability === "schedule" ? "keeps no events for later" : "does not keep events";
    return new MuonError(
      "unimplemented",
      `The ${this.name} broker ${limitationText}${brokersInsteadOf(this, ability)}`,
      {
        id: "muon.broker",
        notProcessed: true,
      },
    );
  }
}

/**
 * The default broker on the edge. It publishes through the broker of `muon os`, or through the `http` broker if the
 * registered services use that one.
 *
 * @module
 */

import { INBOX_ABILITIES } from "../../../runtime/broker/rules.ts";
import {
  type Broker,
  type BrokerAbilities,
  type Message,
  type PublishMessageOptions,
  type Receipt,
  RefusedMessage,
} from "../../../runtime/broker/broker.ts";
import { HttpPublisher } from "../../../runtime/broker/http/publisher.ts";
import type { Caller } from "../../../runtime/base/model/context.ts";
import { errorReason, MuonError } from "../../../runtime/base/model/errors.ts";
import { ownError } from "../../../runtime/base/model/own_errors.ts";
import { BROKER_SERVICE } from "../../../runtime/base/model/record/record.ts";
import { definePlugin, type PluginContext } from "../../../runtime/plugin/plugin.ts";
import type { Registry } from "../../../runtime/registry/registry.ts";
import { LOOKUP_REFRESH_INTERVAL } from "./lookups.ts";
import { type EdgeOsClient, EVENT_SERVICE } from "./os_client.ts";
import type { EventPublishOutput, OsBroker } from "../../bridge/wire.ts";

/** The maximum number of registered services that are sampled to find out which brokers are in use. */
const MAX_SAMPLED_SERVICES = 16;

/**
 * The dependencies of the broker. It gets the caller directly and uses no resource, because an outbox publishes its
 * last events while the resources are closing.
 */
type BrokerContext = Pick<PluginContext, "system" | "log" | "limits"> & {
  readonly registry: Registry;
  readonly caller: Caller;
  readonly os: EdgeOsClient;
};

class SystemBroker implements Broker {
  readonly name: string;
  readonly can: BrokerAbilities;
  readonly #context: BrokerContext;
  readonly #osBroker: OsBroker | MuonError;
  #httpPublisher: HttpPublisher | undefined;

  constructor(context: BrokerContext, os: OsBroker | MuonError) {
    this.#context = context;
    this.#osBroker = os;
    this.name = os instanceof MuonError ? "http" : os.name;
    this.can = os instanceof MuonError ? INBOX_ABILITIES : { ...os.can, replay: false };
  }

  async publish(topic: string, message: Message, options: PublishMessageOptions = {}): Promise<Receipt> {
    const osBroker = this.#osBroker;
    if (osBroker instanceof MuonError) {
      // Drop muon's own events, such as the event of a logout, if the system has no broker. Otherwise they would stay
      // in the outbox forever.
      if (topic.startsWith("muon.") && await this.#isSystemWithoutBroker()) {
        return { id: message.id, accepted: 0 };
      }
      const receipt = await this.#publishOverHttp(topic, message, options);
      if (receipt.accepted > 0 || await this.#allUseHttp()) return receipt;
      throw osBroker;
    }
    // Also publish over `http` if that broker has subscribers: processes that use the registry `muon` may have the `http`
    // broker, whichever broker `muon os` itself uses.
    const mayNeedHttp = osBroker.name !== "http" && options.at === undefined;
    const [{ id, accepted }, needsHttp] = await Promise.all([
      this.#publishThroughOs(topic, message, options),
      mayNeedHttp && this.#hasHttpSubscribers(),
    ]);
    return {
      id,
      accepted: accepted + (needsHttp ? (await this.#publishOverHttp(topic, message, options)).accepted : 0),
    };
  }

  async cancel(topic: string, id: string): Promise<boolean> {
    if (this.#osBroker instanceof MuonError) throw this.#osBroker;
    return (await this.#callOs<{ readonly canceled: boolean }>("Event.Cancel", { topic, id })).canceled;
  }

  subscribe(): Promise<never> {
    return Promise.reject(ownError("unimplemented", "It only publishes"));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#httpPublisher?.[Symbol.asyncDispose]();
  }

  async #publishThroughOs(
    topic: string,
    message: Message,
    { at, signal }: PublishMessageOptions,
  ): Promise<Receipt> {
    const { id, key, header, body } = message;
    const input = {
      topic,
      id,
      header,
      body,
      ...key === undefined ? {} : { key },
      ...at === undefined ? {} : { at },
    };
    const result = await this.#callOs<EventPublishOutput>("Event.Publish", input, signal).catch((cause) => {
      const { status, detail } = MuonError.from(cause);
      const reason = errorReason(cause);
      const isTooLarge = status === "resource_exhausted" &&
        (reason === "input_too_large" || reason === "body_too_large");
      throw isTooLarge
        ? new RefusedMessage(`the message for "${topic}" is too large: ${detail}`, { cause })
        : cause;
    });
    if ("refused" in result) throw new RefusedMessage(result.refused);
    return result;
  }

  #callOs<T>(endpoint: string, input: object, signal?: AbortSignal): Promise<T> {
    const { caller, os } = this.#context;
    return os.call<T>(caller, [EVENT_SERVICE, endpoint], input, signal && { signal });
  }

  #publishOverHttp(topic: string, message: Message, options: PublishMessageOptions): Promise<Receipt> {
    const { system, registry, log, limits: { maxMessage } } = this.#context;
    return (this.#httpPublisher ??= new HttpPublisher({ system, registry, log, maxMessage })).publish(
      topic,
      message,
      options,
    );
  }

  async #hasHttpSubscribers(): Promise<boolean> {
    const { registry, log, system: { clock }, os } = this.#context;
    const cacheEntry = os.httpSubscribers;
    if (clock.now() < cacheEntry.until) return cacheEntry.exist;
    try {
      cacheEntry.exist = (await registry.getService(BROKER_SERVICE)).length > 0;
    } catch (error) {
      log.debug("cannot look for subscribers of the http broker", { error });
    }
    cacheEntry.until = clock.now() + LOOKUP_REFRESH_INTERVAL;
    return cacheEntry.exist;
  }

  async #isSystemWithoutBroker(): Promise<boolean> {
    return !await this.#hasHttpSubscribers() && (await this.#brokersInUse()).length === 0;
  }

  /**
   * Whether all sampled services use the `http` broker. If so, an event without a subscriber may be dropped, as it
   * would be in a process. With another broker, a queue might be waiting for the event.
   */
  async #allUseHttp(): Promise<boolean> {
    const brokers = await this.#brokersInUse();
    return brokers.length > 0 && brokers.every((broker) => broker === "http");
  }

  /** Returns the names of the brokers that the nodes of a sample of the registered services use. */
  async #brokersInUse(): Promise<readonly string[]> {
    const { registry } = this.#context;
    const isOs = (name: string): boolean => name.startsWith("muon.");
    const serviceNames = [...new Set((await registry.listServices()).map(({ name }) => name))]
      .sort((a, b) => Number(isOs(a)) - Number(isOs(b))).slice(0, MAX_SAMPLED_SERVICES);
    const records = (await Promise.all(serviceNames.map((name) => registry.getService(name)))).flat();
    return records.flatMap(({ name, nodes }) =>
      name === BROKER_SERVICE ? [] : nodes.flatMap(({ metadata }): string | string[] => metadata.broker ?? [])
    );
  }
}

/** The broker plugin named `muon`, which is the default on the edge. */
export default definePlugin({
  kind: "broker",
  name: "muon",
  namespaces: true,
  async create(pluginContext): Promise<Broker> {
    // The cast is safe, because the edge adds the caller of the request to the context of a broker plugin.
    const context = pluginContext as unknown as BrokerContext;
    const { caller, registry, os } = context;
    if (registry.name === "none") {
      const errorMessage =
        "An event would reach nobody: set MUON_REGISTRY to the address of muon os, or MUON_BROKER";
      throw new MuonError("failed_precondition", errorMessage, { id: "muon.broker", notProcessed: true });
    }
    return new SystemBroker(context, await os.broker(caller, registry));
  },
});

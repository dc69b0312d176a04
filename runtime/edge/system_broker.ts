/**
 * The default broker on the edge: that of `muon os`, or the `http` broker if the services in the registry use it.
 *
 * @module
 */

import { INBOX_ABILITIES } from "../broker/delivery_policy.ts";
import {
  type Broker,
  type BrokerAbilities,
  type Message,
  type PublishMessageOptions,
  type Receipt,
  RefusedMessage,
} from "../broker/broker.ts";
import { HttpPublisher } from "../broker/http/publisher.ts";
import type { Caller } from "../model/context.ts";
import { errorReason, MuonError } from "../model/errors.ts";
import { ownError } from "../model/own_errors.ts";
import { BROKER_SERVICE } from "../model/record/record.ts";
import { definePlugin, type PluginContext } from "../plugin/plugin.ts";
import type { Registry } from "../registry/registry.ts";
import { OWN_PARTS } from "../mesh/own_parts.ts";
import { FRESH } from "./lookups.ts";
import { EVENT_SERVICE, type OsBroker, type OsLink } from "./os_link.ts";

/** The output of `Event.Publish`. A refusal is no error there, because it would lose its class. */
export type Published = Receipt | { readonly refused: string };

/** Most services that are asked for their broker. */
const SAMPLE = 16;

/** For each isolate: whether the registry had subscribers of the `http` broker, and until when that result is used. */
const HTTP_USERS = new WeakMap<OsLink, { exist: boolean; until: number }>();

/** The broker uses no resource, because an outbox publishes its last events while the resources close. */
type Context = Pick<PluginContext, "system" | "log" | "limits"> & {
  readonly registry: Registry;
  readonly caller: Caller;
  readonly [OWN_PARTS]: { readonly os: OsLink };
};

class SystemBroker implements Broker {
  readonly name: string;
  readonly can: BrokerAbilities;
  readonly #context: Context;
  readonly #os: OsBroker | MuonError;
  #http: HttpPublisher | undefined;

  constructor(context: Context, os: OsBroker | MuonError) {
    this.#context = context;
    this.#os = os;
    this.name = os instanceof MuonError ? "http" : os.name;
    this.can = os instanceof MuonError ? INBOX_ABILITIES : { ...os.can, replay: false };
  }

  async publish(topic: string, message: Message, options: PublishMessageOptions = {}): Promise<Receipt> {
    const os = this.#os;
    if (os instanceof MuonError) {
      // In a system without a broker, muon's own events, such as that of a logout, would stay in the outbox for ever.
      if (topic.startsWith("muon.") && await this.#isAlone()) return { id: message.id, accepted: 0 };
      const receipt = await this.#overHttp(topic, message, options);
      if (receipt.accepted > 0 || await this.#allUseHttp()) return receipt;
      throw os;
    }
    // Processes that find `muon os` by the registry `muon` have the `http` broker by default, whichever it has itself.
    const mayDiffer = os.name !== "http" && options.at === undefined;
    const [{ id, accepted }, differs] = await Promise.all([
      this.#throughOs(topic, message, options),
      mayDiffer && this.#hasHttpSubscribers(),
    ]);
    return {
      id,
      accepted: accepted + (differs ? (await this.#overHttp(topic, message, options)).accepted : 0),
    };
  }

  async cancel(topic: string, id: string): Promise<boolean> {
    if (this.#os instanceof MuonError) throw this.#os;
    return (await this.#call<{ readonly canceled: boolean }>("Event.Cancel", { topic, id })).canceled;
  }

  subscribe(): Promise<never> {
    return Promise.reject(ownError("unimplemented", "It only publishes"));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#http?.[Symbol.asyncDispose]();
  }

  async #throughOs(topic: string, message: Message, { at, signal }: PublishMessageOptions): Promise<Receipt> {
    const { id, key, header, body } = message;
    const input = {
      topic,
      id,
      header,
      body,
      ...key === undefined ? {} : { key },
      ...at === undefined ? {} : { at },
    };
    const result = await this.#call<Published>("Event.Publish", input, signal).catch((cause) => {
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

  #call<T>(endpoint: string, input: object, signal?: AbortSignal): Promise<T> {
    const { caller, [OWN_PARTS]: { os } } = this.#context;
    return os.call<T>(caller, [EVENT_SERVICE, endpoint], input, signal && { signal });
  }

  #overHttp(topic: string, message: Message, options: PublishMessageOptions): Promise<Receipt> {
    const { system, registry, log, limits: { maxMessage } } = this.#context;
    return (this.#http ??= new HttpPublisher({ system, registry, log, maxMessage })).publish(
      topic,
      message,
      options,
    );
  }

  async #hasHttpSubscribers(): Promise<boolean> {
    const { registry, log, system: { clock }, [OWN_PARTS]: { os } } = this.#context;
    const users = HTTP_USERS.get(os) ?? { exist: false, until: -Infinity };
    HTTP_USERS.set(os, users);
    if (clock.now() < users.until) return users.exist;
    try {
      users.exist = (await registry.getService(BROKER_SERVICE)).length > 0;
    } catch (error) {
      log.debug("cannot look for subscribers of the http broker", { error });
    }
    users.until = clock.now() + FRESH;
    return users.exist;
  }

  async #isAlone(): Promise<boolean> {
    return !await this.#hasHttpSubscribers() && (await this.#brokersInUse()).length === 0;
  }

  /** Whether an event without a subscriber is lost for a process, too. Otherwise a queue might wait for it. */
  async #allUseHttp(): Promise<boolean> {
    const brokers = await this.#brokersInUse();
    return brokers.length > 0 && brokers.every((broker) => broker === "http");
  }

  /** Returns the brokers of the nodes of some registered services. */
  async #brokersInUse(): Promise<readonly string[]> {
    const { registry } = this.#context;
    const isOs = (name: string): boolean => name.startsWith("muon.");
    const names = [...new Set((await registry.listServices()).map(({ name }) => name))]
      .sort((a, b) => Number(isOs(a)) - Number(isOs(b))).slice(0, SAMPLE);
    const records = (await Promise.all(names.map((name) => registry.getService(name)))).flat();
    return records.flatMap(({ name, nodes }) =>
      name === BROKER_SERVICE ? [] : nodes.flatMap(({ metadata }): string | string[] => metadata.broker ?? [])
    );
  }
}

/** The plugin `muon` of the edge. */
export default definePlugin({
  kind: "broker",
  name: "muon",
  namespaces: true,
  async create(given): Promise<Broker> {
    // The edge gives a broker the caller of its request.
    const context = given as unknown as Context;
    const { caller, registry, [OWN_PARTS]: { os } } = context;
    if (registry.name === "none") {
      const text = "An event would reach nobody: set MUON_REGISTRY to the address of muon os, or MUON_BROKER";
      throw new MuonError("failed_precondition", text, { id: "muon.broker", notProcessed: true });
    }
    return new SystemBroker(context, await os.broker(caller, registry));
  },
});

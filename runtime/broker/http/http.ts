/**
 * The `http` broker. Each subscriber has an inbox, which publishers find through the registry. The message format is Go
 * Micro's.
 *
 * @module
 */

import { uuid } from "../../base/system/entropy.ts";
import { MuonError } from "../../base/model/errors.ts";
import type { Protocol } from "../../base/http/host.ts";
import { type Logger, SILENT } from "../../base/log/log.ts";
import { LIMITS } from "../../base/model/policy.ts";
import { checkOptionNames } from "../../base/util/unknown_options.ts";
import type {
  Broker,
  Delivery,
  DeliveryResult,
  Message,
  Receipt,
  SubscribeOptions,
  Subscription,
} from "../broker.ts";
import { MemoryDeadLetters } from "../internal/dead_letters.ts";
import {
  checkSubscribe,
  type DeliveryPolicy,
  deliveryPolicyOf,
  INBOX_ABILITIES,
} from "../internal/delivery_policy.ts";
import { Inbox } from "../inbox.ts";
import { Lease } from "./lease.ts";
import { HttpPublisher, type HttpPublisherOptions } from "./publisher.ts";
import { receiver } from "./receiver.ts";
import { BROADCAST, recordOf, type Subscriber, subscriberAt } from "./wire.ts";
import { definePlugin, type Plugin } from "../../plugin/plugin.ts";
import { fetchOf, withNodeName } from "../../base/http/fetch.ts";

/** Options of {@link createHttpBroker}. */
export interface HttpBrokerOptions extends HttpPublisherOptions {
  /**
   * Returns the `host:port` at which others reach this process, or `undefined` before it listens. Called at each
   * `subscribe`. A process that only publishes does not need it.
   *
   * @default {none: it only publishes}
   */
  readonly address?: () => string | undefined;
  /**
   * Origins whose pages may deliver events, such as `https://app.example`. @default {[]: only this process's own pages}
   */
  readonly cors?: readonly string[];
  /** Whether others reach this process over TLS. @default {false} */
  readonly secure?: boolean;
  /** Queueing and retries at this process's subscribers. @default {DELIVERY_POLICY} */
  readonly policy?: Partial<DeliveryPolicy>;
}

/** A broker whose subscribers receive events on the service's own port. */
export interface HttpBroker extends Broker {
  /** Receives events. Mount it on the host whose address {@link HttpBrokerOptions.address} returns. */
  readonly protocol: Protocol;
  /** The latest messages that this process's subscribers could not handle. */
  readonly deadLetters: MemoryDeadLetters;
}

/**
 * Creates a broker that needs no broker server. Publishers find subscribers through the registry and send them messages
 * over HTTP.
 *
 * Mount `protocol` on a host, let `address` return the host's address, then subscribe. Subscribing earlier is an error.
 *
 * `publish` resolves when one member of each queue, and every subscription without a queue, has received the message.
 * Handlers run later. Subscribers that cannot be reached are skipped and logged. If subscribers refuse the message and
 * nobody accepts it, `publish` rejects. If only some refuse it, that is logged.
 *
 * A failed delivery is retried at the subscriber, then passed to the other members of its queue. So are messages that a
 * subscription has not handled when it ends.
 *
 * @example
 * ```ts
 * const broker = createHttpBroker({ system, registry, address: () => host.addresses[0] });
 * host.mount(broker.protocol);
 * await broker.subscribe("user.created", async ({ message }) => console.log(message.id), { queue: "mail" });
 * await broker.publish("user.created", { id: "1", header: {}, body: utf8("{}") }); // { id: "1", accepted: 1 }
 * ```
 */
export function createHttpBroker(options: HttpBrokerOptions): HttpBroker {
  checkOptionNames(options, {
    names: [
      "system",
      "registry",
      "log",
      "fetch",
      "address",
      "cors",
      "secure",
      "policy",
      "maxMessage",
      "timeout",
      "patience",
    ],
    of: "createHttpBroker",
    takesMore: true,
  });
  return new Http(options);
}

class Http implements HttpBroker {
  readonly name = "http";
  readonly can = INBOX_ABILITIES;
  readonly protocol: Protocol;
  readonly deadLetters: MemoryDeadLetters;
  readonly #options: HttpBrokerOptions;
  readonly #policy: DeliveryPolicy;
  readonly #log: Logger;
  readonly #publisher: HttpPublisher;
  readonly #subscriptions = new Set<Subscription>();

  constructor(options: HttpBrokerOptions) {
    const { system } = options;
    this.#options = options;
    this.#publisher = new HttpPublisher(options);
    this.#policy = deliveryPolicyOf(options.policy);
    this.#log = options.log ?? SILENT;
    this.deadLetters = new MemoryDeadLetters({ clock: system.clock, log: this.#log });
    this.protocol = receiver({
      inboxes: this.#publisher.inboxes,
      system,
      log: this.#log,
      maxMessage: options.maxMessage ?? LIMITS.maxMessage,
      origins: options.cors ?? [],
      advertised: options.address,
    });
  }

  publish(
    topic: string,
    message: Message,
    options?: { readonly signal?: AbortSignal | undefined },
  ): Promise<Receipt> {
    return this.#publisher.publish(topic, message, options);
  }

  async subscribe(
    topic: string,
    handle: (delivery: Delivery) => Promise<DeliveryResult> | DeliveryResult,
    options: SubscribeOptions = {},
  ): Promise<Subscription> {
    checkSubscribe(this, { ...options, topic });
    if (options.queue === BROADCAST) {
      throw new TypeError(`Queue "${BROADCAST}" is Go Micro's sign for no queue: leave the queue out`);
    }
    this.#publisher.mustBeOpen("subscribe");
    const { system, registry } = this.#options;
    const subscriber = subscriberAt({
      id: `${topic}-${uuid(system.entropy)}`,
      topic,
      queue: options.queue,
      address: this.#address(topic),
      secure: this.#options.secure ?? false,
    });
    const inbox = new Inbox({
      id: subscriber.id,
      topic,
      handle,
      subscribe: options,
      policy: this.#policy,
      system,
      dead: this.deadLetters,
      log: this.#log,
      pass: subscriber.queue === undefined
        ? undefined
        : (message, how) => this.#publisher.pass(subscriber, { message, ...how }),
    });
    // Deliveries may arrive as soon as the subscription is registered.
    this.#publisher.inboxes.set(subscriber.id, inbox);
    let lease: Lease;
    try {
      lease = await Lease.take({ registry, record: recordOf(subscriber), system, log: this.#log });
    } catch (error) {
      this.#publisher.inboxes.delete(subscriber.id);
      await inbox.close();
      throw error;
    }
    if (this.#publisher.closed) {
      await Promise.all([inbox.close(), lease.release()]);
      this.#publisher.inboxes.delete(subscriber.id);
      this.#publisher.mustBeOpen("subscribe");
    }
    this.#publisher.subscribers.set(subscriber.id, subscriber);
    return this.#subscription({ subscriber, inbox, lease });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#publisher.closed) return;
    this.#publisher.abort();
    // All subscriptions close, so none may pass its messages to another one.
    this.#publisher.subscribers.clear();
    await Promise.all([...this.#subscriptions].map((subscription) => subscription[Symbol.asyncDispose]()));
    await this.#publisher[Symbol.asyncDispose]();
  }

  #subscription({ subscriber, inbox, lease }: {
    readonly subscriber: Subscriber;
    readonly inbox: Inbox;
    readonly lease: Lease;
  }): Subscription {
    // Keep the inbox until it is deregistered. Otherwise this process would send requests to itself.
    const leave = () => {
      this.#publisher.inboxes.delete(subscriber.id);
      this.#subscriptions.delete(subscription);
    };
    const subscription: Subscription = {
      closed: inbox.closed,
      get backlog() {
        return inbox.backlog;
      },
      drain: async (signal) => {
        this.#publisher.subscribers.delete(subscriber.id);
        // Publishers send messages until they learn that the subscription is deregistered.
        await lease.release(signal);
        await inbox.drain(signal);
        leave();
      },
      [Symbol.asyncDispose]: async () => {
        this.#publisher.subscribers.delete(subscriber.id);
        await Promise.all([inbox.close(), lease.release()]);
        leave();
      },
    };
    this.#subscriptions.add(subscription);
    return subscription;
  }

  #address(topic: string): string {
    const address = this.#options.address?.();
    if (address !== undefined) return address;
    throw new MuonError(
      "failed_precondition",
      `cannot subscribe to "${topic}" with the http broker: this process does not listen (yet), so nothing can be ` +
        `delivered to it. Subscribe in a service, once it has started, or choose another broker`,
      { id: "muon.broker" },
    );
  }
}

/** The plugin for `--broker http`. */
export default /* @__PURE__ */ definePlugin({
  kind: "broker",
  name: "http",
  // Its subscribers are those in the registry.
  namespaces: true,
  takesAddress: false,
  create: ({ system, log, registry, limits, tls, advertised }) =>
    createHttpBroker({
      fetch: fetchOf(system.platform, withNodeName(tls) ?? tls),
      system,
      registry,
      log,
      address: () => advertised.address(),
      secure: advertised.secure,
      cors: advertised.cors,
      maxMessage: limits.maxMessage,
    }),
}) as Plugin<"broker", Record<never, never>>;

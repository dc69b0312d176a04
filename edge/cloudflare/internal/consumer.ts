/**
 * Runs the `@Subscribe` handlers on the broker `cloudflare`.
 *
 * @module
 */

import type { Broker } from "../../../runtime/broker/broker.ts";
import { createBroker } from "../../../runtime/broker/create_broker.ts";
import { checkSubscribe } from "../../../runtime/broker/rules.ts";
import type { EdgeCore } from "../../core/core.ts";
import type { EdgeEnvironment } from "../../core/options.ts";
import type { WaitUntil } from "../../core/invocation.ts";
import type { ServiceDefinition } from "../../../runtime/base/model/definition.ts";
import { definePlugin, type PluginDefinition } from "../../../runtime/plugin/plugin.ts";
import { durableObjectsOf, missingQueueError, OWN_QUEUE_BINDING, queuesOf } from "./bindings.ts";
import { QUEUES_ABILITIES, QueuesDriver, type QueuesOptions } from "./broker.ts";
import { Mailbox, type QueueMessage } from "./mailbox.ts";
import { delaySecondsOf } from "./queued_event.ts";
import { MIN_RETRY_DELAY } from "./retry_delays.ts";

/** How long a batch may take, in ms. Cloudflare itself terminates the invocation after 15 minutes. */
const MAX_BATCH_DURATION = 14 * 60_000;

/**
 * Returns the queue name of a subscription. A method that names no queue gets one of its own, because all isolates of a
 * Worker count as one node.
 */
function queueNameOf(
  service: string,
  { queue, member }: { queue?: string | undefined; member: string },
): string {
  return queue ?? `${service}/${member}`;
}

/** Delivers the events in a Worker's queue to the Worker's services. */
export class QueueConsumer {
  /** The broker plugin through which handlers publish. */
  readonly plugin: PluginDefinition;
  readonly #services: readonly ServiceDefinition[];

  constructor(services: readonly ServiceDefinition[]) {
    this.#services = services;
    this.plugin = definePlugin({
      kind: "broker",
      name: "cloudflare",
      takesAddress: false,
      namespaces: true,
      can: QUEUES_ABILITIES,
      create: (context) => {
        const { system, log, namespace } = context;
        const environment = system.platform.bindings ?? {};
        return createBroker(this.#createDriver({ environment, namespace, system, log }), context);
      },
    });
  }

  /** Throws if a subscription has unsupported options, or lacks a binding that it needs. */
  check(environment: EdgeEnvironment): void {
    for (const { name, subscriptions } of this.#services) {
      for (const subscription of subscriptions) {
        const subscriptionLabel = `The subscription of "${name}" to "${subscription.topic}"`;
        checkSubscribe({ name: "cloudflare", can: QUEUES_ABILITIES }, subscription);
        if ((subscription.timeout ?? 0) > MAX_BATCH_DURATION) {
          throw new RangeError(
            `${subscriptionLabel} may have a timeout of at most ${MAX_BATCH_DURATION} ms on Cloudflare: current value is ${subscription.timeout}`,
          );
        }
        if (!queuesOf(environment).has(OWN_QUEUE_BINDING)) throw missingQueueError(subscriptionLabel);
        durableObjectsOf(environment, `${subscriptionLabel}, for its dead letters,`);
      }
    }
  }

  /** Creates a broker and its driver. The caller must dispose the broker. */
  open({ parts }: EdgeCore, environment: EdgeEnvironment): { broker: Broker; driver: QueuesDriver } {
    const { options: { namespace }, system, log } = parts;
    const driver = this.#createDriver({ environment, namespace, system, log });
    return { driver, broker: createBroker(driver, { system, log }) };
  }

  /** Runs the subscription handlers for a batch of queue messages. */
  async consume(
    messages: readonly QueueMessage[],
    { core, environment, waitUntil }: { core: EdgeCore; environment: EdgeEnvironment; waitUntil: WaitUntil },
  ): Promise<void> {
    const openResult = this.open(core, environment);
    await using broker = openResult.broker;
    const invocation = core.visit(waitUntil, environment);
    for (const { service, member, topic, options, deliver } of core.subscriptions) {
      const queue = queueNameOf(service, { ...options, member });
      await broker.subscribe(topic, (delivery) => deliver(delivery, invocation, QUEUES_ABILITIES), {
        ...options,
        queue,
      });
    }
    const timedOut = Promise.withResolvers<true>();
    const timer = core.parts.system.clock.after(MAX_BATCH_DURATION, () => timedOut.resolve(true));
    const hasTimedOut = await invocation.keepOpenDuring(() =>
      Promise.race([openResult.driver.receive(messages), timedOut.promise])
    );
    timer.cancel();
    if (!hasTimedOut) return;
    core.parts.log.warn("a batch has run out of time; its unfinished events are delivered again");
    // Close the broker first: that resends the interrupted events as new messages, and acknowledges the old ones. If
    // the old messages had been marked for retry before, both copies would be delivered.
    await broker[Symbol.asyncDispose]();
    // Mark the remaining messages for retry, or Cloudflare would count them as handled. `retry` has no effect on an
    // acknowledged message.
    for (const message of messages) message.retry({ delaySeconds: delaySecondsOf(MIN_RETRY_DELAY) });
  }

  #createDriver(options: Omit<QueuesOptions, "mailbox">): QueuesDriver {
    const mailbox = new Mailbox();
    for (const { name, subscriptions } of this.#services) {
      for (const subscription of subscriptions) {
        mailbox.open(subscription.topic, queueNameOf(name, subscription));
      }
    }
    return new QueuesDriver({ ...options, mailbox });
  }
}

/**
 * Checks at startup that the broker supports what subscriptions need.
 *
 * @module
 */

import { mayAcceptPattern, postponeRefusal, suggestBrokersWith } from "../../broker/rules.ts";
import type { Broker, BrokerAbilities } from "../../broker/broker.ts";
import { noBrokerError } from "../../broker/no_broker.ts";
import { brokerOf } from "../../broker/routes.ts";
import { withDurableDefault } from "../../events/events.ts";
import {
  isPattern,
  patternRefusal,
  type ServiceDefinition,
  type SubscriptionDefinition,
} from "../../base/model/definition.ts";
import { NO_BROKER } from "../../base/model/event.ts";
import type { StartProblems } from "../../base/system/start_problems.ts";
import type { Origins } from "../../config/settings.ts";
import type { PluginDefinition } from "../../plugin/plugin.ts";
import { type Intercepted, postponesEvents } from "../../server/guard.ts";

/**
 * Checks that the broker has the abilities that the subscriptions of the services need. Each problem names the
 * subscription, and the brokers that have the ability.
 *
 * @param setup The broker, the plugins that could be used instead, where the broker was chosen, and the options of the
 *   process.
 */
export function checkAbilities(
  definitions: readonly ServiceDefinition[],
  setup: {
    readonly broker: Broker;
    readonly plugins: readonly PluginDefinition[];
    readonly origins: Origins;
    readonly process: Intercepted;
    readonly problems: StartProblems;
  },
): void {
  const all = definitions.flatMap(({ name, subscriptions }) =>
    subscriptions.map((subscription) => ({ name, subscription }))
  );
  const withoutBroker = all.filter(({ subscription }) =>
    brokerOf(setup.broker, subscription.topic).name === NO_BROKER
  );
  // One setting cures all of these, so name only the first.
  for (const { name, subscription: { topic } } of withoutBroker.slice(0, 1)) {
    setup.problems.add(noBrokerError(`The subscription of "${name}" to "${topic}"`));
  }
  for (const { name, subscription } of all.filter((one) => !withoutBroker.includes(one))) {
    setup.problems.check(() => checkSubscription(name, subscription, setup));
  }
}

/** @throws {TypeError} If the broker lacks an ability. */
function checkSubscription(
  name: string,
  subscription: SubscriptionDefinition,
  setup: Parameters<typeof checkAbilities>[1],
): void {
  const { plugins, origins } = setup;
  const refuseMissingAbility = (reason: string, ability: keyof BrokerAbilities) => {
    const capablePlugins = plugins.filter(({ kind, can }) => kind === "broker" && can?.[ability] === true);
    const brokerSuggestion = suggestBrokersWith(
      ability,
      capablePlugins.map((plugin) => plugin.name),
      setup.broker,
    );
    throw origins.wrong(
      ["broker"],
      `Cannot subscribe "${name}": ${reason}. All processes need the same broker, also those that only publish${brokerSuggestion}`,
    );
  };
  const { topic, durable, retry, from, interceptors } = withDurableDefault(subscription);
  const broker = brokerOf(setup.broker, topic);
  // Check only for an explicit `false`. A broker in plain JavaScript may have no `can`, which is harmless here: it
  // throws its own error, and no event is lost.
  if (isPattern(topic) && broker.can?.wildcard === false && !mayAcceptPattern(broker)) {
    refuseMissingAbility(patternRefusal(topic, broker.name), "wildcard");
  }
  if (durable === true && broker.can?.durable !== true && !broker.can?.simulatesDurable) {
    const cause = subscription.durable ? "has durable: true" : "has a queue, which is durable by default";
    refuseMissingAbility(
      `"${topic}" ${cause}, and the ${broker.name} broker does not keep events for subscribers that are not running. ` +
        "Choose a broker that does, or write durable: false",
      "durable",
    );
  }
  if (from !== undefined && from !== "new" && broker.can?.replay !== true) {
    refuseMissingAbility(
      `"${topic}" has the option from, and the ${broker.name} broker does not keep events`,
      "replay",
    );
  }
  if ([setup.process, { interceptors }].some(postponesEvents) && broker.can?.postpone !== true) {
    refuseMissingAbility(postponeRefusal(topic, broker.name), "postpone");
  }
  if ((retry?.attempts ?? 1) > 1 && broker.can?.ack === false) {
    refuseMissingAbility(
      `"${topic}" has the option retry, and the ${broker.name} broker delivers an event once`,
      "ack",
    );
  }
  if ((retry?.backoff ?? 0) > 0 && broker.can?.delay === false) {
    refuseMissingAbility(
      `"${topic}" has retry.backoff, and the ${broker.name} broker delivers again at once`,
      "delay",
    );
  }
}

/**
 * The `memory` broker, for a single process and for tests that simulate several processes in one.
 *
 * @module
 */

import { checkOptionNames } from "../../base/util/unknown_options.ts";
import type { Broker } from "../broker.ts";
import { createBroker } from "../create_broker.ts";
import type { MemoryDeadLetters } from "../internal/dead_letters.ts";
import { definePlugin, type Plugin } from "../../plugin/plugin.ts";
import { sharedBy } from "../../base/util/shared.ts";
import { nameIn } from "../../base/system/namespace.ts";
import { MemoryBus } from "./bus.ts";
import { createMemoryDriver, type MemoryBrokerOptions } from "./driver.ts";

export { type MemoryBrokerOptions, MemoryBus };

/** A broker in this process. */
export interface MemoryBroker extends Broker {
  /** The latest messages that its subscribers could not handle. */
  readonly deadLetters: MemoryDeadLetters;
}

/**
 * Creates a broker in this process. Every subscription without a queue receives each message, and so does one member of
 * each queue in turn. A subscriber that has no room loses the message, which is logged. If none has room, `publish` rejects
 * with `resource_exhausted`. If a member of a queue cannot handle a message, or has not handled it when its subscription
 * ends, another member receives it.
 *
 * @example
 * ```ts
 * await using broker = createMemoryBroker({ system });
 * await broker.subscribe("user.created", async ({ message }) => console.log(message.id));
 * await broker.publish("user.created", { id: "1", header: {}, body: utf8("{}") }); // { id: "1", accepted: 1 }
 * ```
 */
export function createMemoryBroker(options: MemoryBrokerOptions): MemoryBroker {
  checkOptionNames(options, {
    names: ["system", "bus", "log", "policy", "maxMessage"],
    of: "createMemoryBroker",
    takesMore: true,
  });
  const { system, log, policy } = options;
  return createBroker(createMemoryDriver(options), { system, log, policy }) as MemoryBroker;
}

/** The plugin for `--broker memory`. All services of a process share one bus. */
export default definePlugin({
  kind: "broker",
  name: "memory",
  namespaces: true,
  takesAddress: false,
  create: ({ system, log, namespace, limits }) =>
    createMemoryBroker({
      system,
      log,
      maxMessage: limits.maxMessage,
      bus: sharedBy(system.clock, nameIn(namespace, "bus"), () => new MemoryBus()),
    }),
}) as Plugin<"broker", Record<never, never>>;

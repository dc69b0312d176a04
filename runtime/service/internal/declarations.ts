/**
 * Checks what a program passes to `handle` and `subscribe`.
 *
 * @module
 */

import type { RecordOptions } from "../../base/model/event.ts";
import type { Topic } from "../../base/model/context.ts";
import {
  checkDefinition,
  checkServiceName,
  checkTopicName,
  deliveryProblem,
  type Handled,
  receiversProblem,
  type ServiceDefinition,
  SUBSCRIBE_OPTIONS,
  timeoutProblem,
} from "../../base/model/definition.ts";
import { interceptorsProblem } from "../../base/model/interceptor.ts";
import { checkNames } from "../../base/model/policy.ts";
import { schemaProblem } from "../../base/schema/schema.ts";
import type { Subscribed } from "../../server/served.ts";
import type { SubscribeToOptions } from "../service.ts";

/**
 * Validates the arguments of `handle`, and returns the service's definition and implementation. The arguments are a
 * decorated class or instance, or a definition and its implementation.
 *
 * @param scan Returns the definition of a decorated class.
 * @throws {TypeError} If the definition is invalid.
 */
export function handledOf(
  target: object,
  { implementation, scan }: {
    readonly implementation: object | undefined;
    readonly scan: (target: object) => Handled;
  },
): Handled {
  if (implementation === undefined) {
    const handled = scan(target);
    checkServiceName(handled.definition.name);
    return handled;
  }
  const definition = target as ServiceDefinition;
  checkDefinition(definition);
  checkSchemas(definition);
  return { definition, implementation };
}

/** @throws {TypeError} If a schema in the definition is invalid. */
function checkSchemas({ name, endpoints, subscriptions }: ServiceDefinition): void {
  const problems = [
    ...endpoints.flatMap((declaration) =>
      ["input", "output"].map((field) => ({
        at: declaration.name,
        problem: schemaProblem(declaration, field),
      }))
    ),
    ...subscriptions.map((declaration) => ({
      at: declaration.topic,
      problem: schemaProblem(declaration, "input"),
    })),
  ];
  const firstInvalid = problems.find(({ problem }) => problem !== undefined);
  if (firstInvalid !== undefined) {
    throw new TypeError(`Cannot serve "${name}": ${firstInvalid.at}: ${firstInvalid.problem}`);
  }
}

/**
 * Validates the arguments of `subscribe`, and returns them as one subscription.
 *
 * @throws {TypeError} If an argument is invalid.
 */
export function subscribedOf(
  topic: string | Topic,
  handler: unknown,
  options: SubscribeToOptions & RecordOptions,
): Subscribed {
  const topicName = typeof topic === "string" ? topic : topic?.name;
  checkTopicName(topicName);
  if (typeof handler !== "function") {
    throw new TypeError(
      `The handler of topic "${topicName}" must be a function: current value is ${String(handler)}`,
    );
  }
  const names = Object.keys(
    SUBSCRIBE_OPTIONS satisfies Record<keyof (SubscribeToOptions & RecordOptions), true>,
  );
  checkNames(options, { names, of: "subscribe" });
  const problem = deliveryProblem(options) ?? timeoutProblem(options.timeout) ??
    interceptorsProblem(options) ??
    (typeof topic === "string" ? schemaProblem(options, "input") : schemaProblem(topic, "schema")) ??
    receiversProblem(options);
  if (problem !== undefined) throw new TypeError(`subscribe to "${topicName}": ${problem}`);
  const { queue, everyNode, timeout, durable, concurrency, retry, from, tombstones, raw, interceptors = [] } =
    options;
  const inputSchema = typeof topic === "string" ? options.input : topic.schema;
  const deliveryOptions = {
    queue,
    everyNode,
    timeout,
    durable,
    concurrency,
    retry,
    from,
    ...options.sharedQueue && { sharedQueue: true },
  };
  return { topic: topicName, handler, input: inputSchema, ...deliveryOptions, tombstones, raw, interceptors };
}

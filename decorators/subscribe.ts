/**
 * `@Subscribe`: makes a method handle events.
 *
 * @module
 */

import { SUBSCRIBE_OPTIONS } from "../runtime/base/model/definition.ts";
import type { Topic } from "../runtime/base/model/context.ts";
import type { OrTombstone, RecordOptions, UntypedEvent } from "../runtime/base/model/event.ts";
import type { AnySchema, StandardSchemaV1 } from "../runtime/base/schema/schema.ts";
import {
  given,
  isStandard,
  noteMember,
  optionsProblem,
  type SubscribeNote,
  unknownOptionProblems,
} from "./bag.ts";
import type { SubscribeNameOptions, SubscribeTopicOptions } from "./options.ts";
import type { Parsed, SubscribeDecoratorOf } from "./types.ts";

const OPTIONS: Readonly<Record<keyof (SubscribeNameOptions<AnySchema> & RecordOptions), true>> =
  SUBSCRIBE_OPTIONS;

/**
 * Makes a method handle the events of a topic. With a topic made by `topic(name, schema)`, or a name and
 * `{ input: schema }`, the event has the schema's type. With a name alone, it is `unknown`. One method can handle
 * several topics.
 *
 * @param topic The topic, or its name.
 * @param options See {@link SubscribeTopicOptions}.
 * @throws {TypeError} If it is used on a class.
 *
 * @example
 * ```ts
 * @Subscribe(userCreated, { queue: "greeter" })
 * async welcome({ id }: { id: string }, ctx: Context) {
 *   ctx.log.info("welcome", { id });
 * }
 * ```
 */
export function Subscribe<S extends StandardSchemaV1, Tombstones extends boolean = false>(
  topic: Topic<S>,
  options?: SubscribeTopicOptions & RecordOptions<Tombstones>,
): SubscribeDecoratorOf<OrTombstone<Parsed<S>, Tombstones>>;
/** Makes a method handle the events of a topic by name. Each event is checked against the schema. */
export function Subscribe<S extends StandardSchemaV1, Tombstones extends boolean = false>(
  topic: string,
  options: SubscribeNameOptions<S> & RecordOptions<Tombstones>,
): SubscribeDecoratorOf<OrTombstone<Parsed<S>, Tombstones>>;
/** Makes a method handle the events of a topic by name, as `unknown`, or with `raw` as bytes. */
export function Subscribe<Tombstones extends boolean = false, Raw extends boolean = false>(
  topic: string,
  options?: SubscribeTopicOptions & RecordOptions<Tombstones, Raw>,
): SubscribeDecoratorOf<UntypedEvent<Tombstones, Raw>>;
export function Subscribe(...said: unknown[]): unknown {
  const decorator = "@Subscribe";
  if (said.length > 2 || isStandard(said[1])) {
    return noteMember(said, { decorator, note: '@Subscribe lacks its topic: write @Subscribe("name")' });
  }
  const [topic, options = {}] = said as [
    string | Topic | undefined,
    Partial<SubscribeNameOptions<AnySchema>>?,
  ];
  return (...args: unknown[]) => noteMember(args, { decorator, note: noteOf(topic, options) });
}

function noteOf(
  topic: string | Topic | undefined,
  options: Partial<SubscribeNameOptions<AnySchema>> & RecordOptions,
): SubscribeNote | string {
  const problem = optionsProblem(options, '@Subscribe("topic", { queue: "name" })');
  if (problem !== undefined) return problem;
  const { queue, everyNode, durable, concurrency, timeout } = options;
  const said = {
    unknownOptions: unknownOptionProblems(options, OPTIONS),
    queue,
    everyNode,
    durable,
    concurrency,
    timeout,
    ...given(options, ["sharedQueue", "interceptors", "retry", "from", "tombstones", "raw"]),
  };
  if (typeof topic === "string") return { as: "subscribe", topic, ...said, ...given(options, ["input"]) };
  if (typeof topic !== "object" || topic === null) {
    return `@Subscribe must say its topic: current value is ${String(topic)}; write @Subscribe("name")`;
  }
  if (options.input !== undefined) {
    return `@Subscribe(topic "${topic.name}") has a schema from its topic: leave out \`input\``;
  }
  return { as: "subscribe", topic: topic.name, input: topic.schema, ...said };
}

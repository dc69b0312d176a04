/**
 * The events that a fake has been asked to publish.
 *
 * @module
 */

import type { PublishOptions } from "../runtime/model/call.ts";
import type { Topic } from "../runtime/model/context.ts";

/** A topic, or its name. */
export type TopicOrName = Pick<Topic, "name"> | string;

/** An event that a fake has recorded, with the options that it was published with. */
export interface FakeEvent extends PublishOptions {
  /** The name of its topic. */
  readonly topic: string;
  /** The event, as it was passed. */
  readonly event: unknown;
  /** The option `id`, or else `event-1`, `event-2` and so on. */
  readonly id: string;
}

/** Records events. Those with `delay` or `at` never become due, so they can always be replaced or canceled. */
export class FakeEvents {
  readonly published: FakeEvent[] = [];
  #count = 0;

  /** Records an event, and returns its id. */
  add(topic: TopicOrName, event: unknown, options: PublishOptions = {}): string {
    const { id = `event-${++this.#count}` } = options;
    if (isForLater(options)) this.cancel(topic, id);
    this.published.push({ ...options, topic: nameOf(topic), event, id });
    return id;
  }

  /** Removes an event for later. Returns whether there was one. */
  cancel(topic: TopicOrName, id: string): boolean {
    const at = this.published.findIndex((one) =>
      one.topic === nameOf(topic) && one.id === id && isForLater(one)
    );
    if (at >= 0) this.published.splice(at, 1);
    return at >= 0;
  }
}

function nameOf(topic: TopicOrName): string {
  return typeof topic === "string" ? topic : topic.name;
}

function isForLater({ delay, at }: PublishOptions): boolean {
  return delay !== undefined || at !== undefined;
}

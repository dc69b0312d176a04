/**
 * Records the events that a test publishes through a fake context or a fake outbox.
 *
 * @module
 */

import type { PublishOptions } from "../runtime/base/model/call.ts";
import type { Topic } from "../runtime/base/model/context.ts";

/** A topic, or its name. */
export type TopicOrName = Pick<Topic, "name"> | string;

/** An event that a fake has recorded, with the options that it was published with. */
export interface FakeEvent extends PublishOptions {
  /** The name of the event's topic. */
  readonly topic: string;
  /** The event, as it was passed. */
  readonly event: unknown;
  /** The value of the option `id`, or else a generated id: `event-1`, `event-2` and so on. */
  readonly id: string;
}

/** Records events. Events with `delay` or `at` never become due, so they can always be replaced or canceled. */
export class FakeEvents {
  readonly published: FakeEvent[] = [];
  #eventCount = 0;

  /** Records an event, and returns its id. */
  add(topic: TopicOrName, event: unknown, options: PublishOptions = {}): string {
    const { id = `event-${++this.#eventCount}` } = options;
    if (isDelayed(options)) this.cancel(topic, id);
    this.published.push({ ...options, topic: nameOf(topic), event, id });
    return id;
  }

  /** Removes a delayed event. Returns whether there was such an event. */
  cancel(topic: TopicOrName, id: string): boolean {
    const index = this.published.findIndex((recorded) =>
      recorded.topic === nameOf(topic) && recorded.id === id && isDelayed(recorded)
    );
    if (index >= 0) this.published.splice(index, 1);
    return index >= 0;
  }
}

function nameOf(topic: TopicOrName): string {
  return typeof topic === "string" ? topic : topic.name;
}

function isDelayed({ delay, at }: PublishOptions): boolean {
  return delay !== undefined || at !== undefined;
}

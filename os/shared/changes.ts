/**
 * Records who has changed a permission or a route: in the log, and as an event that is committed with the change.
 *
 * @module
 */

import type { Topic } from "../../runtime/base/model/context.ts";
import type { StandardSchemaV1 } from "../../runtime/base/schema/schema.ts";
import type { Clock } from "../../runtime/base/system/clock.ts";
import type { Logger } from "../../runtime/base/log/log.ts";
import { redactFields } from "../../runtime/base/log/redact.ts";
import { event } from "../outbox/waiting_event.ts";
import type { KvStep } from "../store/kv.ts";
import type { Store } from "../kv/stores.ts";
import { ANY_TEXT, fields, integer, OBJECT, optional, TEXT } from "./fields.ts";

/** The record of a change to a rule, an account, a token, a signing key or a route. It contains no secrets. */
export interface RecordedChange {
  /** What happened, such as `rule.created`. */
  readonly action: string;
  /** The id of the thing that was changed. For a token, the id of its account. */
  readonly id: string;
  /** Id of the account that made the change; `muon:process` for code that writes to the store itself. */
  readonly author: string;
  /** When the change was made, in ms since 1970. */
  readonly time: number;
  /** The state before the change, if it is known. */
  readonly before?: object | undefined;
  /** The state after the change. */
  readonly after?: object | undefined;
}

/** Who makes a change. */
export interface AuthorOptions {
  /** The id of the account that makes the change. It appears in the record of the change. @default {"muon:process"} */
  readonly author?: string | undefined;
}

/** Returns a topic whose events are {@link RecordedChange} records. */
export function changeTopic(name: string): Topic<StandardSchemaV1<RecordedChange>> {
  const stateSchema = optional(OBJECT);
  const schema = fields<RecordedChange>({
    action: TEXT,
    id: ANY_TEXT,
    author: ANY_TEXT,
    time: integer(0),
    before: stateSchema,
    after: stateSchema,
  });
  return { name, schema };
}

/** Writes to a store, and records each write in the log and as an event. */
export class ChangeRecorder {
  readonly #store: Store;
  readonly #topic: ReturnType<typeof changeTopic>;
  readonly #log: Logger;
  readonly #clock: Clock;

  constructor(
    { log, system }: { readonly log: Logger; readonly system: { readonly clock: Clock } },
    { store, topic }: { readonly store: Store; readonly topic: ReturnType<typeof changeTopic> },
  ) {
    this.#store = store;
    this.#topic = topic;
    this.#log = log;
    this.#clock = system.clock;
  }

  /**
   * Commits a store step together with the event that records it. If the step's condition does not hold, returns
   * `false` and records nothing.
   */
  async commit(
    step: KvStep,
    { action, id, author = "muon:process", ...states }:
      & Omit<RecordedChange, "time" | "author">
      & AuthorOptions,
  ): Promise<boolean> {
    const details = { action, id, author, ...redactFields(states) };
    const change = { ...details, time: Math.round(this.#clock.wall()) };
    const changeEvent = event(this.#topic, change, { key: this.#topic.name });
    if (!await this.#store.commitWithEvent(changeEvent, (publication) => [step, publication])) return false;
    this.#log.info(this.#topic.name, details);
    return true;
  }
}

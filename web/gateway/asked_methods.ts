/**
 * Keeps the methods of the services whose registry does not know them, for tools that run for long.
 *
 * @module
 */

import type { Description, ServiceRecord } from "../../plugin.ts";
import { type Clock, sleep } from "../../runtime/system/clock.ts";
import { isUnlisted, whyUnlisted, withMethods } from "./unlisted_methods.ts";
import { hasProtocol } from "../../runtime/model/record/foreign_nodes.ts";

/** Wait before nodes that did not respond are asked again, in ms. It doubles up to {@link AGAIN}. */
const RETRY = 1_000;
/** Time after which nodes are asked again, in ms: a new release may run at the same addresses. */
const AGAIN = 30_000;

/** Options of {@link AskedMethods}. */
export interface AskedMethodsOptions {
  /** Calls `Debug.Describe` on a node of the record. Returns `undefined` if that fails. */
  ask(record: ServiceRecord): Promise<Description | undefined>;
  /** Called when the methods of a service have changed. */
  changed(): void;
  /** Called once for a service whose methods stay unknown. */
  failed(why: string): void;
  /** Clock for the repetitions. */
  readonly clock: Clock;
}

/** One version of a service. */
interface Asked {
  readonly record: ServiceRecord;
  readonly ending: AbortController;
  /** Resolves after the first question. */
  readonly first: PromiseWithResolvers<void>;
  /** The record with the methods that were described last. */
  complete: ServiceRecord;
  description: Description | undefined;
  hasFailed: boolean;
}

/** Asks the nodes of such a service at once, whenever they change, and from time to time. */
export class AskedMethods {
  readonly #options: AskedMethodsOptions;
  #asked = new Map<string, Asked>();

  constructor(options: AskedMethodsOptions) {
    this.#options = options;
  }

  /** Takes the current records of all services. Without any, it asks no more. */
  update(records: readonly ServiceRecord[]): void {
    const before = this.#asked;
    this.#asked = new Map(
      records.filter(isUnlisted).map((record) => {
        const known = before.get(keyOf(record));
        return [keyOf(record), known?.record === record ? known : this.#begin(record, known)];
      }),
    );
    for (const [key, known] of before) if (this.#asked.get(key) !== known) known.ending.abort();
  }

  /** Returns records with the methods that are known. */
  complete(records: readonly ServiceRecord[]): readonly ServiceRecord[] {
    if (this.#asked.size === 0) return records;
    return records.map((record) => this.#asked.get(keyOf(record))?.complete ?? record);
  }

  /** Resolves when each service has been asked once. */
  async settled(): Promise<void> {
    await Promise.all([...this.#asked.values()].map(({ first }) => first.promise));
  }

  #begin(record: ServiceRecord, before: Asked | undefined): Asked {
    const asked: Asked = {
      record,
      ending: new AbortController(),
      first: Promise.withResolvers(),
      complete: withMethods(record, before?.description),
      description: before?.description,
      hasFailed: before?.hasFailed ?? false,
    };
    void this.#keepAsking(asked).finally(asked.first.resolve);
    return asked;
  }

  async #keepAsking(asked: Asked): Promise<void> {
    const { ask, changed, failed, clock } = this.#options;
    const { record, ending: { signal } } = asked;
    for (let wait = RETRY; !signal.aborted; wait = Math.min(2 * wait, AGAIN)) {
      const description = hasProtocol(record) ? await ask(record) : undefined;
      if (signal.aborted) return;
      if (description !== undefined) {
        wait = AGAIN;
        const isNew = JSON.stringify(description.endpoints) !== JSON.stringify(asked.description?.endpoints);
        asked.description = description;
        if (isNew) {
          asked.complete = withMethods(record, description);
          changed();
        }
      } else if (asked.description === undefined && !asked.hasFailed) {
        asked.hasFailed = true;
        failed(whyUnlisted(record));
      }
      asked.first.resolve();
      await sleep(clock, wait, { signal, background: true }).catch(() => {});
    }
  }
}

function keyOf({ name, version }: ServiceRecord): string {
  return JSON.stringify([name, version]);
}

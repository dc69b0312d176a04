/**
 * Fetches and caches the methods of services whose registry does not list methods, for long-running tools.
 *
 * @module
 */

import type { Description, ServiceRecord } from "../../../plugin.ts";
import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import { isUnlisted, unlistedReasonOf, withDescribedMethods } from "../unlisted_methods.ts";
import { hasProtocol } from "../../../runtime/base/model/record/foreign_nodes.ts";
import { backoff } from "../../../runtime/base/util/backoff.ts";

/**
 * The first delay before nodes that did not respond are queried again, in ms. It doubles up to
 * {@link REFRESH_INTERVAL}.
 */
const FIRST_RETRY_DELAY = 1_000;
/** The interval at which nodes are queried again, in ms, because a new release may run at the same addresses. */
const REFRESH_INTERVAL = 30_000;

/** Options of {@link MethodPoller}. */
export interface MethodPollerOptions {
  /** Calls `Debug.Describe` on a node of the record. Returns `undefined` if that fails. */
  fetchDescription(record: ServiceRecord): Promise<Description | undefined>;
  /** Called when the methods of a service have changed. */
  onChange(): void;
  /** Called once for a service whose methods could not be fetched. */
  onFailure(reason: string): void;
  /** The clock for retries and refreshes. */
  readonly clock: Clock;
}

/** The polling state of one version of a service. */
interface PolledVersion {
  readonly record: ServiceRecord;
  readonly abortController: AbortController;
  /** Resolves when the first query has finished. */
  readonly firstQuery: PromiseWithResolvers<void>;
  /** The record, completed with the methods from the latest description. */
  completedRecord: ServiceRecord;
  description: Description | undefined;
  hasFailed: boolean;
}

/**
 * Queries the nodes of each service whose registry lists no methods: at once, whenever its record changes, and
 * periodically.
 */
export class MethodPoller {
  readonly #options: MethodPollerOptions;
  #polledVersions = new Map<string, PolledVersion>();

  constructor(options: MethodPollerOptions) {
    this.#options = options;
  }

  /** Replaces the records of all services with the current records. An empty list stops all polling. */
  update(records: readonly ServiceRecord[]): void {
    const previousVersions = this.#polledVersions;
    this.#polledVersions = new Map(
      records.filter(isUnlisted).map((record) => {
        const existingVersion = previousVersions.get(keyOf(record));
        return [
          keyOf(record),
          existingVersion?.record === record ? existingVersion : this.#startPolling(record, existingVersion),
        ];
      }),
    );
    for (const [key, existingVersion] of previousVersions) {
      if (this.#polledVersions.get(key) !== existingVersion) existingVersion.abortController.abort();
    }
  }

  /** Returns the records, completed with the methods that have been fetched. */
  complete(records: readonly ServiceRecord[]): readonly ServiceRecord[] {
    if (this.#polledVersions.size === 0) return records;
    return records.map((record) => this.#polledVersions.get(keyOf(record))?.completedRecord ?? record);
  }

  /** Resolves when each service has been queried once. */
  async settled(): Promise<void> {
    await Promise.all([...this.#polledVersions.values()].map(({ firstQuery }) => firstQuery.promise));
  }

  #startPolling(record: ServiceRecord, previousVersion: PolledVersion | undefined): PolledVersion {
    const polledVersion: PolledVersion = {
      record,
      abortController: new AbortController(),
      firstQuery: Promise.withResolvers(),
      completedRecord: withDescribedMethods(record, previousVersion?.description),
      description: previousVersion?.description,
      hasFailed: previousVersion?.hasFailed ?? false,
    };
    void this.#poll(polledVersion).finally(polledVersion.firstQuery.resolve);
    return polledVersion;
  }

  async #poll(polledVersion: PolledVersion): Promise<void> {
    const { fetchDescription, onChange, onFailure, clock } = this.#options;
    const { record, abortController: { signal } } = polledVersion;
    for (let first = FIRST_RETRY_DELAY, count = 1; !signal.aborted; count++) {
      const description = hasProtocol(record) ? await fetchDescription(record) : undefined;
      if (signal.aborted) return;
      if (description !== undefined) {
        first = REFRESH_INTERVAL;
        const isNew =
          JSON.stringify(description.endpoints) !== JSON.stringify(polledVersion.description?.endpoints);
        polledVersion.description = description;
        if (isNew) {
          polledVersion.completedRecord = withDescribedMethods(record, description);
          onChange();
        }
      } else if (polledVersion.description === undefined && !polledVersion.hasFailed) {
        polledVersion.hasFailed = true;
        onFailure(unlistedReasonOf(record));
      }
      polledVersion.firstQuery.resolve();
      const delay = backoff({ first, longest: REFRESH_INTERVAL }, count);
      await sleep(clock, delay, { signal, background: true }).catch(() => {});
    }
  }
}

function keyOf({ name, version }: ServiceRecord): string {
  return JSON.stringify([name, version]);
}

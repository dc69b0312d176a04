/**
 * The store `cloudflare` for a process outside Cloudflare, which reaches the store through the URL of its Worker.
 *
 * @module
 */

import { OrderedBatches } from "../../../runtime/broker/create_broker.ts";
import { ownError } from "../../../runtime/base/model/own_errors.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import type { WorkerConnection } from "../remote/connection.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import type { DbField } from "../../../os/store/db.ts";
import { type LiveStore, SingleFlight, type SnapshotPage } from "../../../os/store/driver.ts";
import type { KvDumped, KvOptions, KvStep } from "../../../os/store/kv.ts";
import type { DurableObjectClient } from "../internal/object_client.ts";
import { MAX_KEY_BYTES, ObjectStore } from "../internal/store.ts";
import type { CommitOutcome, ObjectAdminClient } from "./operations.ts";
import { withRetriedRequests } from "./retrying_client.ts";
import type { ChangeLogPosition } from "./snapshot.ts";

/** The maximum number of commits in one request. */
const MAX_COMMITS_PER_REQUEST = 256;
/**
 * After this many consecutive responses that contain only changes and no new entries, the snapshot stops trying to
 * catch up with the writers.
 */
const MAX_CATCH_UP_RESPONSES = 100;

class RemoteStore extends ObjectStore {
  readonly #client: ObjectAdminClient;
  readonly #clock: Clock;
  readonly #pendingUniqueFields = new SingleFlight<void>();
  readonly #closeController: AbortController;
  #fence: KvStep | undefined;

  readonly live: LiveStore = {
    maxKey: MAX_KEY_BYTES,
    snapshot: (options) => this.#readSnapshotPages(options),
    fence: (entry) => void (this.#fence = entry),
    restoring: (options) => this.#client("restoring", undefined, options?.signal),
    beginRestore: (id, options) => this.#client("beginRestore", id, options?.signal),
    endRestore: (id, options) => this.#client("endRestore", id, options?.signal),
  };

  constructor(client: ObjectAdminClient, system: System, closeController: AbortController) {
    super(withBatchedCommits(client, system), system.clock);
    this.#client = client;
    this.#clock = system.clock;
    this.#closeController = closeController;
  }

  override async commit(steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined> {
    if (this.#fence === undefined) return await super.commit(steps, options);
    const revision = await super.commit([...steps, this.#fence], options);
    if (revision !== undefined || steps.some((step) => step.revision !== undefined)) return revision;
    throw ownError("aborted", "Another restore has written to the store meanwhile");
  }

  override [Symbol.asyncDispose](): Promise<void> {
    this.#closeController.abort();
    return super[Symbol.asyncDispose]();
  }

  /**
   * Adds a unique constraint. Concurrent calls for the same field share one request: each of a table's first writes
   * calls this method, and a script may begin with thousands of writes at once.
   */
  override addUnique(unique: DbField): Promise<void> {
    return this.#pendingUniqueFields.run(`${unique.table}/${unique.field}`, () => super.addUnique(unique));
  }

  async *dump(options?: KvOptions): AsyncGenerator<KvDumped, void> {
    for (let afterKey = "";;) {
      const { entries, more } = await this.#client("dump", afterKey, options?.signal);
      const readAt = this.#clock.now();
      for (const { ttl, ...entry } of entries) {
        // Subtract the time since the page was read, so that a slow reader, such as a pipe, does not extend the life of
        // an entry.
        yield typeof ttl === "number" ? { ...entry, ttl: ttl - (this.#clock.now() - readAt) } : entry;
      }
      if (!more) return;
      afterKey = entries.at(-1)!.key;
    }
  }

  async *#readSnapshotPages(options?: KvOptions): AsyncGenerator<SnapshotPage, void> {
    let sincePosition: ChangeLogPosition | undefined;
    let catchUpResponses = 0;
    for (let afterKey = "";;) {
      const page = await this.#client("snapshot", { after: afterKey, since: sincePosition }, options?.signal);
      catchUpResponses = page.since.key === undefined ? 0 : catchUpResponses + 1;
      const stopsCatchingUp = catchUpResponses >= MAX_CATCH_UP_RESPONSES;
      yield { ...page, lacksChanges: page.lacksChanges || stopsCatchingUp };
      if (!page.more) return;
      sincePosition = stopsCatchingUp ? undefined : page.since;
      afterKey = page.entries.at(-1)?.key ?? afterKey;
    }
  }
}

/** Wraps a client so that concurrent commits share one request. A restore or a rewrite makes many commits at once. */
function withBatchedCommits(client: ObjectAdminClient, { platform }: System): DurableObjectClient {
  const batches = new OrderedBatches<{ readonly steps: readonly KvStep[] }, CommitOutcome>({
    platform,
    most: MAX_COMMITS_PER_REQUEST,
    sizeOf: ({ steps }) => steps.reduce((sum, { key, value }) => sum + key.length + (value?.length ?? 0), 0),
    async send(commits) {
      const outcomes = await client("commitEach", commits.map(({ steps }) => steps));
      return (commit) => outcomes[commits.indexOf(commit)]!;
    },
  });
  return async (operation, input, signal): Promise<never> => {
    if (operation !== "commit") {
      return await (client as DurableObjectClient)(operation, input, signal) as never;
    }
    const { revision, failure } = await untilAborted(
      batches.add({ steps: input as KvStep[] }, signal),
      signal,
    );
    if (failure === undefined) return revision as never;
    const { status, detail, id, details } = failure;
    throw ownError(status, detail, { id, ...details && { details } });
  };
}

export default definePlugin({
  kind: "kv",
  name: "cloudflare",
  namespaces: true,
  create({ address = "", namespace = "", options, system }) {
    const { worker, mayRestore } = options as {
      readonly worker: WorkerConnection;
      readonly mayRestore: boolean;
    };
    const query = new URLSearchParams({ address, namespace });
    const client: ObjectAdminClient = (operation, input, signal) =>
      mayRestore
        ? worker.request(`store?${query}&operation=${operation}`, input, signal)
        : worker.request(`store?${query}&operation=ifWhole`, { operation, input }, signal);
    const closeController = new AbortController();
    // Retry failed requests only for `muon store`. A script shares the store with running services, so it cannot find
    // out whether a write whose response was lost has taken effect.
    return new RemoteStore(
      mayRestore ? withRetriedRequests(client, worker, closeController.signal) : client,
      system,
      closeController,
    );
  },
});

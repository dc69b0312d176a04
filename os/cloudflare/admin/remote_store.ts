/**
 * The store `cloudflare` of a process that reaches a Worker by its URL.
 *
 * @module
 */

import { OrderedBatches } from "../../../runtime/broker/ordered_batches.ts";
import { ownError } from "../../../runtime/model/own_errors.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import type { WorkerConnection } from "../../../runtime/service/worker/connection.ts";
import type { Clock } from "../../../runtime/system/clock.ts";
import type { System } from "../../../runtime/system/platform.ts";
import { untilAborted } from "../../../runtime/util/async.ts";
import type { DbField } from "../../store/db.ts";
import { SharedWork } from "../../store/drivers/rows.ts";
import type { KvDumped, KvOptions, KvStep } from "../../store/kv.ts";
import { LIVE, type LiveStore } from "../../store/live_store.ts";
import type { Link } from "../link.ts";
import { ObjectStore } from "../store.ts";
import type { AdminOperations, CommitOutcome } from "./operations.ts";

/** The most commits in one request. */
const BATCH = 256;

type AdminLink = <K extends keyof AdminOperations>(
  operation: K,
  input: Parameters<AdminOperations[K]>[0],
  signal?: AbortSignal,
) => Promise<Awaited<ReturnType<AdminOperations[K]>>>;

class RemoteStore extends ObjectStore {
  readonly #link: AdminLink;
  readonly #clock: Clock;
  readonly #adding = new SharedWork<void>();
  #hasChanged = false;

  readonly [LIVE]: LiveStore = {
    changedDuringDump: () => this.#hasChanged,
    restoring: (options) => this.#link("restoring", undefined, options?.signal),
    beginRestore: (id, options) => this.#link("beginRestore", id, options?.signal),
    endRestore: (id, options) => this.#link("endRestore", id, options?.signal),
  };

  constructor(link: AdminLink, system: System) {
    super(withBatches(link, system), system.clock);
    this.#link = link;
    this.#clock = system.clock;
  }

  /** Each of a table's first writes asks for this, and a script may begin with thousands at once. */
  override addUnique(unique: DbField): Promise<void> {
    return this.#adding.run(`${unique.table}/${unique.field}`, () => super.addUnique(unique));
  }

  async *dump(options?: KvOptions): AsyncGenerator<KvDumped, void> {
    let first: number | undefined;
    for (let after = "";;) {
      const { entries, more, revision } = await this.#link("dump", after, options?.signal);
      first ??= revision;
      this.#hasChanged = revision !== first;
      const read = this.#clock.now();
      for (const { ttl, ...entry } of entries) {
        // A slow reader, such as a pipe, must not extend the life of an entry.
        yield typeof ttl === "number" ? { ...entry, ttl: ttl - (this.#clock.now() - read) } : entry;
      }
      if (!more) return;
      after = entries.at(-1)!.key;
    }
  }
}

/** Commits that arrive together share a request, as those of a restore or a rewrite do. */
function withBatches(link: AdminLink, { platform }: System): Link {
  const batches = new OrderedBatches<{ readonly steps: readonly KvStep[] }, CommitOutcome>({
    platform,
    most: BATCH,
    sizeOf: ({ steps }) => steps.reduce((sum, { key, value }) => sum + key.length + (value?.length ?? 0), 0),
    async send(commits) {
      const outcomes = await link("commitEach", commits.map(({ steps }) => steps));
      return (commit) => outcomes[commits.indexOf(commit)]!;
    },
  });
  return async (operation, input, signal): Promise<never> => {
    if (operation !== "commit") return await (link as Link)(operation, input, signal) as never;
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
    return new RemoteStore(
      (operation, input, signal) =>
        mayRestore
          ? worker.request(`store?${query}&operation=${operation}`, input, signal)
          : worker.request(`store?${query}&operation=ifWhole`, { operation, input }, signal),
      system,
    );
  },
});

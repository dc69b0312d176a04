/**
 * The store `cloudflare` of a process that reaches a Worker by its URL.
 *
 * @module
 */

import { OrderedBatches } from "../../../runtime/broker/ordered_batches.ts";
import { MuonError } from "../../../runtime/model/errors.ts";
import { ownError } from "../../../runtime/model/own_errors.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import type { WorkerConnection } from "../../../runtime/service/worker/connection.ts";
import type { Clock } from "../../../runtime/system/clock.ts";
import type { System } from "../../../runtime/system/platform.ts";
import { untilAborted } from "../../../runtime/util/async.ts";
import type { DbField } from "../../store/db.ts";
import { SharedWork } from "../../store/drivers/rows.ts";
import type { KvDumped, KvOptions, KvStep } from "../../store/kv.ts";
import { LIVE, type LiveStore, type SnapshotPage } from "../../store/live_store.ts";
import { workflowOf } from "../../workflow/store/keys.ts";
import type { Link } from "../link.ts";
import { MAX_KEY, ObjectStore } from "../store.ts";
import type { AdminLink, CommitOutcome } from "./operations.ts";
import { repeatingLink } from "./repeating_link.ts";
import type { LogPosition } from "./snapshot.ts";

/** The most commits in one request. */
const BATCH = 256;
/** After this many responses in a row with changes alone, the writers count as faster than the snapshot. */
const CATCH_UP = 100;

class RemoteStore extends ObjectStore {
  readonly #link: AdminLink;
  readonly #clock: Clock;
  readonly #adding = new SharedWork<void>();
  readonly #closed: AbortController;
  #hasChanged = false;
  #fence: KvStep | undefined;

  readonly [LIVE]: LiveStore = {
    maxKey: MAX_KEY,
    changedDuringDump: () => this.#hasChanged,
    snapshot: (options) => this.#snapshot(options),
    fence: (entry) => void (this.#fence = entry),
    restoring: (options) => this.#link("restoring", undefined, options?.signal),
    beginRestore: (id, options) => this.#link("beginRestore", id, options?.signal),
    endRestore: (id, options) => this.#link("endRestore", id, options?.signal),
  };

  constructor(link: AdminLink, system: System, closed: AbortController) {
    super(withBatches(link, system), system.clock);
    this.#link = link;
    this.#clock = system.clock;
    this.#closed = closed;
  }

  override async commit(steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined> {
    if (this.#fence === undefined) return await super.commit(steps, options);
    const revision = await super.commit([...steps, this.#fence], options).catch((cause) => {
      const workflow = steps.map(({ key }) => workflowOf(key)).find((name) => name !== undefined);
      if (workflow === undefined || Object(cause).status !== "failed_precondition") throw cause;
      const text = `The Worker lacks the workflow ${workflow}, and its muon is too old to take such runs: ` +
        "deploy the Worker with this version of muon";
      throw new MuonError("failed_precondition", text, { id: "muon.cloudflare", cause });
    });
    if (revision !== undefined || steps.some((step) => step.revision !== undefined)) return revision;
    throw ownError("aborted", "Another restore has written to the store meanwhile");
  }

  override [Symbol.asyncDispose](): Promise<void> {
    this.#closed.abort();
    return super[Symbol.asyncDispose]();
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

  async *#snapshot(options?: KvOptions): AsyncGenerator<SnapshotPage, void> {
    let since: LogPosition | undefined;
    let behind = 0;
    for (let after = "";;) {
      const page = await this.#link("snapshot", { after, since }, options?.signal);
      behind = page.since.key === undefined ? 0 : behind + 1;
      const givesUp = behind >= CATCH_UP;
      yield { ...page, lacksChanges: page.lacksChanges || givesUp };
      if (!page.more) return;
      since = givesUp ? undefined : page.since;
      after = page.entries.at(-1)?.key ?? after;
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
    const link: AdminLink = (operation, input, signal) =>
      mayRestore
        ? worker.request(`store?${query}&operation=${operation}`, input, signal)
        : worker.request(`store?${query}&operation=ifWhole`, { operation, input }, signal);
    const closed = new AbortController();
    // A script shares the store with services, so it cannot learn whether a lost write has taken effect.
    return new RemoteStore(mayRestore ? repeatingLink(link, worker, closed.signal) : link, system, closed);
  },
});

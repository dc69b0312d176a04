/**
 * The store keys of a workflow in the bucket `muon.flow`. This is a stored format.
 *
 * @module
 */

/** The kinds of store entries that a workflow has. Each kind has its own key prefix. */
export type WorkflowKeyArea =
  | "run"
  | "log"
  | "in"
  | "ask"
  | "view"
  | "due"
  | "blocked"
  | "failed"
  | "closed"
  | "gate"
  | "queue"
  | "indexed"
  | "pause"
  | RunIndexOrder;

/** The two sort orders of the run index: by id (`state`), and the latest start first (`latest`). */
export type RunIndexOrder = "state" | "latest";

/**
 * The groups of the run index. All runs that have not ended share the group `live`, because they change their state too
 * often to be moved each time.
 */
export const RUN_INDEX_GROUPS = ["live", "done", "failed", "canceled"] as const;

/** One of {@link RUN_INDEX_GROUPS}. */
export type RunIndexGroup = typeof RUN_INDEX_GROUPS[number];

/** The common prefix of the due index of all workflows. A key in that index wakes its run at a given time. */
export const DUE_INDEX_PREFIX = "muon.flow/due/";

/** Builds the store keys of one workflow. */
export class WorkflowKeys {
  readonly #service: string;
  readonly #workflowPath: string;

  constructor(service: string, member: string) {
    this.#service = service;
    this.#workflowPath = `${service}/${escapeKeyPart(member)}`;
  }

  /** Returns the key builder of another workflow of the same service. */
  ofSibling(member: string): WorkflowKeys {
    return new WorkflowKeys(this.#service, member);
  }

  /** Returns the prefix of a kind of entries, or the key of the entry with an id. */
  of(area: WorkflowKeyArea, id = ""): string {
    return `muon.flow/${area}/${this.#workflowPath}/${escapeKeyPart(id)}`;
  }

  /** Returns the key prefix of a run's journal (`log`), signals (`in`) or asks, or of a limiter's queue. */
  under(area: "log" | "in" | "ask" | "queue", id: string): string {
    return `${this.of(area, id)}/`;
  }

  /**
   * Returns the key of a journal batch. Only a run that restarts reaches the indexes that need the longer format, which
   * sorts last.
   */
  log(id: string, index: number): string {
    const digits = index < 1e6 ? String(index).padStart(6, "0") : `x${String(index).padStart(16, "0")}`;
    return this.under("log", id) + digits;
  }

  /** Returns the key of a position in the queue of a limiter. */
  queue(limiterName: string, position: number): string {
    return this.under("queue", limiterName) + String(position).padStart(16, "0");
  }

  /**
   * Returns the key of a run in the run index, given its {@link indexRankOf}. Without a rank, returns the prefix of the
   * group.
   */
  indexKey(order: RunIndexOrder, group: RunIndexGroup, rank = ""): string {
    return `${this.of(order)}${group}/${rank}`;
  }

  /** Returns the keys of a run in both sort orders of the run index. */
  bothIndexKeys(group: RunIndexGroup, run: { readonly id: string; readonly started: number }): string[] {
    return (["state", "latest"] as const).map((order) =>
      this.indexKey(order, group, indexRankOf(order, run))
    );
  }

  /** Returns the key of the entry that records how far the run index is complete. */
  get progress(): string {
    return this.of("indexed", "progress");
  }

  /** Returns the key of the entry that records whether the workflow is paused. */
  get pause(): string {
    return this.of("pause", "state");
  }

  /**
   * Returns a run's key in the due index. Without an id, the result sorts before all keys of that time, and serves as a
   * range bound.
   */
  due(time: number, id = ""): string {
    return `${this.of("due")}${String(Math.max(0, Math.floor(time))).padStart(16, "0")}/${escapeKeyPart(id)}`;
  }
}

/**
 * Returns a run's sort key for an order of the run index. Stores list keys only in ascending order, so the start time
 * is inverted to put the latest run first.
 */
export function indexRankOf(
  order: RunIndexOrder,
  { id, started }: { readonly id: string; readonly started: number },
): string {
  if (order === "state") return escapeKeyPart(id);
  return `${String(Number.MAX_SAFE_INTEGER - started).padStart(16, "0")}/${escapeKeyPart(id)}`;
}

/** Returns the start time of a run from its rank, or from its key in the order `latest`. */
export function startTimeOfRank(rank: string): number {
  return Number.MAX_SAFE_INTEGER - timeOfDueKey(rank);
}

/** Returns the run id at the end of a key. */
export function idOfKey(key: string): string {
  return key.slice(key.lastIndexOf("/") + 1).replaceAll("%2F", "/").replaceAll("%25", "%");
}

/** Returns the index of a journal batch from its key. */
export function journalIndexOfKey(logKey: string): number {
  return Number(idOfKey(logKey).replace("x", ""));
}

/** Returns the time in a key of the due index. */
export function timeOfDueKey(dueKey: string): number {
  return Number(dueKey.split("/").at(-2));
}

/** Returns `service/method` from a key of the due index, or `undefined` for any other key. */
export function workflowOfDueKey(key: string): string | undefined {
  return /^muon\.flow\/due\/([^/]+\/[^/]+)\//.exec(key)?.[1];
}

function escapeKeyPart(id: string): string {
  return id.replaceAll("%", "%25").replaceAll("/", "%2F");
}

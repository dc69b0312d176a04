/**
 * The keys of a workflow in the bucket `muon.flow`. This is a stored format.
 *
 * @module
 */

/** The kinds of entries. */
export type Area = "run" | "log" | "in" | "due" | "blocked" | "failed" | "gate" | "queue" | "indexed" | Order;

/** The two orders of the index of runs: by id, and the latest start first. */
export type Order = "state" | "latest";

/** The parts of the index of runs. A run changes between the states of `live` too often to move it each time. */
export const GROUPS = ["live", "done", "failed", "canceled"] as const;

/** One of {@link GROUPS}. */
export type Group = typeof GROUPS[number];

/** The prefix of the keys that wake the runs of all workflows. */
export const DUE = "muon.flow/due/";

/** Builds and reads the keys of one workflow. */
export class Keys {
  readonly #service: string;
  readonly #workflow: string;

  constructor(service: string, member: string) {
    this.#service = service;
    this.#workflow = `${service}/${escaped(member)}`;
  }

  /** Returns the keys of another workflow of the same service. */
  ofSibling(member: string): Keys {
    return new Keys(this.#service, member);
  }

  /** Returns the prefix of a kind of entries, or the key of the entry with an id. */
  of(area: Area, id = ""): string {
    return `muon.flow/${area}/${this.#workflow}/${escaped(id)}`;
  }

  /** Returns the prefix of a run's journal or signals, or of a gate's queue. */
  under(area: "log" | "in" | "queue", id: string): string {
    return `${this.of(area, id)}/`;
  }

  /** Returns the key of an entry of a journal. Only a run that restarts needs the longer form, which sorts last. */
  log(id: string, index: number): string {
    const digits = index < 1e6 ? String(index).padStart(6, "0") : `x${String(index).padStart(16, "0")}`;
    return this.under("log", id) + digits;
  }

  /** Returns the key of a place in the queue of a gate. */
  queue(gate: string, place: number): string {
    return this.under("queue", gate) + String(place).padStart(16, "0");
  }

  /** Returns the key of a run in the index of runs, from its {@link rankOf}. Without that, it is the prefix of a group. */
  listed(order: Order, group: Group, rank = ""): string {
    return `${this.of(order)}${group}/${rank}`;
  }

  /** Returns both keys of a run in the index of runs. */
  bothListed(group: Group, run: { readonly id: string; readonly started: number }): string[] {
    return (["state", "latest"] as const).map((order) => this.listed(order, group, rankOf(order, run)));
  }

  /** Returns the key that says how far the index of runs is complete. */
  get progress(): string {
    return this.of("indexed", "progress");
  }

  /** Returns the key that wakes a run. Without an id, it is a bound before all keys of that time. */
  due(time: number, id = ""): string {
    return `${this.of("due")}${String(Math.max(0, Math.floor(time))).padStart(16, "0")}/${escaped(id)}`;
  }
}

/** Returns a text that sorts as a run does in an order. Stores list keys only upwards, so the time counts down. */
export function rankOf(
  order: Order,
  { id, started }: { readonly id: string; readonly started: number },
): string {
  if (order === "state") return escaped(id);
  return `${String(Number.MAX_SAFE_INTEGER - started).padStart(16, "0")}/${escaped(id)}`;
}

/** Returns the start of a run from its rank or its key in the order `latest`. */
export function startIn(rank: string): number {
  return Number.MAX_SAFE_INTEGER - timeOf(rank);
}

/** Returns the id of the run with which a key ends. */
export function idOf(key: string): string {
  return key.slice(key.lastIndexOf("/") + 1).replaceAll("%2F", "/").replaceAll("%25", "%");
}

/** Returns the index of an entry of a journal. */
export function indexOf(logKey: string): number {
  return Number(idOf(logKey).replace("x", ""));
}

/** Returns the time of a key that wakes a run. */
export function timeOf(dueKey: string): number {
  return Number(dueKey.split("/").at(-2));
}

/** Returns `service/method` of a key that wakes a run; `undefined` for any other key. */
export function workflowOf(key: string): string | undefined {
  return /^muon\.flow\/due\/([^/]+\/[^/]+)\//.exec(key)?.[1];
}

function escaped(id: string): string {
  return id.replaceAll("%", "%25").replaceAll("/", "%2F");
}

/**
 * The option `limit` of a workflow. A run takes its place at the gate of its key in the commit of its start, and hands the
 * place on in the commit of its end. So no place is lost with a node.
 *
 * @module
 */

import { valueText } from "../../../runtime/model/errors.ts";
import type { Clock } from "../../../runtime/system/clock.ts";
import { CONFLICT } from "../../kv/turns.ts";
import { nextTurn } from "../../limits/gate.ts";
import { digest } from "../../responses/digest.ts";
import { type KvStep, MAX_TTL } from "../../store/kv.ts";
import type { WorkflowSettings } from "../options.ts";
import { decode, encode } from "../replay/facts.ts";
import { dueAt, type Head } from "./head.ts";
import type { RunStore } from "./run_store.ts";

/** The stored gate of one key. */
interface Gate {
  /** Number of runs that have a place. */
  running: number;
  /** Number of runs that wait for a place. */
  waiting: number;
  /** The number that the last of those got in the queue. */
  last: number;
  /** As in `nextTurn`. */
  restedAt: number;
}

/** What a gate decides about a run. */
export type Admission = Pick<Head, "state" | "due" | "gate" | "queued" | "reason">;

/** The most runs that one commit lets in. More than one fit only after the limit was raised. */
const MOST_ADMITTED = 16;

/** The gates of one workflow. */
export class Gates {
  readonly #runs: RunStore;
  readonly #limit: WorkflowSettings["limit"];
  readonly #clock: Clock;

  constructor(runs: RunStore, limit: WorkflowSettings["limit"], clock: Clock) {
    this.#runs = runs;
    this.#limit = limit;
    this.#clock = clock;
  }

  /**
   * Returns the name of the gate for an input; `undefined` if the workflow has no limit.
   *
   * @throws {TypeError} If `by` returns no text.
   */
  nameFor(input: unknown): string | undefined {
    if (this.#limit === undefined) return undefined;
    const key: unknown = this.#limit.by(input);
    if (typeof key === "string") return digest(key).slice(0, 32);
    throw new TypeError(`limit.by must return a text: it returned ${valueText(key)}`);
  }

  /** Repeats a commit that changes a gate until it has no conflict. Those of this process wait for each other. */
  inTurn<T>(name: string, attempt: () => Promise<T | typeof CONFLICT>): Promise<T> {
    return this.#runs.store.turns.run(this.#runs.keys.of("gate", name), attempt);
  }

  /** Returns the steps with which a new run takes a place or joins the queue, and what its head must say. */
  async entering(
    name: string,
    id: string,
  ): Promise<{ readonly steps: KvStep[]; readonly admission: Admission }> {
    const { gate, revision } = await this.#read(name);
    const steps = await this.#admitWaiting(name, gate);
    let admission: Admission;
    if (gate.waiting === 0 && this.#room(gate) > 0) admission = this.#admit(name, gate);
    else {
      gate.waiting++;
      gate.last++;
      steps.push({ key: this.#runs.keys.queue(name, gate.last), value: encode(id) });
      admission = {
        state: "waiting",
        gate: name,
        queued: gate.last,
        reason: "Its key has as many runs as the limit allows",
      };
    }
    return { steps: [...steps, this.#writing(name, gate, revision)], admission };
  }

  /** Returns the steps with which a run gives up its place, or leaves the queue. */
  async leaving({ gate: name, queued }: Head): Promise<KvStep[]> {
    if (name === undefined) return [];
    const { gate, revision } = await this.#read(name);
    if (queued !== undefined) {
      gate.waiting--;
      return [{ key: this.#runs.keys.queue(name, queued), value: null }, this.#writing(name, gate, revision)];
    }
    gate.running--;
    const steps = await this.#admitWaiting(name, gate);
    return [...steps, this.#writing(name, gate, revision)];
  }

  /** Lets in the queued runs for which a deploy has made room. The next end of their key may be months away. */
  async admitAfterDeploy(stopping: AbortSignal): Promise<void> {
    const { keys } = this.#runs;
    let after: string | undefined;
    while (!stopping.aborted) {
      const [first] = await this.#runs.list(keys.of("queue"), { after, limit: 1 });
      if (first === undefined) return;
      const name = first.key.split("/").at(-2)!;
      if (!await this.inTurn(name, () => this.#admitSome(name))) {
        after = keys.queue(name, Number.MAX_SAFE_INTEGER);
      }
    }
  }

  /** Returns whether the queue has become shorter. */
  async #admitSome(name: string): Promise<boolean | typeof CONFLICT> {
    const { gate, revision } = await this.#read(name);
    const steps = await this.#admitWaiting(name, gate);
    if (steps.length === 0) return false;
    return await this.#runs.commit([...steps, this.#writing(name, gate, revision)]) === undefined
      ? CONFLICT
      : true;
  }

  /** Whatever changes the queue also changes the gate. So if these reads are stale, their commit is refused. */
  async #admitWaiting(name: string, gate: Gate): Promise<KvStep[]> {
    const limit = Math.min(gate.waiting, this.#room(gate), MOST_ADMITTED);
    if (limit <= 0) return [];
    const steps: KvStep[] = [];
    for (const { key, value } of await this.#runs.list(this.#runs.keys.under("queue", name), { limit })) {
      const stored = await this.#runs.head(decode(value));
      gate.waiting--;
      steps.push({ key, value: null });
      if (stored?.head.queued === undefined) continue;
      steps.push(...this.#runs.replacing(stored, { ...stored.head, ...this.#admit(name, gate) }));
    }
    return steps;
  }

  #admit(name: string, gate: Gate): Admission {
    const { runs = Infinity, rate = Infinity, burst = 1 } = this.#limit ?? {};
    const now = Math.floor(this.#clock.wall());
    const { at, restedAt } = nextTurn(gate.restedAt, { rate, burst }, now);
    gate.restedAt = restedAt;
    // A queue may be left from code that had `runs`. Each end must then still let further runs in.
    const takesPlace = runs < Infinity || gate.waiting > 0;
    if (takesPlace) gate.running++;
    const isEarly = rate < Infinity && at > now;
    return {
      state: isEarly ? "waiting" : "running",
      due: dueAt(isEarly ? at : now),
      gate: takesPlace ? name : undefined,
      queued: undefined,
      reason: isEarly ? "Its key begins runs as fast as the limit allows" : undefined,
    };
  }

  #room({ running }: Gate): number {
    return (this.#limit?.runs ?? Infinity) - running;
  }

  async #read(name: string): Promise<{ readonly gate: Gate; readonly revision: number }> {
    const entry = await this.#runs.get(this.#runs.keys.of("gate", name));
    if (entry === undefined) return { gate: { running: 0, waiting: 0, last: 0, restedAt: 0 }, revision: 0 };
    return { gate: decode(entry.value), revision: entry.revision };
  }

  /** A gate without runs is kept only as long as its rate needs it. */
  #writing(name: string, gate: Gate, revision: number): KvStep {
    const step = { key: this.#runs.keys.of("gate", name), value: encode(gate), revision };
    if (gate.running > 0 || gate.waiting > 0) return step;
    const ttl = Math.min(MAX_TTL, Math.ceil(gate.restedAt - this.#clock.wall()));
    return ttl > 0 ? { ...step, ttl } : { ...step, value: null };
  }
}

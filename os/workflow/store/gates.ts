/**
 * The option `limit` of a workflow. A run takes its place at the gate of its key in the commit of its start, and hands the
 * place on in the commit of its end. So no place is lost with a node.
 *
 * Runs wait for the rate in the same queue. While they do, a run that has its turn also has a place, and lets the next runs
 * in when it begins. If a node of an earlier release begins that run, its end lets them in at the latest.
 *
 * @module
 */

import { valueText } from "../../../runtime/model/errors.ts";
import type { Clock } from "../../../runtime/system/clock.ts";
import { CONFLICT } from "../../kv/turns.ts";
import type { RateNow } from "../../limits/gate.ts";
import { digest } from "../../responses/digest.ts";
import { type KvStep, MAX_TTL } from "../../store/kv.ts";
import type { WorkflowSettings } from "../options.ts";
import { decode, encode } from "../replay/facts.ts";
import type { NamedWorkflow } from "../replay/replay.ts";
import { dueAt, type Head, isAtGate, type Parent } from "./head.ts";
import { idOf } from "./keys.ts";
import {
  bookTurn,
  canBeginSooner,
  cancelTurn,
  isBookedOut,
  noteForeignTurns,
  type Pacing,
} from "./pacing.ts";
import type { RunStore } from "./run_store.ts";

/** The stored gate of one key. */
interface Gate extends Pacing {
  /** Number of runs that have a place. */
  running: number;
  /** Number of runs that wait for a place. */
  waiting: number;
  /** The number that the last of those got in the queue. */
  last: number;
  /**
   * The number of the run that was last let in from the queue. A read of the queue begins after it, because a store may keep
   * the traces of deleted keys for long. Earlier releases leave it as it is, which only makes that read longer. @default {0}
   */
  passed?: number;
}

/** What a gate decides about a run. */
export type Admission = Pick<Head, "state" | "due" | "gate" | "queued" | "reason">;

/** The most runs that one commit lets in. More than one fit at a high rate, or after the limit was raised. */
const MOST_ADMITTED = 16;
/** The most gates that one read lists. */
const PAGE = 256;
/** Why a run waits. */
const REASONS = {
  runs: "Its key has as many runs as the limit allows",
  rate: "Its key begins runs as fast as the limit allows",
} as const;

/** The gates of one workflow. */
export class Gates {
  readonly #runs: RunStore;
  readonly #member: string;
  readonly #limit: WorkflowSettings["limit"];
  readonly #clock: Clock;

  constructor(runs: RunStore, { member, settings }: NamedWorkflow, clock: Clock) {
    this.#runs = runs;
    this.#member = member;
    this.#limit = settings.limit;
    this.#clock = clock;
  }

  /** Whether the limit has a rate. */
  get hasRate(): boolean {
    return this.#rateNow().pace.rate < Infinity;
  }

  /**
   * Returns the name of the gate for an input; `undefined` if the workflow has no limit. A child also needs no place at a
   * gate at which a parent has one: the two would wait for each other.
   *
   * @throws {TypeError} If `by` returns no text.
   */
  nameFor(input: unknown, parent?: Parent): string | undefined {
    if (this.#limit === undefined) return undefined;
    const key: unknown = this.#limit.by(input);
    if (typeof key !== "string") {
      throw new TypeError(`limit.by must return a text: it returned ${valueText(key)}`);
    }
    const name = digest(key).slice(0, 32);
    return parent?.places.includes(`${this.#member}/${name}`) ? undefined : name;
  }

  /** Returns {@link Parent.places} for the children of a run. */
  placesOf({ gate, parent }: Head): readonly string[] {
    const holdsPlace = gate !== undefined && this.#limit !== undefined && this.#limit.runs < Infinity;
    return [...parent?.places ?? [], ...holdsPlace ? [`${this.#member}/${gate}`] : []];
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
    if (gate.waiting === 0 && this.#isOpen(gate)) admission = this.#admit(name, gate, { id, isLast: true });
    else {
      gate.waiting++;
      gate.last++;
      steps.push({ key: this.#runs.keys.queue(name, gate.last), value: encode(id) });
      admission = {
        state: "waiting",
        gate: name,
        queued: gate.last,
        reason: this.#room(gate) > 0 && this.hasRate ? REASONS.rate : REASONS.runs,
      };
    }
    return { steps: [...steps, this.#writing(name, gate, revision)], admission };
  }

  /** Returns the steps with which a run gives up its place, or leaves the queue. */
  async leaving(head: Head): Promise<KvStep[]> {
    const { gate: name, queued, due } = head;
    if (name === undefined) return [];
    const { gate, revision } = await this.#read(name);
    if (queued !== undefined) {
      gate.waiting--;
      return [{ key: this.#runs.keys.queue(name, queued), value: null }, this.#writing(name, gate, revision)];
    }
    gate.running--;
    if (isAtGate(head) && gate.booked !== undefined && gate.booked.at === due) cancelTurn(gate);
    const steps = await this.#admitWaiting(name, gate);
    return [...steps, this.#writing(name, gate, revision)];
  }

  /** Call it before a run is claimed, so that no crash can come between. Returns whether it has let further runs in. */
  async beginning(head: Head): Promise<boolean> {
    const { gate: name, state } = head;
    if (name === undefined || !isAtGate(head) || !(this.hasRate || state === "waiting")) return false;
    return await this.inTurn(name, () => this.#admitSome(name));
  }

  /**
   * Lets in the runs that a deploy has left waiting, as the next start or end of their key may be months away. Returns the
   * number of pages that it has read.
   */
  async admitAfterDeploy(stopping: AbortSignal): Promise<number> {
    let after: string | undefined;
    for (let pages = 1;; pages++) {
      const page = await this.#runs.list(this.#runs.keys.of("gate"), {
        after,
        limit: PAGE,
        poll: after === undefined,
      });
      for (const { key, value } of page) {
        const name = idOf(key);
        let isBehind = this.#isBehind(gateOf(value));
        while (isBehind && !stopping.aborted) isBehind = await this.inTurn(name, () => this.#admitSome(name));
      }
      if (page.length < PAGE || stopping.aborted) return pages;
      after = page.at(-1)!.key;
    }
  }

  /** Returns whether the queue has become shorter, or a run begins sooner. */
  async #admitSome(name: string): Promise<boolean | typeof CONFLICT> {
    const { gate, revision } = await this.#read(name);
    if (!this.#isBehind(gate)) return false;
    const steps = await this.#admitWaiting(name, gate);
    return await this.#runs.commit([...steps, this.#writing(name, gate, revision)]) === undefined
      ? CONFLICT
      : steps.length > 0;
  }

  /** Whatever changes the queue also changes the gate. So if these reads are stale, their commit is refused. */
  async #admitWaiting(name: string, gate: Gate): Promise<KvStep[]> {
    const steps = canBeginSooner(gate, this.#rateNow()) ? await this.#rebook(name, gate) : [];
    if (gate.waiting <= 0 || !this.#isOpen(gate)) return steps;
    const limit = Math.min(gate.waiting, this.#room(gate), MOST_ADMITTED);
    const queue = this.#runs.keys.under("queue", name);
    const front = await this.#runs.list(queue, {
      after: this.#runs.keys.queue(name, gate.passed ?? 0),
      limit,
    });
    for (const entry of front) {
      if (!this.#isOpen(gate)) break;
      const stored = await this.#runs.head(decode(entry.value));
      gate.waiting--;
      gate.passed = Number(entry.key.slice(queue.length));
      steps.push({ key: entry.key, value: null });
      if (stored?.head.queued === undefined) continue;
      const admission = this.#admit(name, gate, { id: stored.id, isLast: entry === front.at(-1) });
      steps.push(...this.#runs.replacing(stored, { ...stored.head, ...admission }));
    }
    return steps;
  }

  /** Returns the steps that move the run with a distant turn to its turn at the present rate. */
  async #rebook(name: string, gate: Gate): Promise<KvStep[]> {
    const { id, at } = gate.booked!;
    const stored = await this.#runs.head(id);
    // A node of an earlier release may have canceled the run.
    if (
      stored === undefined || !isAtGate(stored.head) || stored.head.gate !== name || stored.head.due !== at
    ) {
      gate.booked = undefined;
      return [];
    }
    cancelTurn(gate);
    return this.#runs.replacing(stored, { ...stored.head, ...this.#giveTurn(gate, id) });
  }

  /** @param run `isLast`: whether no further run is let in by the same commit. */
  #admit(name: string, gate: Gate, run: { readonly id: string; readonly isLast: boolean }): Admission {
    const turn = this.#giveTurn(gate, run.id);
    // A queue may be left from code that had `runs`. Without a rate, each end must then still let further runs in.
    const leadsQueue = gate.waiting > 0 && (run.isLast || !this.hasRate);
    const takesPlace = this.#room(gate) < Infinity || leadsQueue || !this.#isOpen(gate);
    if (takesPlace) gate.running++;
    return { ...turn, gate: takesPlace ? name : undefined, queued: undefined };
  }

  #giveTurn(gate: Gate, id: string): Pick<Head, "state" | "due" | "reason"> {
    const { pace, now } = this.#rateNow();
    const at = bookTurn(gate, id, { pace, now });
    return at > now
      ? { state: "waiting", due: dueAt(at), reason: REASONS.rate }
      : { state: "running", due: now, reason: undefined };
  }

  /** Whether a run waits for longer than the limit requires. */
  #isBehind(gate: Gate): boolean {
    return (gate.waiting > 0 && this.#isOpen(gate)) || canBeginSooner(gate, this.#rateNow());
  }

  /** Whether a further run may be let in. */
  #isOpen(gate: Gate): boolean {
    return this.#room(gate) > 0 && !isBookedOut(gate, this.#clock.wall());
  }

  #rateNow(): RateNow {
    const { rate = Infinity, burst = 1 } = this.#limit ?? {};
    return { pace: { rate, burst }, now: Math.floor(this.#clock.wall()) };
  }

  #room({ running }: Gate): number {
    return (this.#limit?.runs ?? Infinity) - running;
  }

  async #read(name: string): Promise<{ readonly gate: Gate; readonly revision: number }> {
    const entry = await this.#runs.get(this.#runs.keys.of("gate", name));
    if (entry === undefined) {
      return { gate: { running: 0, waiting: 0, last: 0, restedAt: 0, counted: 0 }, revision: 0 };
    }
    return { gate: gateOf(entry.value), revision: entry.revision };
  }

  /** A gate without runs is kept only as long as its rate needs it. */
  #writing(name: string, gate: Gate, revision: number): KvStep {
    const step = { key: this.#runs.keys.of("gate", name), value: encode(gate), revision };
    if (gate.running > 0 || gate.waiting > 0) return step;
    const ttl = Math.min(MAX_TTL, Math.ceil(gate.restedAt - this.#clock.wall()));
    return ttl > 0 ? { ...step, ttl } : { ...step, value: null };
  }
}

function gateOf(value: Uint8Array): Gate {
  const gate = decode<Gate>(value);
  noteForeignTurns(gate);
  return gate;
}

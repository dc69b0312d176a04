/**
 * The commits of the node that owns a run. Each depends on the head, so a former owner can record nothing. The lease only
 * keeps other nodes from repeating work.
 *
 * @module
 */

import { MuonError } from "../../../runtime/model/errors.ts";
import { type Clock, sleep } from "../../../runtime/system/clock.ts";
import { hasAt } from "../../../runtime/util/bytes.ts";
import type { KvStep } from "../../store/kv.ts";
import { isRetryable } from "../../store/retries.ts";
import type { EngineParts } from "../parts.ts";
import { encode, ERROR_ID, type Fact } from "../replay/facts.ts";
import { type Head, leaseOf, type StoredHead } from "../store/head.ts";
import { notifying } from "../store/notices.ts";
import type { Entry, Journal, JournalEnd, Patience, RunStore } from "../store/run_store.ts";

/** A run that this node has claimed. */
export interface Claim extends StoredHead {
  /** When the commit of the claim was sent, on the steady clock. */
  readonly sentAt: number;
}

/** One commit of an owner. */
export interface Change {
  /** The facts to add to the journal. */
  readonly facts: readonly Fact[];
  /** The new head. If it has an owner, the lease is renewed. @default {the head stays} */
  readonly head?: Head | undefined;
  /** An entry of the journal with other facts, in a commit that adds none. */
  readonly replaced?: Entry | undefined;
  /** Further steps of the commit. */
  readonly steps?: readonly KvStep[] | undefined;
}

/** Options of {@link Ownership}. */
export interface OwnershipOptions {
  /** What all parts of the engine share. */
  readonly parts: EngineParts;
  /** Whether the node stops, and so waits for the store only while the lease lasts. */
  readonly isStopping: () => boolean;
  /** Called if the store is still away at the end of the lease. Another node may then take the run. */
  readonly onLapse: (error: unknown) => void;
}

/** Thrown if the run no longer belongs to this node. */
export class LostRun extends Error {}

/** The pause before the store is asked again, in ms. */
const RETRY = 200;

/** The right of this node to add facts to a run. */
export class Ownership {
  readonly #options: OwnershipOptions;
  readonly #runs: RunStore;
  readonly #clock: Clock;
  /** The option `lease`. It sets the time between renewals, also while takeovers make the lease longer. */
  readonly #usualLease: number;
  readonly #patience: Patience;
  #stored: StoredHead;
  #renewedAt: number;
  #size: { readonly facts: number; readonly entries: number; readonly bytes: number };
  #lastRevision: number;
  #lastEntry: Uint8Array;

  constructor(options: OwnershipOptions, claim: Claim, journal: Journal) {
    const { parts } = options;
    this.#options = options;
    this.#runs = parts.runs;
    this.#clock = parts.system.clock;
    this.#usualLease = parts.workflow.settings.lease;
    // After a freeze, the run may still be this node's, so the store gets some time even then.
    this.#patience = {
      service: parts.workflow.service,
      remaining: () => Math.max(this.#leaseLeft(), this.#usualLease / 3),
    };
    this.#stored = claim;
    this.#renewedAt = claim.sentAt;
    this.#size = {
      facts: journal.skipped + countOf(journal.facts),
      entries: journal.entries,
      bytes: journal.bytes,
    };
    this.#lastRevision = journal.revision;
    this.#lastEntry = journal.last;
  }

  /** The head as this node last saw it. */
  get head(): Head {
    return this.#stored.head;
  }

  /** The size of the journal. */
  get size(): Readonly<Record<"facts" | "entries" | "bytes", number>> {
    return this.#size;
  }

  /** Where the journal ends. */
  get journalEnd(): JournalEnd {
    return { ...this.#size, last: this.#lastEntry };
  }

  /** The revision of the journal's last entry. */
  get lastRevision(): number {
    return this.#lastRevision;
  }

  /** Returns the time until the lease should be renewed, in ms. */
  untilRenewal(): number {
    return this.#leaseLeft() - (this.#lease - this.#usualLease / 3);
  }

  /** Whether a step may begin. A process that was frozen may just have read the success of an old commit. */
  isSure(): boolean {
    return this.#leaseLeft() > Math.max(RETRY, this.#usualLease / 10);
  }

  /** Whether the lease has ended. The run still belongs to this node until another node claims it. */
  hasLapsed(): boolean {
    return this.#leaseLeft() <= 0;
  }

  /**
   * Reads the head again, which a signal or a cancel may have changed.
   *
   * @throws {LostRun}
   */
  async refresh(): Promise<void> {
    const stored = await this.untilStoreResponds((patience) => this.#runs.head(this.#stored.id, patience));
    if (this.head.owner === undefined || stored?.head.owner !== this.head.owner) throw new LostRun();
    this.#stored = stored;
  }

  /**
   * Commits a change. Returns `false` if an entry that it depends on has changed meanwhile, so that the owner must decide again.
   *
   * @throws {LostRun}
   */
  commit(change: Change): Promise<boolean> {
    const { gates } = this.#options.parts;
    const { gate, parent } = this.head;
    const { head } = change;
    if (head?.ended === undefined) return this.#commit(change, change.steps ?? []);
    const end = async (): Promise<boolean> =>
      await this.#commit(
        change,
        await this.untilStoreResponds(async (patience) => [
          ...await gates.leaving(this.head),
          ...await notifying(this.#runs, head, patience),
        ]),
      );
    if (gate !== undefined) return gates.inTurn(gate, end);
    if (parent === undefined) return this.#commit(change, []);
    return this.#runs.store.turns.run(this.#runs.keys.ofSibling(parent.workflow).of("run", parent.id), end);
  }

  /** Repeats an operation while the store is away, also after the lease has ended: other nodes may be cut off, too. */
  async untilStoreResponds<T>(operation: (patience: Patience) => Promise<T>): Promise<T> {
    const { isStopping, onLapse } = this.#options;
    for (let isReported = false;;) {
      try {
        return await operation(this.#patience);
      } catch (error) {
        const lapses = this.#leaseLeft() <= RETRY;
        const isOver = this.head.owner === undefined || (lapses && isStopping()) || this.#runs.store.closed;
        if (isOver || !isRetryable(error)) throw error;
        if (lapses && !isReported) onLapse(error);
        isReported ||= lapses;
        await sleep(this.#clock, RETRY);
      }
    }
  }

  async #commit(change: Change, further: readonly KvStep[]): Promise<boolean> {
    const runs = this.#runs;
    const { id } = this.#stored;
    const { facts, entries, bytes } = this.#size;
    const sentAt = this.#clock.now();
    const entry = change.facts.length === 0 ? undefined : runs.appending(id, entries, change.facts);
    const isRestart = change.facts[0]?.kind === "start";
    const mebibytes = Math.floor(((isRestart ? 0 : bytes) + (entry?.value.length ?? 0)) / 2 ** 20) ||
      undefined;
    const sized = mebibytes === this.head.mebibytes
      ? change.head
      : { ...change.head ?? this.head, mebibytes };
    const head = sized?.owner === undefined
      ? sized
      : { ...sized, due: Math.ceil(this.#clock.wall() + leaseOf(sized, this.#usualLease)) };
    const lastKey = runs.keys.log(id, entries - 1);
    const { replaced } = change;
    const rewrite = replaced && { key: runs.keys.log(id, replaced.index), value: encode(replaced.facts) };
    const lastRewrite = rewrite?.key === lastKey ? rewrite : undefined;
    const steps = [
      ...head === undefined ? [runs.unchanged(this.#stored)] : runs.replacing(this.#stored, head),
      // A failover may lose the last entries and keep the head. The next entry must then not leave a gap.
      ...this.#lastRevision === 0 ? [] : [{ ...lastRewrite, key: lastKey, revision: this.#lastRevision }],
      ...rewrite === lastRewrite ? [] : [rewrite!],
      ...entry === undefined ? [] : [entry],
      ...further,
    ];
    // Only these very steps are repeated, so it does not matter which of the attempts takes effect.
    let revision = await this.untilStoreResponds((patience) => runs.commit(steps, patience));
    if (revision === undefined) {
      await this.refresh();
      revision = await this.#revisionOfOwn(entry);
      if (revision === undefined) return false;
    } else if (head !== undefined) {
      this.#stored = { id, head, revision };
      this.#renewedAt = sentAt;
    }
    if (lastRewrite !== undefined) {
      this.#lastRevision = revision;
      this.#lastEntry = lastRewrite.value;
    }
    if (entry !== undefined) {
      this.#size = {
        facts: facts + countOf(change.facts),
        entries: entries + 1,
        bytes: bytes + entry.value.length,
      };
      this.#lastRevision = revision;
      this.#lastEntry = entry.value;
    }
    return true;
  }

  /** After a refusal: returns the revision of the entry if an attempt whose response was lost has written it. */
  async #revisionOfOwn(entry: { readonly value: Uint8Array } | undefined): Promise<number | undefined> {
    const { entries } = this.#size;
    const [last, next] = await Promise.all(
      [entries - 1, entries].map((index) =>
        this.untilStoreResponds((patience) =>
          this.#runs.get(this.#runs.keys.log(this.#stored.id, index), patience)
        )
      ),
    );
    if ((last?.revision ?? 0) === this.#lastRevision) {
      if (next === undefined) return undefined;
      const { length } = next.value;
      if (entry?.value.length === length && hasAt(next.value, 0, entry.value, length)) return next.revision;
    }
    throw new MuonError("data_loss", "The journal in the store is not what this node has written", {
      id: ERROR_ID,
    });
  }

  get #lease(): number {
    return leaseOf(this.head, this.#usualLease);
  }

  /** Other nodes go by the wall clock, which can be set back. The steady clock may stand still while a machine sleeps. */
  #leaseLeft(): number {
    return Math.min(
      this.#renewedAt + this.#lease - this.#clock.now(),
      (this.head.due ?? 0) - this.#clock.wall(),
    );
  }
}

/** Attempts that are repeated do not count, or else an outage would use up a journal. Its bytes still limit them. */
function countOf(facts: readonly Fact[]): number {
  return facts.reduce((count, { kind }) => kind === "retry" ? count : count + 1, 0);
}

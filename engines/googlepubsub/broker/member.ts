/**
 * A subscription on Pub/Sub. A retry waits on the server, as the deadline of its message. One with a key waits here, as
 * the server would deliver all later messages of the key again; so does one for longer than a deadline can be.
 *
 * @module
 */

import { Changes } from "../../../runtime/broker/changes.ts";
import type { Member, Reserved } from "../../../runtime/broker/member.ts";
import type { EnvelopeRule } from "../../../runtime/broker/native.ts";
import type { Clock } from "../../../runtime/system/clock.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import type { Platform } from "../../../runtime/system/platform.ts";
import { Held, type Item } from "./held.ts";
import { messageOf, type PubSubLetters } from "./letters.ts";
import { CODES, type PubSubLink, type Pulled, timeOf, TIMEOUT, unless } from "./link.ts";
import { LongPull } from "./long_pull.ts";

/** Pub/Sub's longest deadline, in seconds. */
const LONGEST = 600;
/** How often the subscription of the dead letters is checked, in ms. Such calls have a small quota. */
const INSPECTION = 300_000;
/** How many attempts are remembered for a server that does not count them. */
const REMEMBERED = 10_000;

/** Options of {@link PubSubMember}. */
export interface MemberOptions {
  /** The topic, as the program names it. */
  readonly topic: string;
  /** The queue. */
  readonly queue: string | undefined;
  /** Id of the subscription. */
  readonly id: string;
  /** Id of the subscription with the dead letters that are sent again. It may not exist. */
  readonly redrive: string;
  /** How long a message stays reserved, in ms. */
  readonly lease: number;
  /** Creates the subscription again. */
  readonly restore: () => Promise<unknown>;
  /** Which bodies are read as Go Micro's envelope. */
  readonly envelope?: EnvelopeRule | undefined;
  /** The dead letters. */
  readonly letters: PubSubLetters;
  /** Clock, and the end of the turn. */
  readonly system: { readonly clock: Clock; readonly platform: Pick<Platform, "endOfTurn"> };
  /** Log. */
  readonly log: Logger;
}

/** A {@link Member} that pulls. */
export class PubSubMember implements Member {
  readonly lease: number;
  readonly #link: PubSubLink;
  readonly #options: MemberOptions;
  readonly #held = new Held();
  readonly #changes: Changes;
  /** The next attempt of messages that wait on the server, by their id. */
  readonly #attempts = new Map<string, number>();
  /** The acknowledgements of this turn, by subscription. */
  readonly #acks = new Map<string, { readonly ids: string[]; readonly sent: Promise<void> }>();
  /** Cancels the pull that is under way. */
  readonly #cancel = new AbortController();
  readonly #longPull: LongPull;
  #pulling: Promise<void> | undefined;
  #failure: unknown;
  #nextLook = 0;
  #nextInspection = 0;
  /** When it retired, in ms since the epoch, and whether all that was published before has been pulled. */
  #retired: { readonly time: number; empty: boolean } | undefined;
  #watched: AbortSignal | undefined;
  #warned = false;
  #dropped = 0;

  constructor(link: PubSubLink, options: MemberOptions) {
    this.lease = options.lease;
    this.#link = link;
    this.#options = options;
    this.#changes = new Changes(options.system.clock, TIMEOUT);
    this.#longPull = new LongPull(options.system.clock);
  }

  get warnings(): readonly string[] {
    return this.#options.letters.warnings;
  }

  async take(count: number, signal: AbortSignal): Promise<readonly Reserved[]> {
    const { clock } = this.#options.system;
    if (this.#watched !== signal) {
      (this.#watched = signal).addEventListener("abort", () => {
        this.#cancel.abort();
        void this.#longPull.cancel();
      });
    }
    for (let pulled = false; !signal.aborted;) {
      const seen = this.#changes.count;
      const { items, next, hadNew } = this.#held.take(count, clock.now());
      if (items.length > 0) {
        // Pull although retries are due, because some retry may always be due.
        if (!hadNew && this.#retired === undefined && !this.#held.isFull) {
          this.#pulling ??= this.#pull(Math.min(count, 1_000));
        }
        return items.map((item) => this.#reservation(item));
      }
      const failure = this.#failure;
      this.#failure = undefined;
      if (failure !== undefined) throw failure;
      if (this.#pulling === undefined) {
        if (this.#retired === undefined ? pulled : this.#retired.empty) break;
        if (!this.#held.isFull) this.#pulling = this.#pull(Math.min(count, 1_000));
        pulled = true;
      }
      await this.#changes.after(seen, { within: next - clock.now(), signal });
    }
    return [];
  }

  async renew(): Promise<void> {
    const all = this.#held.all();
    await Promise.all(Array.from(Map.groupBy(all, ({ source }) => source), ([source, items]) => {
      const ids = items.map(({ pulled }) => pulled.ackId);
      return this.#link.settle(source, ids, Math.min(LONGEST, Math.ceil(this.lease / 1_000)));
    }));
  }

  async retire(): Promise<void> {
    this.#retired ??= { time: this.#options.system.clock.wall(), empty: false };
    await this.#pulling;
    await this.#longPull.cancel();
  }

  async leave(): Promise<number> {
    const { id, redrive, queue, system: { clock } } = this.#options;
    const link = this.#link;
    this.#cancel.abort();
    await Promise.all([this.#pulling, this.#longPull.cancel()]);
    if (queue !== undefined) {
      await Promise.all(this.#held.all().map((item) => this.#giveBack(item, item.due - clock.now())));
      return 0;
    }
    try {
      await this.retire();
      if (!this.#retired!.empty) this.#accept(id, await link.pullPresent(id, 1_000));
      await Promise.all(
        this.#held.all().map((item) => this.#bury(item, "its subscription was closed", item.attempt - 1)),
      );
    } finally {
      for (const source of [id, redrive]) {
        await link.call("deleteSubscription", { subscription: link.subscription(source) })
          .catch(unless(CODES.missing, ...source === id ? [] : [CODES.denied]));
      }
    }
    return this.#dropped;
  }

  async #pull(count: number): Promise<void> {
    const { id, redrive, system: { clock } } = this.#options;
    const link = this.#link;
    const { signal } = this.#cancel;
    const retired = this.#retired;
    if (clock.now() >= this.#nextInspection) {
      this.#nextInspection = clock.now() + INSPECTION;
      // The pull reports a server that is away.
      this.#options.letters.inspect().catch(() => {});
    }
    try {
      const wait = Math.max(1_000, Math.min(this.lease, TIMEOUT) / 2);
      // Unlike a pull that waits, this one also tells a silent server from an empty subscription.
      if (clock.now() >= this.#nextLook) {
        const again = await link.pull(redrive, count, { wait: 0, signal }).catch(
          unless(CODES.missing, CODES.denied),
        );
        if (again?.length) return void this.#accept(redrive, again);
        this.#nextLook = clock.now() + wait / 2;
      }
      signal.throwIfAborted();
      if (retired === undefined) {
        await this.#longPull.wait(wait, (options) => this.#receive(link.pull(id, count, options)));
      } else if (await this.#receive(link.pullPresent(id, count)) === 0) retired.empty = true;
    } catch (error) {
      // The open pull may wait on a connection that is dead.
      await this.#longPull.cancel();
      if (!signal.aborted) this.#failure = error;
    } finally {
      this.#pulling = undefined;
      this.#changes.wake();
    }
  }

  /** Holds the messages of a pull, and returns their number, or `undefined` if the subscription was missing. */
  async #receive(pull: Promise<readonly Pulled[]>): Promise<number | undefined> {
    const { id, topic, queue, restore, log } = this.#options;
    const pulled = await pull.catch(unless(CODES.missing));
    if (pulled !== undefined) return this.#accept(id, pulled);
    await restore();
    log.error("the subscription was deleted with its events, and is created again", { topic, queue });
    return undefined;
  }

  /** Holds messages, except those that were published after it retired. Returns their number. */
  #accept(source: string, all: readonly Pulled[]): number {
    const wanted = all.filter((pulled) => timeOf(pulled) <= (this.#retired?.time ?? Infinity));
    this.#held.add(source, wanted, ({ deliveryAttempt, message: { messageId } }, behind) => {
      const known = this.#attempts.get(messageId) ?? 1;
      this.#attempts.delete(messageId);
      return Math.max(known, behind ? 1 : deliveryAttempt);
    });
    return wanted.length;
  }

  #reservation(item: Item): Reserved {
    const { topic, queue, system: { clock } } = this.#options;
    const { attempt, pulled } = item;
    const keep = (delay: number): void => {
      Object.assign(item, { taken: false, due: clock.now() + delay });
      this.#changes.wake();
    };
    return {
      topic,
      message: messageOf(topic, pulled, this.#options.envelope),
      attempt,
      done: () => this.#acknowledge(item),
      giveUp: (reason, attempts = attempt) => this.#bury(item, reason, attempts),
      retry: (delay) => {
        item.attempt = attempt + 1;
        const here = queue === undefined || pulled.message.orderingKey !== "" || delay > LONGEST * 1_000;
        return here ? keep(delay) : this.#giveBack(item, delay);
      },
      release: ({ begun }) => {
        // Giving it back would count as an attempt, so it stays until it is taken again or the member leaves.
        if (!begun || queue !== undefined) return keep(0);
        this.#held.delete(item);
        this.#dropped++;
      },
    };
  }

  async #giveBack(item: Item, delay: number): Promise<void> {
    const { topic, queue, log } = this.#options;
    const { ackId, deliveryAttempt, message: { messageId } } = item.pulled;
    if (deliveryAttempt === 0 && !this.#warned) {
      this.#warned = true;
      log.warn(
        "Pub/Sub does not count attempts, so each process counts its own: give the subscription a dead letter policy, " +
          "and Pub/Sub's service account the rights for it",
        { topic, queue },
      );
    }
    this.#attempts.set(messageId, item.attempt);
    if (this.#attempts.size > REMEMBERED) this.#attempts.delete(this.#attempts.keys().next().value!);
    this.#held.delete(item);
    const seconds = Math.min(LONGEST, Math.max(0, Math.ceil(delay / 1_000)));
    await this.#link.settle(item.source, [ackId], seconds).catch(unless(CODES.missing));
  }

  async #bury(item: Item, reason: string, attempts: number): Promise<void> {
    const { id, topic, queue, letters } = this.#options;
    const message = messageOf(topic, item.pulled, this.#options.envelope);
    await letters.add(id, { topic, queue, message, attempts, reason });
    await this.#acknowledge(item);
  }

  async #acknowledge(item: Item): Promise<void> {
    const { source } = item;
    let batch = this.#acks.get(source);
    if (batch === undefined) {
      const ids: string[] = [];
      const sent = new Promise<void>((resolve) => this.#options.system.platform.endOfTurn(resolve)).then(
        () => {
          this.#acks.delete(source);
          return this.#link.settle(source, ids).catch(unless(CODES.missing));
        },
      );
      this.#acks.set(source, batch = { ids, sent });
    }
    batch.ids.push(item.pulled.ackId);
    await batch.sent;
    this.#held.delete(item);
    // A member that was full can pull again.
    if (this.#pulling === undefined) this.#changes.wake();
    if (item.pulled.message.orderingKey === "") return;
    // The server now has the next message of the key.
    if (this.#retired !== undefined) this.#retired.empty = false;
    this.#changes.wake();
  }
}

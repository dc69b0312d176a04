/**
 * Sends a message to all who subscribed to its topic: to one member of each queue, and to every subscription without a
 * queue.
 *
 * @module
 */

import { below, type Random } from "../../system/random.ts";
import { MuonError } from "../../model/errors.ts";
import { type Message, RefusedMessage } from "../broker.ts";
import type { History, Inbox } from "../inbox.ts";
import type { Outcome, Posted, PostWindow, Sender } from "./sender.ts";
import type { Subscriber } from "./wire.ts";

/** The members of a queue, or one subscription without a queue. One of them receives each message. */
export type Group = readonly Subscriber[];

/** A message for a group, and how it is sent. */
export interface GroupMessage {
  /** The message. */
  readonly message: Message;
  /** Which subscribers already failed to handle it. */
  readonly history: History;
  /** Its encoding, and what cancels the requests. */
  readonly posted: Posted;
  /** For the first request. Each further request starts later and has its own window. */
  readonly window: PostWindow;
  /** Called for each subscriber that a request is sent to. */
  readonly asking?: (subscriber: Subscriber) => void;
}

/** Groups subscriptions. One member of each group receives a message. */
export function groupsOf(subscribers: readonly Subscriber[]): Group[] {
  const groups = Map.groupBy(subscribers, ({ id, queue }) => queue === undefined ? `b ${id}` : `q ${queue}`);
  return [...groups.values()];
}

/** Sends messages to groups of subscriptions. */
export class FanOut {
  readonly #sender: Sender;
  readonly #inboxes: ReadonlyMap<string, Inbox>;
  readonly #random: Random;

  /** @param options `inboxes`: the subscriptions of this process, which get messages without a request. */
  constructor(
    { sender, inboxes, random }: {
      readonly sender: Sender;
      readonly inboxes: ReadonlyMap<string, Inbox>;
      readonly random: Random;
    },
  ) {
    this.#sender = sender;
    this.#inboxes = inboxes;
    this.#random = random;
  }

  /**
   * Sends a message to each group. A group that does not respond delays the publisher only once, and briefly. Its
   * outcome is then `undefined`, and its request continues in the background.
   */
  async toAll(groups: readonly Group[], what: GroupMessage): Promise<readonly (Outcome | undefined)[]> {
    const { window } = what;
    const outcomes: (Outcome | undefined)[] = groups.map((): undefined => undefined);
    const asked: (Subscriber | undefined)[] = [];
    const enough = Promise.withResolvers<void>();
    let late = false;
    window.slow = () => {
      const patience = this.#sender.patienceFor(asked.filter((subscriber) => subscriber !== undefined));
      if (patience === 0) {
        late = true;
        enough.resolve();
      }
      return patience;
    };
    const waited: Promise<void>[] = [];
    const all = groups.map((group, i) => {
      const silent = group.every(({ id }) => this.#sender.isSilent(id));
      if (silent && !this.#sender.mayProbe(group[0]!.id)) return undefined;
      const asking = (subscriber: Subscriber) => asked[i] = subscriber;
      const delivery = this.toOne(group, { ...what, asking }).then((outcome) => {
        outcomes[i] = outcome;
        asked[i] = undefined;
      });
      if (silent) delivery.catch(() => {});
      else waited.push(delivery);
      return delivery;
    });
    const over = Promise.all(waited);
    const end = () => window[Symbol.dispose]();
    try {
      await Promise.race([over, enough.promise]);
      return [...outcomes];
    } finally {
      const left = asked.filter((subscriber) => subscriber !== undefined);
      if (left.length === 0) end();
      else {
        if (late) { for (const subscriber of left) this.#sender.silent(subscriber); }
        void Promise.allSettled(all).then(end);
      }
    }
  }

  /**
   * Sends a message to one member of a group, in random order. Members that were unreachable or silent last time come
   * last.
   */
  async toOne(group: Group, what: GroupMessage): Promise<Outcome> {
    let outcome: Outcome = { type: "gone", reason: "it has no member" };
    let posts = 0;
    for (const subscriber of this.#order(group)) {
      const own = this.#inboxes.get(subscriber.id);
      if (own === undefined) what.asking?.(subscriber);
      const next: Outcome = own === undefined
        ? await (posts++ === 0
          ? this.#sender.post(subscriber, what.window)
          : this.#postLater(subscriber, what.posted))
        : own.offer(what.message, what.history)
        ? { type: "accepted" }
        : own.open
        ? { type: "full", reason: own.full().detail }
        : { type: "gone", reason: "it was closed" };
      if (next.type === "accepted") return next;
      if (next.type !== "gone" || outcome.type === "gone") outcome = next;
    }
    return outcome;
  }

  async #postLater(subscriber: Subscriber, posted: Posted): Promise<Outcome> {
    using window = this.#sender.window(posted);
    return await this.#sender.post(subscriber, window);
  }

  #order(group: Group): Group {
    if (group.length < 2) return group;
    const from = below(this.#random, group.length);
    const turned = [...group.slice(from), ...group.slice(0, from)];
    const reachable = turned.filter(({ id }) => !this.#sender.isAway(id));
    return reachable.length === group.length
      ? turned
      : [...reachable, ...turned.filter(({ id }) => this.#sender.isAway(id))];
  }
}

/** Counts the groups that have the message. `refusal` says why others refused it. */
export function sumUp(
  topic: string,
  outcomes: readonly (Outcome | undefined)[],
): { readonly accepted: number; readonly refusal: MuonError | undefined } {
  const accepted = outcomes.filter((outcome) => outcome?.type === "accepted").length;
  const refused = outcomes.filter((outcome) => outcome?.type === "full" || outcome?.type === "failed");
  if (refused.length === 0) return { accepted, refusal: undefined };
  const full = refused.every(({ type }) => type === "full");
  const reasons = new Set(refused.map(({ reason }) => reason));
  const detail =
    `${refused.length} of ${outcomes.length} subscribers (each queue counts as one) to "${topic}" did not take the ` +
    `message, ${accepted} have it: ${[...reasons].slice(0, 3).join("; ")}`;
  const refusal = refused.every((outcome) => outcome.type === "failed" && outcome.tooLarge)
    ? new RefusedMessage(detail)
    : new MuonError(full ? "resource_exhausted" : "unavailable", detail, {
      id: "muon.broker",
      notProcessed: accepted === 0 && full,
    });
  return { accepted, refusal };
}

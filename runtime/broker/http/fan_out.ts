/**
 * Sends a message to the subscribers of its topic: to one consumer of each queue, and to every subscription without a
 * queue.
 *
 * @module
 */

import { below, type Random } from "../../base/system/random.ts";
import { MuonError } from "../../base/model/errors.ts";
import { type Message, RefusedMessage } from "../broker.ts";
import type { History, Inbox } from "../inbox.ts";
import type { Outcome, Posted, PostWindow, Sender } from "./sender.ts";
import type { Subscriber } from "./wire.ts";

/**
 * The consumers of one queue, or a single subscription without a queue. Each message goes to one subscriber of the
 * group.
 */
export type SubscriberGroup = readonly Subscriber[];

/** A message to send to a group of subscribers, with the settings for sending it. */
export interface GroupMessage {
  /** The message. */
  readonly message: Message;
  /** Which subscribers have already failed to handle the message. */
  readonly history: History;
  /** The encoder of the message, and the signals that cancel its requests. */
  readonly posted: Posted;
  /** The timeout window of the first request. Each further request starts later, and gets its own window. */
  readonly window: PostWindow;
  /** Called for each subscriber that a request is sent to. */
  readonly onRequest?: (subscriber: Subscriber) => void;
}

/** Groups subscriptions by queue. A subscription without a queue forms a group of its own. */
export function groupsOf(subscribers: readonly Subscriber[]): SubscriberGroup[] {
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
   * Sends a message to each group. A group that does not respond delays the publisher only once, and briefly. The
   * outcome for that group is then `undefined`, and the request continues in the background.
   */
  async toAll(
    groups: readonly SubscriberGroup[],
    groupMessage: GroupMessage,
  ): Promise<readonly (Outcome | undefined)[]> {
    const { window } = groupMessage;
    const outcomes: (Outcome | undefined)[] = groups.map((): undefined => undefined);
    const pendingSubscribers: (Subscriber | undefined)[] = [];
    const stopWaiting = Promise.withResolvers<void>();
    let hasTimedOut = false;
    window.slow = () => {
      const remainingWait = this.#sender.patienceFor(
        pendingSubscribers.filter((subscriber) => subscriber !== undefined),
      );
      if (remainingWait === 0) {
        hasTimedOut = true;
        stopWaiting.resolve();
      }
      return remainingWait;
    };
    const awaitedDeliveries: Promise<void>[] = [];
    const deliveries = groups.map((group, i) => {
      const isGroupSilent = group.every(({ id }) => this.#sender.isSilent(id));
      if (isGroupSilent && !this.#sender.mayProbe(group[0]!.id)) return undefined;
      const onAskingSubscriber = (subscriber: Subscriber) => pendingSubscribers[i] = subscriber;
      const delivery = this.toOne(group, { ...groupMessage, onRequest: onAskingSubscriber }).then(
        (outcome) => {
          outcomes[i] = outcome;
          pendingSubscribers[i] = undefined;
        },
      );
      if (isGroupSilent) delivery.catch(() => {});
      else awaitedDeliveries.push(delivery);
      return delivery;
    });
    const allFinished = Promise.all(awaitedDeliveries);
    const closeWindow = () => window[Symbol.dispose]();
    try {
      await Promise.race([allFinished, stopWaiting.promise]);
      return [...outcomes];
    } finally {
      const stillPending = pendingSubscribers.filter((subscriber) => subscriber !== undefined);
      if (stillPending.length === 0) closeWindow();
      else {
        if (hasTimedOut) { for (const subscriber of stillPending) this.#sender.silent(subscriber); }
        void Promise.allSettled(deliveries).then(closeWindow);
      }
    }
  }

  /**
   * Sends a message to one subscriber of a group, trying the subscribers in random order. Subscribers that were
   * unreachable or did not respond last time are tried last.
   */
  async toOne(group: SubscriberGroup, groupMessage: GroupMessage): Promise<Outcome> {
    let outcome: Outcome = { type: "gone", reason: "it has no member" };
    let postCount = 0;
    for (const subscriber of this.#orderForDelivery(group)) {
      const localInbox = this.#inboxes.get(subscriber.id);
      if (localInbox === undefined) groupMessage.onRequest?.(subscriber);
      const nextOutcome: Outcome = localInbox === undefined
        ? await (postCount++ === 0
          ? this.#sender.post(subscriber, groupMessage.window)
          : this.#postInNewWindow(subscriber, groupMessage.posted))
        : localInbox.offer(groupMessage.message, groupMessage.history)
        ? { type: "accepted" }
        : localInbox.open
        ? { type: "full", reason: localInbox.full().detail }
        : { type: "gone", reason: "it was closed" };
      if (nextOutcome.type === "accepted") return nextOutcome;
      if (nextOutcome.type !== "gone" || outcome.type === "gone") outcome = nextOutcome;
    }
    return outcome;
  }

  async #postInNewWindow(subscriber: Subscriber, posted: Posted): Promise<Outcome> {
    using window = this.#sender.window(posted);
    return await this.#sender.post(subscriber, window);
  }

  #orderForDelivery(group: SubscriberGroup): SubscriberGroup {
    if (group.length < 2) return group;
    const startIndex = below(this.#random, group.length);
    const rotatedSubscribers = [...group.slice(startIndex), ...group.slice(0, startIndex)];
    const reachableSubscribers = rotatedSubscribers.filter(({ id }) => !this.#sender.isAway(id));
    return reachableSubscribers.length === group.length
      ? rotatedSubscribers
      : [...reachableSubscribers, ...rotatedSubscribers.filter(({ id }) => this.#sender.isAway(id))];
  }
}

/** Counts the groups that have accepted the message. `refusal` is an error that says why the other groups refused it. */
export function summarizeOutcomes(
  topic: string,
  outcomes: readonly (Outcome | undefined)[],
): { readonly accepted: number; readonly refusal: MuonError | undefined } {
  const acceptedCount = outcomes.filter((outcome) => outcome?.type === "accepted").length;
  const refusedOutcomes = outcomes.filter((outcome) =>
    outcome?.type === "full" || outcome?.type === "failed"
  );
  if (refusedOutcomes.length === 0) return { accepted: acceptedCount, refusal: undefined };
  const areAllFull = refusedOutcomes.every(({ type }) => type === "full");
  const reasons = new Set(refusedOutcomes.map(({ reason }) => reason));
  const detail =
    `${refusedOutcomes.length} of ${outcomes.length} subscribers (each queue counts as one) to "${topic}" did not take the ` +
    `message, ${acceptedCount} have it: ${[...reasons].slice(0, 3).join("; ")}`;
  const refusal = refusedOutcomes.every((outcome) => outcome.type === "failed" && outcome.tooLarge)
    ? new RefusedMessage(detail)
    : new MuonError(areAllFull ? "resource_exhausted" : "unavailable", detail, {
      id: "muon.broker",
      notProcessed: acceptedCount === 0 && areAllFull,
    });
  return { accepted: acceptedCount, refusal };
}

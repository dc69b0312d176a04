/**
 * Protects muon's queues from the server's policies while this process has subscriptions.
 *
 * @module
 */

import { isOutage } from "../../../runtime/broker/refusals.ts";
import { messageOf } from "../../../runtime/model/errors.ts";
import { sleep, waitAtMost } from "../../../runtime/system/clock.ts";
import type { Directory, QueueEntry } from "./directory.ts";
import type { RabbitLetters } from "./letters.ts";
import type { Management } from "./management.ts";
import { policyWarning, type WatchedQueue } from "./policies.ts";
import type { RetryQueues } from "./retries.ts";
import type { Site } from "./topology.ts";

/** Interval at which queues without a consumer are used, in ms. Other jobs begin with it, and slow down. */
const KEEP = 3_000;
/** Longest interval at which policies are read, in ms. */
const POLICIES = 60_000;
/** Pause after the server has refused a job, in ms. It logs each refusal. */
const REFUSED = 60_000;
/** Longest interval at which the list of queues is read, in ms. */
const DIRECTORY = 300_000;
/** How long closing waits for a message that is being copied, and would otherwise be there twice, in ms. */
const GOODBYE = 1_000;

/** The queues of a subscription. */
export interface Kept {
  /** The server's name of its queue. */
  readonly name: string;
  /** Its entry in the list of queues. A subscription without a queue has none. */
  readonly entry: QueueEntry | undefined;
  /** Its retry queues. */
  readonly retries: RetryQueues;
}

/** The queues that all subscriptions use. */
export interface CommonQueues {
  /** The dead letters. */
  readonly letters: RabbitLetters;
  /** The list of queues. */
  readonly directory: Directory;
}

/** Runs the periodic jobs of a broker. Each has its own loop, so that a slow job does not let a queue expire. */
export class Upkeep implements AsyncDisposable {
  readonly #site: Site;
  readonly #common: CommonQueues;
  readonly #kept = new Set<Kept>();
  readonly #running = new Set<Promise<unknown>>();
  #stop = new AbortController();
  /** The warnings about policies, by the server's name of the queue. */
  #policies: ReadonlyMap<string, string | undefined> = new Map();
  #unchecked: string | undefined;

  constructor(site: Site, common: CommonQueues) {
    this.#site = site;
    this.#common = common;
  }

  /** Begins to keep the queues of a subscription. */
  add(kept: Kept): void {
    if (this.#kept.add(kept).size > 1) return;
    const { management } = this.#site;
    const { letters, directory } = this.#common;
    this.#stop = new AbortController();
    void this.#repeat(KEEP, () => this.#keepRetries());
    void this.#repeat(KEEP, () => letters.keep());
    void this.#repeat(KEEP, async () => this.#entries().length > 0 && await directory.keep());
    void this.#repeat(DIRECTORY, () => this.#readDirectory());
    if (management !== undefined) void this.#repeat(POLICIES, () => this.#readPolicies(management));
  }

  /** Stops keeping the queues of a subscription. */
  delete(kept: Kept): void {
    this.#kept.delete(kept);
    if (this.#kept.size === 0) this.#stop.abort();
  }

  /** Returns what an operator has to change for a subscription. */
  warningsOf(kept: Kept): readonly string[] {
    return [
      ...this.#queuesOf(kept).map(({ name }) => this.#policies.get(name)),
      this.#unchecked,
      ...this.#common.letters.warnings.current,
      ...kept.retries.warnings.current,
    ].filter((warning) => warning !== undefined);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#stop.abort();
    await waitAtMost(this.#site.clock, GOODBYE, Promise.allSettled(this.#running));
  }

  /** A failure needs no report here: subscriptions report a lost server, and a refusal when it concerns an event. */
  async #repeat(longestPause: number, job: () => Promise<unknown>): Promise<void> {
    const { signal } = this.#stop;
    for (let pause = KEEP;;) {
      await sleep(this.#site.clock, pause, { signal, background: true }).catch(() => {});
      if (signal.aborted) return;
      pause = Math.min(longestPause, 2 * pause);
      const running = job().catch((error) => {
        if (!isOutage(this.#site.rabbit.error("keep a queue", error))) pause = Math.max(pause, REFUSED);
      });
      this.#running.add(running);
      await running;
      this.#running.delete(running);
    }
  }

  async #keepRetries(): Promise<void> {
    for (const { retries } of this.#kept) await retries.keep();
  }

  #entries(): readonly QueueEntry[] {
    return [...this.#kept].flatMap(({ entry }): QueueEntry | [] => entry ?? []);
  }

  /** Takes over the retry queues of other members, which may have ended. */
  async #readDirectory(): Promise<void> {
    const entries = this.#entries();
    if (entries.length === 0) return;
    for (const { name, source } of await this.#common.directory.refresh(entries)) {
      this.#kept.values().find((kept) => kept.name === source)?.retries.adopt(name);
    }
  }

  async #readPolicies(management: Management): Promise<void> {
    const { exchange } = this.#site.names;
    const policies = new Map<string, string | undefined>();
    try {
      // At a wrong address, all queues would seem to be missing, and so to have no policy.
      if (await management.exchangeType(exchange) === undefined) {
        throw new Error(`it has no exchange "${exchange}"`);
      }
      for (const queue of [...this.#kept].flatMap((kept) => this.#queuesOf(kept))) {
        if (policies.has(queue.name)) continue;
        policies.set(queue.name, policyWarning(queue, await management.queue(queue.name) ?? {}));
      }
      this.#policies = policies;
      this.#unchecked = undefined;
    } catch (error) {
      this.#unchecked ??= `the policies cannot be read at the address in ?management=: ${messageOf(error)}`;
    }
  }

  #queuesOf({ name, entry, retries }: Kept): readonly WatchedQueue[] {
    const letters: WatchedQueue = { name: this.#common.letters.queue, holds: "dead letters" };
    if (entry === undefined) return [letters];
    const waiting = Array.from(retries.names, (name): WatchedQueue => ({ name, holds: "retries" }));
    return [letters, { name, holds: "events" }, ...waiting];
  }
}

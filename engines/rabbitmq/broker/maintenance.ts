/**
 * Protects muon's queues from the server's policies while this process has subscriptions.
 *
 * @module
 */

import { isOutage } from "../../../runtime/broker/native.ts";
import { messageOf } from "../../../runtime/base/model/errors.ts";
import { sleep, waitAtMost } from "../../../runtime/base/system/clock.ts";
import type { QueueDirectory, QueueEntry } from "./directory.ts";
import type { RabbitDeadLetters } from "./dead_letters.ts";
import type { RabbitManagementApi } from "./management.ts";
import { policyWarning, type WatchedQueue } from "./policies.ts";
import type { RetryQueues } from "./retries.ts";
import type { RabbitBrokerContext } from "./topology.ts";

/**
 * How often queues without a consumer are accessed so that they do not expire, in ms. The other maintenance jobs start
 * with this interval, and then slow down.
 */
const KEEP_ALIVE_INTERVAL = 3_000;
/** The longest interval between two reads of the server's policies, in ms. */
const MAX_POLICY_CHECK_INTERVAL = 60_000;
/**
 * The delay before a maintenance job runs again after the server has refused it, in ms. It is long because the server
 * logs each refusal.
 */
const REFUSAL_RETRY_DELAY = 60_000;
/** The longest interval between two reads of the list of queues, in ms. */
const MAX_DIRECTORY_READ_INTERVAL = 300_000;
/**
 * How long closing waits for a message that is being copied, in ms. An interrupted copy would leave the message on the
 * server twice.
 */
const CLOSE_TIMEOUT = 1_000;

/** The queues of one subscription that need maintenance. */
export interface MaintainedQueues {
  /** The server's name of the subscription's queue. */
  readonly name: string;
  /** The queue's entry in the list of queues, or `undefined` for a subscription without a named queue. */
  readonly entry: QueueEntry | undefined;
  /** The subscription's retry queues. */
  readonly retries: RetryQueues;
}

/** The queues that all subscriptions use. */
export interface CommonQueues {
  /** The dead-letter store. */
  readonly deadLetters: RabbitDeadLetters;
  /** The list of queues. */
  readonly directory: QueueDirectory;
}

/**
 * Runs the periodic maintenance jobs of a broker. Each job has its own loop, so that a slow job cannot cause a queue to
 * expire.
 */
export class QueueMaintenance implements AsyncDisposable {
  readonly #context: RabbitBrokerContext;
  readonly #commonQueues: CommonQueues;
  readonly #subscriptions = new Set<MaintainedQueues>();
  readonly #runningJobs = new Set<Promise<unknown>>();
  #stopController = new AbortController();
  /** The warnings about policies, by the server's name of the queue. */
  #policyWarnings: ReadonlyMap<string, string | undefined> = new Map();
  #policyReadWarning: string | undefined;

  constructor(context: RabbitBrokerContext, common: CommonQueues) {
    this.#context = context;
    this.#commonQueues = common;
  }

  /** Starts maintaining the queues of a subscription. */
  add(subscription: MaintainedQueues): void {
    if (this.#subscriptions.add(subscription).size > 1) return;
    const { management } = this.#context;
    const { deadLetters, directory } = this.#commonQueues;
    this.#stopController = new AbortController();
    void this.#repeatJob(KEEP_ALIVE_INTERVAL, () => this.#keepRetryQueuesAlive());
    void this.#repeatJob(KEEP_ALIVE_INTERVAL, () => deadLetters.keepAlive());
    void this.#repeatJob(
      KEEP_ALIVE_INTERVAL,
      async () => this.#entries().length > 0 && await directory.keepAlive(),
    );
    void this.#repeatJob(MAX_DIRECTORY_READ_INTERVAL, () => this.#adoptRetryQueues());
    if (management !== undefined) {
      void this.#repeatJob(MAX_POLICY_CHECK_INTERVAL, () => this.#readPolicies(management));
    }
  }

  /** Stops maintaining the queues of a subscription. */
  delete(subscription: MaintainedQueues): void {
    this.#subscriptions.delete(subscription);
    if (this.#subscriptions.size === 0) this.#stopController.abort();
  }

  /** Returns warnings about what an operator has to change for a subscription. */
  warningsOf(subscription: MaintainedQueues): readonly string[] {
    return [
      ...this.#queuesOf(subscription).map(({ name }) => this.#policyWarnings.get(name)),
      this.#policyReadWarning,
      ...this.#commonQueues.deadLetters.warnings.current,
      ...subscription.retries.warnings.current,
    ].filter((warning) => warning !== undefined);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#stopController.abort();
    await waitAtMost(this.#context.clock, CLOSE_TIMEOUT, Promise.allSettled(this.#runningJobs));
  }

  /**
   * Runs a job repeatedly, with an interval that doubles up to `maxInterval`. Failures are not reported here, because
   * subscriptions report a lost server, and report a refusal when it affects an event.
   */
  async #repeatJob(maxInterval: number, job: () => Promise<unknown>): Promise<void> {
    const { signal } = this.#stopController;
    for (let interval = KEEP_ALIVE_INTERVAL;;) {
      await sleep(this.#context.clock, interval, { signal, background: true }).catch(() => {});
      if (signal.aborted) return;
      interval = Math.min(maxInterval, 2 * interval);
      const runningJob = job().catch((error) => {
        if (!isOutage(this.#context.rabbit.error("keep a queue", error))) {
          interval = Math.max(interval, REFUSAL_RETRY_DELAY);
        }
      });
      this.#runningJobs.add(runningJob);
      await runningJob;
      this.#runningJobs.delete(runningJob);
    }
  }

  async #keepRetryQueuesAlive(): Promise<void> {
    for (const { retries } of this.#subscriptions) await retries.keep();
  }

  #entries(): readonly QueueEntry[] {
    return [...this.#subscriptions].flatMap(({ entry }): QueueEntry | [] => entry ?? []);
  }

  /** Takes over the retry queues of other consumers, because those consumers may have stopped. */
  async #adoptRetryQueues(): Promise<void> {
    const entries = this.#entries();
    if (entries.length === 0) return;
    for (const { name, source } of await this.#commonQueues.directory.refresh(entries)) {
      this.#subscriptions.values().find((subscription) => subscription.name === source)?.retries.adopt(name);
    }
  }

  async #readPolicies(management: RabbitManagementApi): Promise<void> {
    const { exchange } = this.#context.names;
    const policies = new Map<string, string | undefined>();
    try {
      // Check first that the API knows the exchange. At a wrong address, all queues would appear to be missing, and so
      // to have no policy.
      if (await management.exchangeType(exchange) === undefined) {
        throw new Error(`it has no exchange "${exchange}"`);
      }
      for (const queue of [...this.#subscriptions].flatMap((subscription) => this.#queuesOf(subscription))) {
        if (policies.has(queue.name)) continue;
        policies.set(queue.name, policyWarning(queue, await management.queue(queue.name) ?? {}));
      }
      this.#policyWarnings = policies;
      this.#policyReadWarning = undefined;
    } catch (error) {
      this.#policyReadWarning ??= `the policies cannot be read at the address in ?management=: ${
        messageOf(error)
      }`;
    }
  }

  #queuesOf({ name, entry, retries }: MaintainedQueues): readonly WatchedQueue[] {
    const deadLetters: WatchedQueue = { name: this.#commonQueues.deadLetters.queue, holds: "dead letters" };
    if (entry === undefined) return [deadLetters];
    const retryQueues = Array.from(retries.names, (name): WatchedQueue => ({ name, holds: "retries" }));
    return [deadLetters, { name, holds: "events" }, ...retryQueues];
  }
}

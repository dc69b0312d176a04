/**
 * Sends the commits of the store `redis`. A call of a script costs Redis more than a write does, so the plain writes of a
 * turn share one call. A plain write is a commit of one value, without a condition or an expiry.
 *
 * @module
 */

import type { KvStep } from "../../../os/store/kv.ts";
import type { Clock } from "../../../runtime/system/clock.ts";
import type { System } from "../../../runtime/system/platform.ts";
import { Batches } from "../client/batches.ts";
import { argumentOf } from "../client/redis.ts";
import { type Client, type Layout, PLAIN } from "./scripts.ts";

/** Plain writes do not sweep expired entries and old changes. So after this time, in ms, one is sent as other commits are. */
const SWEEP_INTERVAL = 1_000;

interface PlainWrite {
  readonly key: string;
  readonly value: Uint8Array;
  readonly resolve: (revision: number) => void;
  readonly reject: (error: unknown) => void;
}

type PlainReply = readonly [firstRevision: number, ...failures: (readonly [number: number, error: Error])[]];
type StepsReply = readonly [revision?: number, hasMoreToSweep?: 0 | 1];

/** The commits on one connection, in their order. Each has its own revision, and succeeds or fails by itself. */
export class Commits {
  /** The connection. A write never moves to another connection: only its caller knows whether it is still wanted. */
  readonly client: Client;
  readonly #layout: Layout;
  readonly #clock: Clock;
  readonly #batches: Batches<PlainWrite, void>;
  #sweepAt = -Infinity;

  constructor(client: Client, layout: Layout, { clock, platform }: Pick<System, "clock" | "platform">) {
    this.client = client;
    this.#layout = layout;
    this.#clock = clock;
    this.#batches = new Batches({
      platform,
      sizeOf: ({ key, value }) => key.length + value.length,
      send: (writes) => this.#sendPlain(writes),
    });
  }

  /**
   * Returns the revision of a commit, or `undefined` if a condition does not hold.
   *
   * @param options `atOnce`: no write is waiting, and this one need not wait for others either.
   */
  add(steps: readonly KvStep[], { atOnce }: { readonly atOnce: boolean }): Promise<number | undefined> {
    if (!isPlain(steps)) return this.#sendSteps(steps);
    const now = this.#clock.now();
    if (now >= this.#sweepAt) {
      this.#sweepAt = now + SWEEP_INTERVAL;
      return this.#sendSteps(steps);
    }
    const { key, value } = steps[0];
    return new Promise((resolve, reject) => {
      const write = { key, value, resolve, reject };
      void (atOnce ? this.#sendPlain([write]) : this.#batches.add(write));
    });
  }

  /** Sends the waiting writes now, so that the next command does not overtake them. */
  flush(): void {
    this.#batches.flush();
  }

  async #sendPlain(writes: readonly PlainWrite[]): Promise<void> {
    try {
      const args: (string | Uint8Array)[] = [...this.#layout.keys, PLAIN];
      for (const { key, value } of writes) args.push(key, argumentOf(value));
      const [firstRevision, ...failures] = await this.client.muonKvCommit<PlainReply>(...args);
      for (const [number, error] of failures) writes[number]!.reject(error);
      // A write that was rejected stays so.
      writes.forEach(({ resolve }, number) => resolve(firstRevision + number));
    } catch (error) {
      for (const { reject } of writes) reject(error);
    }
  }

  async #sendSteps(steps: readonly KvStep[]): Promise<number | undefined> {
    this.flush();
    const args = steps.flatMap(({ key, value, revision, ttl, keepTtl }) => [
      value === undefined ? "if" : value === null ? "del" : keepTtl ? "keep" : "set",
      key,
      revision === undefined ? "" : String(revision),
      ttl === undefined ? "" : String(Math.ceil(ttl)),
      value === undefined || value === null ? "" : argumentOf(value),
    ]);
    try {
      const [revision, hasMoreToSweep] = await this.client.muonKvCommit<StepsReply>(
        ...this.#layout.keys,
        ...args,
      );
      if (hasMoreToSweep) this.#sweepAt = -Infinity;
      return revision;
    } catch (error) {
      // A commit that fails has not swept.
      this.#sweepAt = -Infinity;
      throw error;
    }
  }
}

function isPlain(steps: readonly KvStep[]): steps is readonly [KvStep & { readonly value: Uint8Array }] {
  if (steps.length !== 1) return false;
  const { value, revision, ttl, keepTtl } = steps[0]!;
  return value != null && revision === undefined && ttl === undefined && !keepTtl;
}

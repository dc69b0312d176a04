/**
 * Sends the commits of the `redis` store. A plain write is a commit of one value, without a condition or an expiry. The
 * plain writes of one tick of the event loop share one script call, because a call costs Redis more than a write does.
 *
 * @module
 */

import type { KvStep } from "../../../os/store/kv.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { Batches } from "../client/batches.ts";
import { commandArgumentOf } from "../client/redis.ts";
import { type ClientWithScripts, type KeyLayout, PLAIN_WRITES_MARKER } from "./scripts.ts";

/**
 * How often a plain write is sent as an ordinary commit, in ms. This is needed because plain writes do not sweep
 * expired entries and old changes.
 */
const SWEEP_INTERVAL = 1_000;

interface PlainWrite {
  readonly key: string;
  readonly value: Uint8Array;
  readonly resolve: (revision: number) => void;
  readonly reject: (error: unknown) => void;
}

type PlainReply = readonly [firstRevision: number, ...failures: (readonly [number: number, error: Error])[]];
type StepsReply = readonly [revision?: number, hasMoreToSweep?: 0 | 1];

/**
 * Sends the commits of one connection, in order. Each commit gets its own revision, and succeeds or fails
 * independently.
 */
export class Commits {
  /**
   * The connection. A write is never moved to another connection, because only its caller knows whether it is still
   * wanted.
   */
  readonly client: ClientWithScripts;
  readonly #keyLayout: KeyLayout;
  readonly #clock: Clock;
  readonly #batches: Batches<PlainWrite, void>;
  #sweepAt = -Infinity;

  constructor(
    client: ClientWithScripts,
    layout: KeyLayout,
    { clock, platform }: Pick<System, "clock" | "platform">,
  ) {
    this.client = client;
    this.#keyLayout = layout;
    this.#clock = clock;
    this.#batches = new Batches({
      platform,
      sizeOf: ({ key, value }) => key.length + value.length,
      send: (writes) => this.#sendPlainWrites(writes),
    });
  }

  /**
   * Sends a commit. Returns its revision, or `undefined` if a condition does not hold.
   *
   * @param options `atOnce` sends a plain write without waiting for a batch. Set it only if no other write is waiting.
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
      const plainWrite = { key, value, resolve, reject };
      void (atOnce ? this.#sendPlainWrites([plainWrite]) : this.#batches.add(plainWrite));
    });
  }

  /** Sends the waiting writes now, so that the next command does not overtake them. */
  flush(): void {
    this.#batches.flush();
  }

  async #sendPlainWrites(writes: readonly PlainWrite[]): Promise<void> {
    try {
      const args: (string | Uint8Array)[] = [...this.#keyLayout.keys, PLAIN_WRITES_MARKER];
      for (const { key, value } of writes) args.push(key, commandArgumentOf(value));
      const [firstRevision, ...failures] = await this.client.muonKvCommit<PlainReply>(...args);
      for (const [index, error] of failures) writes[index]!.reject(error);
      // Resolving has no effect on the writes that were just rejected.
      writes.forEach(({ resolve }, index) => resolve(firstRevision + index));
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
      value === undefined || value === null ? "" : commandArgumentOf(value),
    ]);
    try {
      const [revision, hasMoreToSweep] = await this.client.muonKvCommit<StepsReply>(
        ...this.#keyLayout.keys,
        ...args,
      );
      if (hasMoreToSweep) this.#sweepAt = -Infinity;
      return revision;
    } catch (error) {
      // Sweep with the next commit, because a failed commit has not swept.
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

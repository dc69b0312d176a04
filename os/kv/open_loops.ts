/**
 * Hides from each `list` and `find` the entries that its own process has created since the loop began. A loop reads page
 * by page, so one that creates a later key for each entry would otherwise never end.
 *
 * While a loop may still reach a key, a write of that key first reads whether it exists. The loop remembers only the keys
 * that did not.
 *
 * @module
 */

import type { ResourceContext } from "../../runtime/base/model/resource.ts";
import { sharedBy } from "../../runtime/base/util/shared.ts";
import { bucketOf, byUtf8, type Kv, type KvOptions, type KvStep } from "../store/kv.ts";
import { getOrCreate } from "../../runtime/base/util/maps.ts";

/** The running loops of each bucket. They are held weakly, because a program may drop an iterator without closing it. */
type LoopsByBucket = Map<string, Set<WeakRef<OpenLoop>>>;

/** One loop over entries. It begins with its first entry, so a loop that only collects one page delays hardly any write. */
export class OpenLoop implements Disposable {
  /** The keys that the loop skips. */
  readonly hiddenKeys: Set<string> = new Set();
  readonly #prefix: string;
  readonly #isSorted: boolean;
  readonly #runningLoops: Set<WeakRef<OpenLoop>>;
  readonly #reference = new WeakRef(this);
  #lastKey: string | undefined;

  constructor(runningLoops: Set<WeakRef<OpenLoop>>, prefix: string, isSorted: boolean) {
    this.#runningLoops = runningLoops;
    this.#prefix = prefix;
    this.#isSorted = isSorted;
  }

  /** Moves the loop to the next entry that the store has returned. Returns whether the program gets that entry. */
  advanceTo(key: string): boolean {
    if (this.#lastKey === undefined) this.#runningLoops.add(this.#reference);
    this.#lastKey = key;
    if (this.hiddenKeys.has(key)) return false;
    // Hide the rows that a sorted query has passed, because a write may move a row so that it is read again.
    if (this.#isSorted) this.hiddenKeys.add(key);
    return true;
  }

  /** Whether the program could still get an entry with this key. */
  mayReach(key: string, { can }: Kv): boolean {
    if (!key.startsWith(this.#prefix) || this.hiddenKeys.has(key)) return false;
    return this.#isSorted || can.keyOrder === false || byUtf8(this.#lastKey!, key) < 0;
  }

  [Symbol.dispose](): void {
    this.#runningLoops.delete(this.#reference);
  }
}

/** The loops over one store. All meshes and services of the process that use that store share them. */
export class OpenLoops {
  readonly #loopsByBucket: LoopsByBucket;
  /** For each key, the last check that is running. A later write of the key waits for it, so that it does not overtake. */
  readonly #checksByKey = new Map<string, Promise<void>>();

  constructor({ system, namespace = "" }: ResourceContext, url: string) {
    this.#loopsByBucket = sharedBy(system.clock, `loops ${namespace} ${url}`, () => new Map());
  }

  /**
   * Returns a loop over the keys with a prefix. Dispose of it when it ends.
   *
   * @param options `isSorted`: whether the entries come in the order of a field, and not in that of their keys.
   */
  open(prefix: string, { isSorted = false }: { readonly isSorted?: boolean } = {}): OpenLoop {
    return new OpenLoop(
      getOrCreate(this.#loopsByBucket, bucketOf(prefix), () => new Set()),
      prefix,
      isSorted,
    );
  }

  /** Hides the entries that these steps will create. If it returns a promise, await that before the commit. */
  hideCreated(kv: Kv, steps: readonly KvStep[], options: KvOptions): Promise<unknown> | undefined {
    const checks: Promise<void>[] = [];
    for (const step of steps) {
      const { key } = step;
      const [loops, previousCheck] = [this.#loopsThatMayMeet(kv, step), this.#checksByKey.get(key)];
      if (loops.length === 0 && previousCheck === undefined) continue;
      const check: Promise<void> = (async () => {
        await previousCheck?.catch(() => {});
        if (loops.length === 0 || await kv.get(key, options) !== undefined) return;
        // The key stays hidden if the commit fails: whoever creates it later does so after these loops have begun.
        for (const loop of loops) loop.hiddenKeys.add(key);
      })().finally(() => this.#checksByKey.get(key) === check && this.#checksByKey.delete(key));
      this.#checksByKey.set(key, check);
      checks.push(check);
    }
    return checks.length === 0 ? undefined : Promise.all(checks);
  }

  /** Returns the loops that may meet the entry of a step, if that step could create it. */
  #loopsThatMayMeet(kv: Kv, { key, value, revision = 0 }: KvStep): OpenLoop[] {
    const references = this.#loopsByBucket.get(bucketOf(key));
    const loops: OpenLoop[] = [];
    if (references === undefined || !value || revision > 0) return loops;
    for (const reference of references) {
      const loop = reference.deref();
      if (loop === undefined) references.delete(reference);
      else if (loop.mayReach(key, kv)) loops.push(loop);
    }
    return loops;
  }
}

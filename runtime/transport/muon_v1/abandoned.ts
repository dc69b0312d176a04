/**
 * Counts abandoned handlers, which still run although their call has ended early, and decides which calls must wait for
 * them.
 *
 * @module
 */

import { limitsCaller } from "../../base/model/policy.ts";
import type { RequestHeader } from "../transport.ts";

/** Number of methods that can each reach the limit of abandoned handlers before the calls of all methods must wait. */
export const MAX_STUCK_METHODS = 4;

/**
 * Counts the abandoned handlers of a connection: handlers that still run although their call has ended early. They must
 * be limited, or a peer could start any number of handlers by making and canceling calls in a loop (CVE-2023-44487,
 * "rapid reset").
 *
 * The limit applies to each method separately, so that a method whose handlers never return does not stop other
 * methods. If `maxStreams` has been lowered, it limits all handlers together.
 */
export class Abandoned {
  /** Number of abandoned handlers. */
  size = 0;
  readonly #limit: number;
  /**
   * Number of abandoned handlers by group (see `groupOf`). The map is created on first use, because most connections
   * never need it.
   */
  #countsByGroup: Map<string, number> | undefined;

  /** @param limit This side's `maxStreams`. */
  constructor(limit: number) {
    this.#limit = limit;
  }

  /**
   * Returns the name of the group whose limit a call counts against: its method, or a single group for all methods if
   * `maxStreams` has been lowered.
   */
  groupOf({ service, endpoint }: RequestHeader): string {
    return limitsCaller(this.#limit) ? "" : `${service} ${endpoint}`;
  }

  /** Counts a handler that has been abandoned. */
  add(head: RequestHeader): void {
    const group = this.groupOf(head);
    const countsByGroup = this.#countsByGroup ??= new Map<string, number>();
    countsByGroup.set(group, (countsByGroup.get(group) ?? 0) + 1);
    this.size++;
  }

  /** Removes a handler that has returned. */
  remove(head: RequestHeader): void {
    const group = this.groupOf(head);
    const remainingCount = this.#countsByGroup!.get(group)! - 1;
    if (remainingCount > 0) this.#countsByGroup!.set(group, remainingCount);
    else this.#countsByGroup!.delete(group);
    this.size--;
  }

  /**
   * Whether a call must wait until an abandoned handler has returned.
   *
   * @param running Number of other open calls that are not waiting.
   */
  blocks(head: RequestHeader, running: number): boolean {
    const limit = this.#limit;
    if (limitsCaller(limit)) return running + this.size >= limit;
    if (this.size < limit) return false;
    return this.size >= MAX_STUCK_METHODS * limit ||
      (this.#countsByGroup!.get(this.groupOf(head)) ?? 0) >= limit;
  }
}

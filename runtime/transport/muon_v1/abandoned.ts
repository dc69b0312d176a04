/**
 * Counts the handlers that still run although their call has ended early, and decides which calls must wait for them.
 *
 * @module
 */

import { limitsCaller } from "../../model/policy.ts";
import type { RequestHeader } from "../transport.ts";

/** How many methods can have their whole limit of such handlers before all calls wait. */
export const STUCK_METHODS = 4;

/**
 * The abandoned handlers of a connection. They must be limited: otherwise a peer could start any number of handlers by
 * making and canceling calls in a loop (CVE-2023-44487, "rapid reset"). Each method has the limit for itself, so that one
 * whose handlers never return stops no other. A lowered `maxStreams` limits all handlers together.
 */
export class Abandoned {
  /** Number of abandoned handlers. */
  size = 0;
  readonly #limit: number;
  /** Their number by group. Created on first use, because most connections never need it. */
  #groups: Map<string, number> | undefined;

  /** @param limit This side's `maxStreams`. */
  constructor(limit: number) {
    this.#limit = limit;
  }

  /** Returns the name of the group of calls that wait for the same handlers. */
  groupOf({ service, endpoint }: RequestHeader): string {
    return limitsCaller(this.#limit) ? "" : `${service} ${endpoint}`;
  }

  /** Adds a handler. */
  add(head: RequestHeader): void {
    const group = this.groupOf(head);
    const groups = this.#groups ??= new Map<string, number>();
    groups.set(group, (groups.get(group) ?? 0) + 1);
    this.size++;
  }

  /** Removes a handler that has returned. */
  remove(head: RequestHeader): void {
    const group = this.groupOf(head);
    const left = this.#groups!.get(group)! - 1;
    if (left > 0) this.#groups!.set(group, left);
    else this.#groups!.delete(group);
    this.size--;
  }

  /**
   * Whether a call must wait until an abandoned handler has returned.
   *
   * @param running Number of other open calls that do not wait.
   */
  blocks(head: RequestHeader, running: number): boolean {
    const limit = this.#limit;
    if (limitsCaller(limit)) return running + this.size >= limit;
    if (this.size < limit) return false;
    return this.size >= STUCK_METHODS * limit || (this.#groups!.get(this.groupOf(head)) ?? 0) >= limit;
  }
}

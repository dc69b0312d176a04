/**
 * Limits how fast a connection can pile up abandoned handlers, which still run although their call has ended early.
 *
 * @module
 */

import { FLOOD_TOKENS_PER_SECOND } from "../../../runtime/base/http/http2/limits.ts";
import { MAX_STUCK_METHODS } from "../../../runtime/transport/driver.ts";
import type { RequestHeader } from "../../../runtime/transport/transport.ts";
import type { GrpcContext } from "../context.ts";

/**
 * Counts the abandoned handlers of one connection, by method. For the calls that it counts, it replaces the flood guard
 * of HTTP/2 against "rapid reset" (CVE-2023-44487). It allows the same burst and rate, but refuses only the calls of
 * one method, where the guard would close the connection.
 *
 * The counts fall with time, because a gRPC client keeps its connection. Otherwise handlers that never return would
 * block their method there for ever.
 */
export class AbandonedHandlers {
  readonly #context: GrpcContext;
  readonly #counts = new Map<string, number>();
  #decayedAt = 0;

  constructor(context: GrpcContext) {
    this.#context = context;
  }

  /** Counts a handler. Returns `false` if too many other methods have abandoned handlers, so that it is not counted. */
  add(head: RequestHeader): boolean {
    const count = this.#countOf(head);
    if (count === 0 && this.#counts.size >= MAX_STUCK_METHODS) return false;
    this.#counts.set(methodOf(head), count + 1);
    return true;
  }

  /** Removes a counted handler that has returned. */
  remove(head: RequestHeader): void {
    const count = this.#countOf(head);
    if (count > 0) this.#counts.set(methodOf(head), count - 1);
  }

  /** Whether a new call must be refused. */
  blocks(head: RequestHeader): boolean {
    return this.#counts.size > 0 &&
      this.#countOf(head) > this.#context.limits.maxStreams + FLOOD_TOKENS_PER_SECOND;
  }

  #countOf(head: RequestHeader): number {
    const now = this.#context.clock.now();
    const decay = (now - this.#decayedAt) * FLOOD_TOKENS_PER_SECOND / 1_000;
    this.#decayedAt = now;
    for (const [method, count] of this.#counts) {
      if (count > decay) this.#counts.set(method, count - decay);
      else this.#counts.delete(method);
    }
    return this.#counts.get(methodOf(head)) ?? 0;
  }
}

function methodOf({ service, endpoint }: RequestHeader): string {
  return `${service} ${endpoint}`;
}

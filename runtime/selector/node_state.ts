/**
 * A node with its health: calls in flight, latency, and whether it is ejected.
 *
 * @module
 */

import { isMisdirected, isRefused, type MuonError, type Status } from "../model/errors.ts";
import { UNREADY } from "../model/record/readiness.ts";
import type { Node, ServiceRecord } from "../model/record/record.ts";
import type { Clock } from "../system/clock.ts";
import type { EjectionPolicy } from "./ejection.ts";
import type { Candidate, Outcome } from "./selector.ts";

/** Time constant of a node's latency, in ms: a response this long ago has 37 % of its first weight. */
export const LATENCY_WINDOW = 10_000;
/** Weight of a response within 1 ms of the one before. */
const AT_ONCE = 1 - Math.exp(-1 / LATENCY_WINDOW);
/** Latency, in ms, of a node whose first calls fail in its handler. */
const FAILING = 1_000;
/** Most endpoints for which a node is ejected one by one. If more time out, it is ejected for all. */
const MAX_SLOW = 64;

/** One version of a service. */
export interface Version {
  /** Its latest record. */
  record: ServiceRecord;
  /** How well it suits the call for which nodes are being chosen. */
  score: number;
}

/** Why a node is ejected. */
export interface Ejected {
  /** For how long, in ms. */
  readonly ms: number;
  /** The failure that was one too many. */
  readonly error: MuonError;
}

/** What a {@link NodeState} reports to, and what it needs from there. */
export interface NodeGroup {
  /** Time. */
  readonly clock: Clock;
  /** When a node is ejected. */
  readonly ejection: EjectionPolicy;
  /** How many nodes there are. */
  readonly size: number;
  /** A call to one of the nodes begins. */
  callBegan(): void;
  /** A call has ended, to a node that mostly takes `latency` ms. */
  callEnded(latency: number): void;
  /** A node was ejected, is probed, or is back. */
  healthChanged(): void;
  /** A node was ejected. */
  ejected(node: Candidate, why: Ejected): void;
}

/**
 * A node that may be picked, and its health.
 *
 * A node is ejected when as many calls in a row fail as {@link EjectionPolicy} says, because the connection broke or no
 * response came in time; at the first failure, if it refuses calls and there is another node. When the time is over, one
 * call probes it. While that call is in flight no other follows, and if it fails, the node is ejected for twice as long.
 * Any other response, a handler's error included, shows that the node is alive.
 *
 * If the node answers other calls while a call times out, the fault may be that of one method. While all failures are such
 * timeouts, the node is ejected only for the endpoints that have had one.
 */
export class NodeState implements Candidate {
  node: Node;
  /** The version it belongs to. */
  readonly version: Version;
  /** Its place among the nodes that this client prefers: the lowest first. */
  readonly rank: number;
  inflight = 0;
  ejectedUntil = 0;
  /** Whether the node was last ejected because a call timed out, and not because it could not be reached. */
  wasOnlySlow = false;
  /** Why the node is not ready, if it was asked because its record cannot say so. */
  probedUnready: string | undefined = undefined;
  readonly #group: NodeGroup;
  #failures = 0;
  #ejections = 0;
  /** The endpoints of the failures in a row, if these were all timeouts of a node that answered other calls. */
  #slow: Set<string> | undefined = undefined;
  #latency = 0;
  #responses = 0;
  #respondedAt = -Infinity;
  /** When the node last answered a call. Unlike `#respondedAt`, failures do not change it. */
  #answeredAt = -Infinity;

  constructor(
    node: Node,
    { version, rank, group }: {
      readonly version: Version;
      readonly rank: number;
      readonly group: NodeGroup;
    },
  ) {
    this.node = node;
    this.version = version;
    this.rank = rank;
    this.#group = group;
  }

  get service(): ServiceRecord {
    return this.version.record;
  }

  get unready(): string | undefined {
    return this.node.metadata[UNREADY] ?? this.probedUnready;
  }

  /** When a call to the node last had a response, in ms on the steady clock. */
  get respondedAt(): number {
    return this.#respondedAt;
  }

  /** Falls while no response comes: a node that was slow once gets another chance. */
  get latency(): number {
    if (this.#latency === 0) return 0;
    const since = this.#group.clock.now() - this.#respondedAt;
    return since <= 0 ? this.#latency : this.#latency * Math.exp(-since / LATENCY_WINDOW);
  }

  /** Whether {@link NodeState.ejectedUntil} applies to calls of an endpoint. */
  ejectsFor(endpoint: string): boolean {
    return this.#slow?.has(endpoint) ?? true;
  }

  /** Counts a call to the node. Returns whether that call probes an ejected node. */
  begin(endpoint: string): boolean {
    this.inflight++;
    this.#group.callBegan();
    if (this.#ejections === 0 || !this.ejectsFor(endpoint)) return false;
    const now = this.#group.clock.now();
    if (now < this.ejectedUntil) return false;
    this.ejectedUntil = now + this.#ejectionTime();
    this.#group.healthChanged();
    return true;
  }

  /** Takes the outcome of a call. `probe` is what {@link NodeState.begin} returned. */
  end({ error, duration, at }: Outcome, probe: boolean, endpoint: string): void {
    this.inflight--;
    this.#group.callEnded(this.#latency);
    if (error === undefined) {
      this.#alive();
      this.#observe(duration, at);
      this.#answeredAt = this.#respondedAt;
      return;
    }
    const failed = isNodeFailure(error);
    // Without a response, the latency is at least as long as the call took.
    if ((failed || error.status === "canceled") && duration > this.#latency) this.#observe(duration, at);
    if (error.status === "canceled") return;
    if (!failed) {
      this.#alive();
      // A node that fails fast must not look fast, or it would attract calls.
      const atLeast = this.#latency || (CALLER_ERRORS.has(error.status) ? 0 : FAILING);
      this.#observe(Math.max(duration, atLeast), at);
      this.#answeredAt = this.#respondedAt;
      return;
    }
    const began = (at ?? this.#group.clock.now()) - duration;
    this.#blame(error.status === "deadline_exceeded" && this.#answeredAt > began ? endpoint : undefined);
    if (this.#ejections > 0) {
      // Calls that were in flight when the node was ejected say nothing new, unless a slow node is gone now.
      if (probe) this.#eject(error);
      else if (this.wasOnlySlow && error.status !== "deadline_exceeded") {
        this.wasOnlySlow = false;
        this.#group.healthChanged();
      }
    } else if (++this.#failures >= this.#group.ejection.consecutiveFailures || this.#isGone(error)) {
      this.#eject(error);
    }
  }

  /** Notes that a failure concerns one endpoint, or the whole node. */
  #blame(endpoint: string | undefined): void {
    if (this.#failures === 0) this.#slow = new Set();
    const slow = this.#slow;
    if (slow === undefined || (endpoint !== undefined && slow.has(endpoint))) return;
    if (endpoint !== undefined && slow.size < MAX_SLOW) slow.add(endpoint);
    else this.#slow = undefined;
    if (this.#ejections > 0) this.#group.healthChanged();
  }

  /** One refusal is enough where there is another node: each further call would lose time here. */
  #isGone(error: MuonError): boolean {
    const { size, ejection } = this.#group;
    return isRefused(error) && size > 1 && ejection.consecutiveFailures !== Infinity;
  }

  #eject(error: MuonError): void {
    this.#ejections++;
    this.wasOnlySlow = error.status === "deadline_exceeded";
    const ms = this.#ejectionTime();
    this.ejectedUntil = this.#group.clock.now() + ms;
    this.#group.healthChanged();
    this.#group.ejected(this, { ms, error });
  }

  #ejectionTime(): number {
    const { baseTime, maxTime } = this.#group.ejection;
    return Math.min(maxTime, baseTime * 2 ** (this.#ejections - 1));
  }

  #alive(): void {
    this.#failures = 0;
    if (this.#ejections === 0) return;
    this.#ejections = 0;
    this.ejectedUntil = 0;
    this.#group.healthChanged();
  }

  #observe(duration: number, at: number | undefined): void {
    const now = at ?? this.#group.clock.now();
    // At least 1 ms, so that responses of one turn count too.
    const since = now - this.#respondedAt;
    const recent = since <= 1 ? AT_ONCE : 1 - Math.exp(-since / LATENCY_WINDOW);
    // The first responses count alike: the very first may have waited for the connection.
    const weight = Math.max(recent, 1 / ++this.#responses);
    this.#latency += weight * (duration - this.#latency);
    this.#respondedAt = now;
  }
}

/** Errors that say nothing of the handler's health. */
const CALLER_ERRORS: ReadonlySet<Status> = new Set<Status>([
  "invalid_argument",
  "not_found",
  "already_exists",
  "permission_denied",
  "unauthenticated",
  "failed_precondition",
  "aborted",
  "out_of_range",
  "unimplemented",
]);

/** Whether an error concerns the node rather than the call: an error that a handler throws shows that the node is alive. */
function isNodeFailure(error: MuonError): boolean {
  if (isMisdirected(error)) return true;
  if (error.answered && !error.notProcessed) return false;
  return error.status === "unavailable" || error.status === "deadline_exceeded";
}

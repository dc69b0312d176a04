/**
 * A node with its health: calls in flight, latency, and whether it is ejected.
 *
 * @module
 */

import { givenReason, isMisdirected, isRefused, type MuonError, type Status } from "../model/errors.ts";
import { UNREADY } from "../model/record/readiness.ts";
import type { Node, ServiceRecord } from "../model/record/record.ts";
import type { Clock } from "../system/clock.ts";
import { type EjectionPolicy, Failures } from "./ejection.ts";
import type { Candidate, Outcome } from "./selector.ts";

/** Time constant of a node's latency, in ms: a response this long ago has 37 % of its first weight. */
export const LATENCY_WINDOW = 10_000;
/** Weight of a response within 1 ms of the one before. */
const AT_ONCE = 1 - Math.exp(-1 / LATENCY_WINDOW);
/** Latency, in ms, of a node whose first calls fail in its handler. */
const FAILING = 1_000;
/** Most methods of a node whose timeouts are counted. With more, the method that was added first is forgotten. */
export const MAX_SLOW = 64;

/** Time after which a silent node is checked again, in ms. */
export const SILENCE_CHECK = 500;

/** Checks whether a node is still silent. */
export interface SilenceCheck {
  (): boolean;
  /** Whether the node may only be busy, because its host is not found to be gone. @default {its host counts as gone} */
  readonly isBusy?: () => boolean;
}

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
  /** How long that call took, in ms. */
  readonly duration: number;
  /** The method that is ejected, unless the whole node is. */
  readonly endpoint: string | undefined;
  /**
   * What is known: the node has said that it `stops`; calls to it `fail`; it is `slower` than another node; or calls have
   * had `timeouts` that no other node is known to avoid, so they may only have had too little time.
   */
  readonly finding: "stops" | "fail" | "slower" | "timeouts";
}

/** A call that got no answer from its handler. */
interface FailedCall extends Pick<Ejected, "error" | "duration"> {
  readonly endpoint: string;
}

/** Which ejections a call probes: that of the node, that of its method, or both. */
export interface Probe {
  /** Whether it probes the node. */
  readonly node: boolean;
  /** Whether it probes its method. */
  readonly method: boolean;
}

/** What a {@link NodeState} reports to, and what it needs from there. */
export interface NodeGroup {
  /** Time. */
  readonly clock: Clock;
  /** When a node is ejected. */
  readonly ejection: EjectionPolicy;
  /** All nodes. */
  readonly all: readonly NodeState[];
  /** A call to one of the nodes begins. */
  callBegan(): void;
  /** A call has ended, to a node that mostly takes `latency` ms. */
  callEnded(latency: number): void;
  /** A node was ejected, is probed, or is back. */
  healthChanged(): void;
  /** A node was ejected. */
  ejected(node: Candidate, why: Ejected): void;
  /** Calls avoid a node, because it is silent. */
  avoided(node: Candidate): void;
}

/**
 * A node that may be picked, and its health.
 *
 * Lost connections count for the node, and any answer, a handler's error included, ends that row of failures. Timeouts count
 * for their method, and only an answer of that method ends their row. A timeout also counts for the node if the node has
 * answered nothing during the call.
 *
 * A node or a method is ejected when its row is as long as {@link EjectionPolicy} says. A node that refuses calls is ejected
 * at once if there is another node. When the time is over, one call probes it. While that call is in flight no other
 * follows, and if it fails, the next ejection is twice as long.
 */
export class NodeState implements Candidate {
  node: Node;
  /** The version it belongs to. */
  readonly version: Version;
  /** Its place among the nodes that this client prefers: the lowest first. */
  readonly rank: number;
  inflight = 0;
  ejectedUntil = 0;
  failing = false;
  /** Why the node is not ready, if it was asked because its record cannot say so. */
  probedUnready: string | undefined = undefined;
  /** Checks whether the node is still silent; `undefined` if it is not. */
  silence: SilenceCheck | undefined = undefined;
  readonly #group: NodeGroup;
  #failures: Failures | undefined = undefined;
  /** The timeouts by endpoint. A healthy node has no map, so its calls need no look-up. */
  #timeouts: Map<string, Failures> | undefined = undefined;
  /** Whether the node was last ejected because a call timed out, and not because it could not be reached. */
  #wasOnlySlow = false;
  /** Whether the node has said that it stops, since its last answer. */
  #stops = false;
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

  /** Until when the node is ejected because it could not be reached, in ms on the steady clock; 0 if it is not. */
  get unreachableUntil(): number {
    return this.#wasOnlySlow ? 0 : this.#failures?.until ?? 0;
  }

  /** Until when the node is ejected for calls of an endpoint, in ms on the steady clock; 0 if it is not. */
  ejectedUntilFor(endpoint: string): number {
    return Math.max(this.#failures?.until ?? 0, this.#timeouts?.get(endpoint)?.until ?? 0);
  }

  /** Whether the registry no longer lists the node. */
  get isRemoved(): boolean {
    return !this.#group.all.includes(this);
  }

  /** Marks the node as {@link Pick.avoid} says, and returns whether it is avoided. Without ejection, or without another node, none is avoided. */
  avoid(isSilent: SilenceCheck): boolean {
    const { ejection, all } = this.#group;
    if (ejection.consecutiveFailures === Infinity || all.length < 2) return false;
    if (this.silence !== undefined) return true;
    this.silence = isSilent;
    this.#group.healthChanged();
    this.#group.avoided(this);
    return true;
  }

  /** Whether calls still avoid the node. */
  isSilent(): boolean {
    if (this.silence?.() === false) this.silence = undefined;
    return this.silence !== undefined;
  }

  /** Counts a call to the node. Returns what that call probes, if anything. */
  begin(endpoint: string): Probe | undefined {
    this.inflight++;
    this.#group.callBegan();
    if (this.ejectedUntil === 0) return undefined;
    const now = this.#group.clock.now();
    const node = this.#failures?.startProbe(now) ?? false;
    const method = this.#timeouts?.get(endpoint)?.startProbe(now) ?? false;
    if (!node && !method) return undefined;
    this.#ejectionChanged();
    return { node, method };
  }

  /** Takes the outcome of a call. `probe` is what {@link NodeState.begin} returned. */
  end({ error, duration, at, stops }: Outcome, probe: Probe | undefined, endpoint: string): void {
    this.inflight--;
    this.#group.callEnded(this.#latency);
    if (error === undefined) {
      this.failing = false;
      this.#observe(duration, at);
      return this.#answered(endpoint);
    }
    const failed = isNodeFailure(error);
    // Without a response, the latency is at least as long as the call took.
    if ((failed || error.status === "canceled") && duration > this.#latency) this.#observe(duration, at);
    if (error.status === "canceled") return;
    if (failed) {
      this.#stops ||= stops === true || givenReason(error) === "stopping";
      return this.#failed({ error, duration, endpoint }, probe);
    }
    this.failing = !CALLER_ERRORS.has(error.status);
    // A node that fails fast must not look fast, or it would attract calls.
    this.#observe(Math.max(duration, this.#latency || (this.failing ? FAILING : 0)), at);
    this.#answered(endpoint);
  }

  #answered(endpoint: string): void {
    this.#answeredAt = this.#respondedAt;
    if (this.#failures === undefined && this.#timeouts === undefined) return;
    const wasEjected = this.ejectedUntilFor(endpoint) > 0;
    this.#failures = undefined;
    this.#stops = false;
    this.#timeouts?.delete(endpoint);
    if (this.#timeouts?.size === 0) this.#timeouts = undefined;
    if (wasEjected) this.#ejectionChanged();
  }

  #failed(call: FailedCall, probe: Probe | undefined): void {
    const { error, duration, endpoint } = call;
    const { clock, ejection, all } = this.#group;
    const now = clock.now();
    const began = now - duration;
    const isTimeout = error.status === "deadline_exceeded";

    const method = isTimeout ? this.#timeoutsOf(endpoint, began) : undefined;
    const ejectsMethod = method?.add(now, { isProbe: probe?.method ?? false, isEnough: false });
    const node = isTimeout && this.#answeredAt > began
      ? undefined
      : this.#failures ??= new Failures(ejection, began);
    // One refusal is enough where there is another node: each further call would lose time here.
    const isEnough = isRefused(error) && all.length > 1;
    const ejectsNode = node?.add(now, { isProbe: probe?.node ?? false, isEnough });

    // A node that was ejected as slow may turn out to be gone.
    const isGoneNow = this.#wasOnlySlow && !isTimeout;
    if (ejectsNode || isGoneNow) this.#wasOnlySlow = isTimeout;
    if (ejectsNode || ejectsMethod || isGoneNow) this.#ejectionChanged();
    if (ejectsNode) this.#report(node!, call);
    else if (ejectsMethod) this.#report(method!, call);
  }

  #report(row: Failures, { error, duration, endpoint }: FailedCall): void {
    let finding: Ejected["finding"] = this.#stops ? "stops" : "fail";
    if (error.status === "deadline_exceeded") {
      finding = this.#group.all.some((other) => other.#doesBetter(endpoint, row.since))
        ? "slower"
        : "timeouts";
    }
    const only = row === this.#failures ? undefined : endpoint;
    this.#group.ejected(this, { ms: row.time, error, duration, endpoint: only, finding });
  }

  #timeoutsOf(endpoint: string, since: number): Failures {
    const timeouts = this.#timeouts ??= new Map<string, Failures>();
    let row = timeouts.get(endpoint);
    if (row !== undefined) return row;
    timeouts.set(endpoint, row = new Failures(this.#group.ejection, since));
    if (timeouts.size > MAX_SLOW) {
      timeouts.delete(timeouts.keys().next().value!);
      this.#ejectionChanged();
    }
    return row;
  }

  /** Whether the node has answered since a time, and its last call of an endpoint has not timed out. */
  #doesBetter(endpoint: string, since: number): boolean {
    return this.#answeredAt >= since && this.#timeouts?.has(endpoint) !== true;
  }

  #ejectionChanged(): void {
    this.ejectedUntil = this.#failures?.until ?? 0;
    for (const { until } of this.#timeouts?.values() ?? []) {
      this.ejectedUntil = Math.max(this.ejectedUntil, until);
    }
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
export const CALLER_ERRORS: ReadonlySet<Status> = new Set<Status>([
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

/**
 * A node with its health: calls in flight, latency, and whether it is ejected.
 *
 * @module
 */

import {
  errorReason,
  isMisdirected,
  isRefused,
  type MuonError,
  type Status,
} from "../../base/model/errors.ts";
import { UNREADY } from "../../base/model/record/readiness.ts";
import type { Node, ServiceRecord } from "../../base/model/record/record.ts";
import type { Clock } from "../../base/system/clock.ts";
import { type EjectionPolicy, Failures } from "../ejection.ts";
import type { Candidate, Outcome } from "../selector.ts";

/**
 * Time constant of the moving average of a node's latency, in ms. A response of this age has 37 % of its original
 * weight.
 */
export const LATENCY_WINDOW = 10_000;
/** Weight in the latency average of a response that comes within 1 ms of the previous response. */
const MIN_SAMPLE_WEIGHT = 1 - Math.exp(-1 / LATENCY_WINDOW);
/** The latency that is assumed for a node whose first calls fail in its handler, in ms. */
const FAILING_NODE_LATENCY = 1_000;
/** Maximum number of methods per node whose timeouts are counted. Beyond it, the oldest entry is dropped. */
export const MAX_TRACKED_TIMEOUT_METHODS = 64;

/** Time after which a silent node is checked again, in ms. */
export const SILENT_NODE_CHECK_INTERVAL = 500;

/** Checks whether a node is still silent. */
export interface SilenceCheck {
  (): boolean;
  /**
   * Returns whether the node may only be busy, because its host has not been found to be gone.
   * @default {the host counts as gone}
   */
  readonly isBusy?: () => boolean;
}

/** One version of a service. */
export interface Version {
  /** The latest registry record of this version. */
  record: ServiceRecord;
  /** How well this version suits the call for which nodes are being chosen. Higher is better. */
  score: number;
}

/** Why a node is ejected. */
export interface Ejected {
  /** Duration of the ejection, in ms. */
  readonly ms: number;
  /** The error of the call that triggered the ejection. */
  readonly error: MuonError;
  /** Duration of the call that triggered the ejection, in ms. */
  readonly duration: number;
  /** The method for which the node is ejected, or `undefined` if it is ejected for all methods. */
  readonly endpoint: string | undefined;
  /**
   * The cause. `stops`: the node has announced its shutdown. `fail`: calls to it fail. `slower`: calls time out, while
   * another node does better. `timeouts`: calls time out, but no other node is known to do better, so their timeout may
   * just be too short.
   */
  readonly finding: "stops" | "fail" | "slower" | "timeouts";
}

/** A call that failed without a response from its handler. */
interface FailedCall extends Pick<Ejected, "error" | "duration"> {
  readonly endpoint: string;
}

/**
 * A probe is a trial call after an ejection. This says which ejections a call tests: that of the node, that of the
 * call's method, or both.
 */
export interface Probe {
  /** Whether the call tests the ejection of the whole node. */
  readonly node: boolean;
  /** Whether the call tests the ejection of its method. */
  readonly method: boolean;
}

/**
 * The group of all nodes of a service, as a {@link NodeState} sees it. It provides shared settings and receives the
 * node's events.
 */
export interface NodeGroup {
  /** The clock. */
  readonly clock: Clock;
  /** The rules for when a node is ejected. */
  readonly ejection: EjectionPolicy;
  /** All nodes of the service. */
  readonly all: readonly NodeState[];
  /** Called when a call to one of the nodes begins. */
  callBegan(): void;
  /** Called when a call has ended. `latency` is the average latency of the call's node, in ms. */
  callEnded(latency: number): void;
  /** Called when a node is ejected, is being probed, or has recovered. */
  healthChanged(): void;
  /** Called when a node has been ejected. */
  ejected(node: Candidate, ejection: Ejected): void;
  /** Called when calls begin to avoid a node because it is silent. */
  avoided(node: Candidate): void;
}

/**
 * A node that may be picked, and its health.
 *
 * Consecutive failures are counted in two ways. Lost connections count against the node, and any response resets that
 * count, even a handler's error. Timeouts count against their method, and only a response of that method resets that
 * count. A timeout also counts against the node if the node sent no response at all during the call.
 *
 * A node or a method is ejected when its count reaches the limit in {@link EjectionPolicy}. A node that refuses calls
 * is ejected at once if there is another node. When the ejection expires, one call probes the node. No other call
 * follows while the probe is in flight, and if the probe fails, the next ejection is twice as long.
 */
export class NodeState implements Candidate {
  node: Node;
  /** The service version that the node runs. */
  readonly version: Version;
  /** The node's position in this client's order of preference. Lower ranks are preferred. */
  readonly rank: number;
  inflight = 0;
  ejectedUntil = 0;
  failing = false;
  /**
   * Why the node is not ready, according to a readiness probe. Nodes are probed if their record cannot report
   * readiness.
   */
  probedUnready: string | undefined = undefined;
  /** A function that checks whether the node is still silent; `undefined` if the node is not marked as silent. */
  silence: SilenceCheck | undefined = undefined;
  readonly #group: NodeGroup;
  #failures: Failures | undefined = undefined;
  /** The consecutive timeouts, by endpoint. A healthy node has no map, so its calls need no lookup. */
  #timeoutsByEndpoint: Map<string, Failures> | undefined = undefined;
  /** Whether the node was last ejected because a call timed out, and not because it could not be reached. */
  #wasOnlySlow = false;
  /** Whether the node has announced its shutdown since its last response. */
  #isStopping = false;
  #latency = 0;
  #sampleCount = 0;
  #respondedAt = -Infinity;
  /**
   * When a handler of the node last responded. Unlike `#respondedAt`, it is not updated by calls that time out or fail
   * without a response.
   */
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

  /** When a call to the node last had a response, in ms on the monotonic clock. */
  get respondedAt(): number {
    return this.#respondedAt;
  }

  /**
   * The average latency, in ms. It decays while no response arrives, so that a node that was slow once gets another
   * chance.
   */
  get latency(): number {
    if (this.#latency === 0) return 0;
    const msSinceResponse = this.#group.clock.now() - this.#respondedAt;
    return msSinceResponse <= 0 ? this.#latency : this.#latency * Math.exp(-msSinceResponse / LATENCY_WINDOW);
  }

  /** Until when the node is ejected because it could not be reached, in ms on the monotonic clock; 0 if it is not. */
  get unreachableUntil(): number {
    return this.#wasOnlySlow ? 0 : this.#failures?.until ?? 0;
  }

  /** Until when the node is ejected for calls of an endpoint, in ms on the monotonic clock; 0 if it is not. */
  ejectedUntilFor(endpoint: string): number {
    return Math.max(this.#failures?.until ?? 0, this.#timeoutsByEndpoint?.get(endpoint)?.until ?? 0);
  }

  /** Whether the registry no longer lists the node. */
  get isRemoved(): boolean {
    return !this.#group.all.includes(this);
  }

  /**
   * Marks the node as silent (see {@link Pick.avoid}), and returns whether calls avoid it. A node is never avoided if
   * ejection is off, or if it is the only node.
   */
  avoid(isSilent: SilenceCheck): boolean {
    const { ejection, all } = this.#group;
    if (ejection.consecutiveFailures === Infinity || all.length < 2) return false;
    if (this.silence !== undefined) return true;
    this.silence = isSilent;
    this.#group.healthChanged();
    this.#group.avoided(this);
    return true;
  }

  /** Whether the node is still silent, so that calls avoid it. */
  isSilent(): boolean {
    if (this.silence?.() === false) this.silence = undefined;
    return this.silence !== undefined;
  }

  /** Counts a call to the node as in flight. If the call is a probe after an ejection, returns which ejections it tests. */
  begin(endpoint: string): Probe | undefined {
    this.inflight++;
    this.#group.callBegan();
    if (this.ejectedUntil === 0) return undefined;
    const now = this.#group.clock.now();
    const node = this.#failures?.startProbe(now) ?? false;
    const method = this.#timeoutsByEndpoint?.get(endpoint)?.startProbe(now) ?? false;
    if (!node && !method) return undefined;
    this.#ejectionChanged();
    return { node, method };
  }

  /** Records the outcome of a call. `probe` is the result of {@link NodeState.begin}. */
  end({ error, duration, at, stops }: Outcome, probe: Probe | undefined, endpoint: string): void {
    this.inflight--;
    this.#group.callEnded(this.#latency);
    if (error === undefined) {
      this.failing = false;
      this.#recordLatency(duration, at);
      return this.#recordResponse(endpoint);
    }
    const isFailure = isNodeFailure(error);
    // A call without a response shows only that the latency is at least the call's duration, so it may only raise the
    // average.
    if ((isFailure || error.status === "canceled") && duration > this.#latency) {
      this.#recordLatency(duration, at);
    }
    if (error.status === "canceled") return;
    if (isFailure) {
      this.#isStopping ||= stops === true || errorReason(error) === "stopping";
      return this.#recordFailure({ error, duration, endpoint }, probe);
    }
    this.failing = !CALLER_ERRORS.has(error.status);
    // Do not let an error lower the latency. A node that fails fast must not look fast, or it would attract calls.
    this.#recordLatency(Math.max(duration, this.#latency || (this.failing ? FAILING_NODE_LATENCY : 0)), at);
    this.#recordResponse(endpoint);
  }

  #recordResponse(endpoint: string): void {
    this.#answeredAt = this.#respondedAt;
    if (this.#failures === undefined && this.#timeoutsByEndpoint === undefined) return;
    const wasEjected = this.ejectedUntilFor(endpoint) > 0;
    this.#failures = undefined;
    this.#isStopping = false;
    this.#timeoutsByEndpoint?.delete(endpoint);
    if (this.#timeoutsByEndpoint?.size === 0) this.#timeoutsByEndpoint = undefined;
    if (wasEjected) this.#ejectionChanged();
  }

  #recordFailure(call: FailedCall, probe: Probe | undefined): void {
    const { error, duration, endpoint } = call;
    const { clock, ejection, all } = this.#group;
    const now = clock.now();
    const beganAt = now - duration;
    const isTimeout = error.status === "deadline_exceeded";

    const methodTimeouts = isTimeout ? this.#timeoutsOf(endpoint, beganAt) : undefined;
    const ejectsMethod = methodTimeouts?.add(now, { isProbe: probe?.method ?? false, isEnough: false });
    const nodeFailures = isTimeout && this.#answeredAt > beganAt
      ? undefined
      : this.#failures ??= new Failures(ejection, beganAt);
    // One refusal is enough to eject the node if there is another node, because each further call to it would lose
    // time.
    const isEnough = isRefused(error) && all.length > 1;
    const ejectsNode = nodeFailures?.add(now, { isProbe: probe?.node ?? false, isEnough });

    // A node that was ejected for being slow counts as unreachable once a call fails with something other than a
    // timeout.
    const isGoneNow = this.#wasOnlySlow && !isTimeout;
    if (ejectsNode || isGoneNow) this.#wasOnlySlow = isTimeout;
    if (ejectsNode || ejectsMethod || isGoneNow) this.#ejectionChanged();
    if (ejectsNode) this.#reportEjection(nodeFailures!, call);
    else if (ejectsMethod) this.#reportEjection(methodTimeouts!, call);
  }

  #reportEjection(failures: Failures, { error, duration, endpoint }: FailedCall): void {
    let finding: Ejected["finding"] = this.#isStopping ? "stops" : "fail";
    if (error.status === "deadline_exceeded") {
      finding = this.#group.all.some((other) => other.#doesBetter(endpoint, failures.since))
        ? "slower"
        : "timeouts";
    }
    const ejectedEndpoint = failures === this.#failures ? undefined : endpoint;
    this.#group.ejected(this, { ms: failures.time, error, duration, endpoint: ejectedEndpoint, finding });
  }

  #timeoutsOf(endpoint: string, since: number): Failures {
    const timeouts = this.#timeoutsByEndpoint ??= new Map<string, Failures>();
    let failures = timeouts.get(endpoint);
    if (failures !== undefined) return failures;
    timeouts.set(endpoint, failures = new Failures(this.#group.ejection, since));
    if (timeouts.size > MAX_TRACKED_TIMEOUT_METHODS) {
      timeouts.delete(timeouts.keys().next().value!);
      this.#ejectionChanged();
    }
    return failures;
  }

  /** Whether the node has responded since the time `since`, and its last call of the endpoint has not timed out. */
  #doesBetter(endpoint: string, since: number): boolean {
    return this.#answeredAt >= since && this.#timeoutsByEndpoint?.has(endpoint) !== true;
  }

  #ejectionChanged(): void {
    this.ejectedUntil = this.#failures?.until ?? 0;
    for (const { until } of this.#timeoutsByEndpoint?.values() ?? []) {
      this.ejectedUntil = Math.max(this.ejectedUntil, until);
    }
    this.#group.healthChanged();
  }

  #recordLatency(duration: number, at: number | undefined): void {
    const now = at ?? this.#group.clock.now();
    // Count at least 1 ms since the previous response, so that responses in the same tick of the event loop have some
    // weight too.
    const elapsedMs = now - this.#respondedAt;
    const decayWeight = elapsedMs <= 1 ? MIN_SAMPLE_WEIGHT : 1 - Math.exp(-elapsedMs / LATENCY_WINDOW);
    // Give the first responses equal weight, because the very first may have included the wait for the connection.
    const weight = Math.max(decayWeight, 1 / ++this.#sampleCount);
    this.#latency += weight * (duration - this.#latency);
    this.#respondedAt = now;
  }
}

/** The statuses that blame the caller, and so say nothing about the health of the handler. */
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

/**
 * Whether an error shows a problem of the node rather than of the call. An error that a handler throws does not,
 * because it shows that the node is alive.
 */
function isNodeFailure(error: MuonError): boolean {
  if (isMisdirected(error)) return true;
  if (error.answered && !error.notProcessed) return false;
  return error.status === "unavailable" || error.status === "deadline_exceeded";
}

/**
 * Records the failed attempts of a call, and decides by the rules of `retries.ts` whether another attempt follows.
 *
 * @module
 */

import {
  type Attempt as AttemptSummary,
  errorReason,
  isMisdirected,
  isRefused,
  MuonError,
} from "../../base/model/errors.ts";
import { IDEMPOTENCY_KEY } from "../../base/model/idempotency.ts";
import type { Metadata } from "../../base/model/metadata.ts";
import type { Node } from "../../base/model/record/record.ts";
import { isRenewal } from "../../base/model/renewal.ts";
import type { Filter } from "../../base/model/selection.ts";
import { backoff } from "../../base/util/backoff.ts";
import type { Attempt } from "./attempt.ts";
import type { CallLifetime } from "./call_lifetime.ts";
import type { CallPlan } from "./client_core.ts";
import type { MadeCall } from "./made_calls.ts";
import { hasOneNode, hasUntriedNode } from "./pick_node.ts";
import { judgeRetry } from "./retries.ts";
import type { Route } from "./target.ts";

/** What {@link FailedAttempts} reads of its call. */
export interface RetriedCall {
  /** The endpoint's name and options, according to the node that was picked last. */
  readonly route: Route | undefined;
  /** The metadata of the call. */
  readonly metadata: Metadata;
  /** The deadline of the call. */
  readonly life: CallLifetime;
  /** Why the call ended early, if it did. */
  readonly ended: MuonError | undefined;
  /** A summary of the call, for statistics and logs. */
  readonly made: MadeCall;
}

/** The wait before a retry. */
export interface RetryPause {
  /** How long to wait, in ms. */
  readonly delay: number;
  /** Whether to read the registry again. After a refusal, it may know other nodes by now. */
  readonly refreshesNodes: boolean;
}

/** The attempts of a call that have failed. A call whose first attempt succeeds never creates this object. */
export class FailedAttempts {
  /** Ids of the nodes, for the selector. */
  tried: string[] | undefined = undefined;
  /** The attempts, for the call's error. */
  readonly attempts: AttemptSummary[] = [];
  /** Error of an attempt that may have run, and was repeated only because the call has an idempotency key. */
  doubt: MuonError | undefined = undefined;
  readonly #plan: CallPlan;
  readonly #call: RetriedCall;
  /** Retries that count towards the policy's limit. */
  #retries = 0;
  /** The 404 of a program behind the sidecar, whose handler may have run. */
  #notFound: MuonError | undefined = undefined;

  constructor(plan: CallPlan, call: RetriedCall) {
    this.#plan = plan;
    this.#call = call;
  }

  /** Whether the call would be retried if its connection broke now. */
  get mayRunAgain(): boolean {
    const { client: { policy }, options, target } = this.#plan;
    const { endpoint, idempotent } = this.#call.route!;
    if (!idempotent && !this.#usesIdempotencyKey) return false;
    return this.#retries < (options?.retries ?? policy.call(target.service, endpoint).retries);
  }

  /**
   * Records a failure, and returns when the call is to be retried.
   *
   * @param attempt The attempt that has failed, or `undefined` if no node was found.
   */
  nextRetry(attempt: Attempt | undefined, error: MuonError): "never" | "now" | RetryPause {
    const { client: { calls, policy, system }, options, target } = this.#plan;
    const call = this.#call;
    const hasFixedNode = hasOneNode(this.#plan);
    const isReroutedAfter404 = attempt !== undefined && this.#rerouteAfterSidecar404(attempt, error);
    const verdict = isReroutedAfter404 ? "anywhere" : judgeRetry(error, {
      idempotent: call.route?.idempotent === true,
      keyed: this.#usesIdempotencyKey,
      direct: hasFixedNode,
      isGrpc: attempt?.isGrpc === true,
    });
    if (
      // If no node was found, a retry does not help. The exception is a call whose earlier attempt had a node, because
      // a replacement for that node may still register.
      (attempt === undefined && this.tried === undefined) ||
      call.ended !== undefined || attempt?.inputUsed === true || call.life.left(system.clock.now()) <= 0 ||
      verdict === "never"
    ) return "never";
    // A move to a new connection does not count as a retry. Each connection has served other calls before it was
    // renewed, and the deadline limits the number of moves.
    if (isRenewal(error)) return "now";
    if (verdict === "with its key") this.doubt = error;
    if (isReroutedAfter404) this.#notFound = error;
    const { retries, backoff: first, maxBackoff: longest } = policy.call(
      target.service,
      call.route?.endpoint ?? target.endpoint,
    );
    const wasRefused = isRefused(error) || isReroutedAfter404;
    // Each node may refuse a call once without using up the call's retries.
    const isFreeRetry = attempt !== undefined && this.#add(attempt.node, error) && wasRefused &&
      !hasFixedNode && hasUntriedNode(this.#plan, this.tried);
    const isAllowed = isFreeRetry || this.#retries < (options?.retries ?? retries);
    if (!isAllowed || !calls.retry(call.made, error, attempt?.isStranded || isReroutedAfter404)) {
      if (attempt !== undefined) this.attempts.pop();
      return "never";
    }
    if (isFreeRetry) return "now";
    // Full jitter spreads the retries of many clients:
    // https://aws.amazon.com/blogs/architecture/exponential-backoff-and-jitter/
    const delay = system.random.next() * backoff({ first, longest }, ++this.#retries);
    return { delay, refreshesNodes: wasRefused };
  }

  /** Returns the call's error, given the error of its last attempt. */
  finalError(error: MuonError): MuonError {
    // Report a misdirected call as `unavailable`: another program now uses the address of a former node. A caller that
    // used the service's name needs to know only that the service is unavailable.
    const failure = this.#plan.options?.address === undefined && isMisdirected(error)
      ? new MuonError("unavailable", error.detail, { id: error.id, notProcessed: true, cause: error })
      : error;
    // If the last attempt did not run but an earlier attempt may have, return the error of the earlier attempt.
    return failure.notProcessed ? this.doubt ?? this.#notFound ?? failure : failure;
  }

  get #usesIdempotencyKey(): boolean {
    return this.#call.route?.keyed === true && this.#call.metadata.has(IDEMPOTENCY_KEY);
  }

  /** Adds an attempt. Returns whether it is the first that failed on this node. */
  #add(node: Node, error: MuonError): boolean {
    const tried = this.tried ??= [];
    const isFirst = !tried.includes(node.id);
    tried.push(node.id);
    this.attempts.push({ node: node.id, address: node.address, error: `[${error.status}] ${error.detail}` });
    return isFirst;
  }

  /**
   * Handles a 404 from a program behind the sidecar, which comes either from a handler that has run or from a version
   * that lacks the method. So only an idempotent call goes on. Excludes the node, and returns whether another is left.
   */
  #rerouteAfterSidecar404({ node, route }: Attempt, error: MuonError): boolean {
    if (!route.idempotent || errorReason(error) !== "plain_not_found" || !("sidecar" in node.metadata)) {
      return false;
    }
    const filter: Filter = { name: "after a 404", keep: (other) => other.node.id !== node.id };
    const { filters = [], weights } = this.#plan.added ?? {};
    this.#plan.added = { filters: [...filters, filter], weights };
    return hasUntriedNode(this.#plan, this.tried);
  }
}

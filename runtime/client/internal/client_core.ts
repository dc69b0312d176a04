/**
 * What the calls of a client share, and what a call needs to start.
 *
 * @module
 */

import type { CallOptions } from "../../base/model/call.ts";
import type { Codecs } from "../../codec/codecs.ts";
import type { Decision, PickContext } from "../../base/model/selection.ts";
import type { Handler, Invocation } from "../../base/model/interceptor.ts";
import type { Metadata } from "../../base/model/metadata.ts";
import type { Platform, System } from "../../base/system/platform.ts";
import type { PolicyProvider } from "../../base/model/policy_provider.ts";
import type { Pick, Selector } from "../../selector/selector.ts";
import type { TimerWheel } from "../../base/util/timer_wheel.ts";
import type { Connection } from "../../transport/transport.ts";
import type { MuonError } from "../../base/model/errors.ts";
import type { OpenSpan } from "../../base/model/span.ts";
import type { Traced } from "../../base/model/trace.ts";
import type { BalancedAddresses } from "./balanced_addresses.ts";
import type { Logger } from "../../base/log/log.ts";
import type { Site } from "./callers.ts";
import type { MadeCalls } from "./made_calls.ts";
import type { ConnectionPool } from "./connection_pool.ts";
import type { DeclaredMethods } from "./declared_methods.ts";
import type { PendingCall } from "../pending_call.ts";
import type { SignalCalls } from "./signal_calls.ts";
import type { Target } from "./target.ts";
import type { WantedNamespaces } from "./wanted_namespaces.ts";

/** A node in this process, and the connection to it. */
export interface NearPick extends Pick {
  /** Returns the connection to the node. */
  connection(): Promise<Connection>;
}

/** The nodes of this process. They take the calls of a service of which the registry knows no node. */
export interface OwnNodes {
  /** Whether this process serves a service. */
  serves(service: string): boolean;
  /** Waits a short time for the registry's lookup of such a service. It never rejects. */
  awaitLookup(service: string, lookup: Promise<void>): Promise<void>;
  /** Whether that lookup has found no node, and none since. Repeats it in the background from time to time. */
  isMissing(service: string): boolean;
  /** Picks a node that passes the filters. */
  pick(call: PickContext): NearPick | undefined;
}

/** What all calls of a client share. */
export interface ClientCore {
  /** The nodes of this process; `undefined` on the edge. */
  readonly own: OwnNodes | undefined;
  /** Picks a node ahead of the selector: one in this process while the process stops, or the node that muon asks. */
  near: ((call: PickContext) => NearPick | Pick | undefined) | undefined;
  /** Whether a call fails as soon as its node turns out to be gone, although it has no other. @default {false} */
  readonly endsWhenGone?: boolean;
  /** Returns a resource, for interceptors. */
  readonly use: Invocation["use"];
  /** Clock, random numbers and platform. */
  readonly system: System;
  /** Picks a node for each attempt. */
  readonly selector: Selector;
  /** Picks nodes for addresses with `dns+`. `undefined`: the platform resolves their names, as those of other addresses. */
  readonly balanced: BalancedAddresses | undefined;
  /** Returns the namespaces in which a call to a node may run. */
  readonly namespacesFor: WantedNamespaces;
  /** Open connections, shared by all calls. */
  readonly connections: ConnectionPool;
  /** The calls that only read an endless stream. A stop ends them, instead of waiting. */
  readonly endless: Set<{ disconnect(): void; cancel(error: MuonError): void }>;
  /** Asks nodes for the options of methods that no record lists. */
  readonly methods: DeclaredMethods;
  /** Codecs for inputs and responses, by content type. */
  readonly codecs: Codecs;
  /** The log of the process. */
  readonly log: Logger;
  /** Content type of inputs, if the call does not set one. */
  readonly contentType: string | undefined;
  /** Timeouts and retries. */
  readonly policy: PolicyProvider;
  /** Whether the user's own code chooses nodes or policies for every call. */
  readonly choosers: boolean;
  /** Counts and logs the calls. */
  readonly calls: MadeCalls;
  /** Creates the trace of a call if the connection does not derive one. */
  readonly traces: Traced;
  /** How the stack of an error gets the code that made the call. */
  readonly callers: Platform["callers"];
  /** Watches the deadlines of calls that wait for something other than the response. */
  readonly wheel: TimerWheel;
  /** Runs the call interceptors, then `ClientCall.run`. `undefined` if there are no such interceptors. */
  readonly aroundCall: Handler | undefined;
  /** Runs the attempt interceptors, then `ClientCall.send`. `undefined` if there are no such interceptors. */
  readonly aroundAttempt: Handler | undefined;
}

/** What the calls that a handler makes inherit from the call that it handles. */
export interface CallParent {
  /** Cancels the handler's calls too when it is aborted. */
  readonly signal: AbortSignal;
  /** Latest end of the handler's calls, in ms on the steady clock. */
  readonly deadline: number | undefined;
  /** Metadata that is forwarded to the handler's calls. */
  readonly forwarded: Metadata;
  /** Calls that the signal cancels. The client stores them here, because looking them up by the signal is slow. */
  calls?: SignalCalls | undefined;
  /** The span that records the handler's call; `undefined`: its trace is not sampled. */
  readonly span?: OpenSpan | undefined;
  /** The call as the interceptors of its service see it. */
  readonly invocation?: Invocation;
  /** Set if the handler's calls may be repeated much later, as those of a workflow's step. */
  readonly repeater?: CallRepeater | undefined;
  /** Why the handler has lost its right to write, as a canceled step has. A method never loses it. */
  readonly revocation?: MuonError | undefined;
}

/** What repeats a handler, and with it the handler's calls. */
export interface CallRepeater {
  /** Returns further metadata for a call that is being sent with an idempotency key of the handler's choice. */
  metadataForKey(): Readonly<Record<string, string>>;
}

/** What a call needs to start. */
export interface CallPlan {
  /** The client that makes the call. */
  readonly client: ClientCore;
  /** Endpoint to call. */
  readonly target: Target;
  /** One input, or a stream of inputs. */
  readonly input: unknown;
  /** Options that the caller passed. */
  readonly options: CallOptions | undefined;
  /** What the call's interceptors have added to the options. */
  added: { readonly filters: Invocation["filters"]; readonly weights: Invocation["weights"] } | undefined;
  /** The call whose handler makes this one. */
  readonly parent: CallParent | undefined;
  /** The object that the caller received. */
  readonly pending: PendingCall;
  /** Records the call; `undefined`: its trace is not sampled. */
  readonly span: {
    readonly explain: (decision: Decision) => void;
    /** Learns whether an attempt uses gRPC, and the endpoint's name on the wire. */
    sending(isGrpc: boolean, endpoint: string): void;
  } | undefined;
  /** The code that made the call, if the platform records it. */
  readonly site: Site | undefined;
}

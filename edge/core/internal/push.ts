/**
 * Receives the events that `muon os` pushes to the edge. The HTTP response is the acknowledgement of the event.
 *
 * @module
 */

import { verdictOf } from "../../../runtime/broker/broker.ts";
import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import { limitsOf } from "../../../runtime/base/model/policy.ts";
import type { Peer, Protocol } from "../../../runtime/base/http/host.ts";
import { redact } from "../../../runtime/base/log/redact.ts";
import { readBody } from "../../../runtime/base/http/body.ts";
import { fromBase64, text } from "../../../runtime/base/util/bytes.ts";
import type { EdgeSubscription } from "./events.ts";
import type { EdgeOptions } from "../options.ts";
import {
  PUSH_ROUTE,
  type PushedEvent,
  type PushRequest,
  type PushResponse,
  subscriptionName,
} from "../../bridge/wire.ts";
import type { EdgeInvocation } from "../invocation.ts";

export { subscriptionsOf } from "./events.ts";

/** The bytes that the limit of a request body allows for the headers of an event. */
const HEADER_ALLOWANCE = 1_048_576;

/** Options of {@link pushProtocol}. */
export interface PushOptions {
  /** The subscriptions of all services. */
  readonly subscriptions: readonly EdgeSubscription[];
  /** The options of the services. */
  readonly options: EdgeOptions;
  /** Returns the invocation that a request belongs to. */
  readonly invocationOf: (peer: Peer) => EdgeInvocation;
  /** Writes the services' records to the registry again. */
  readonly register: () => Promise<void>;
}

/**
 * Returns the protocol that receives pushed events. It must be mounted so that only callers who prove that they know
 * `MUON_EDGE_SECRET` can reach it.
 */
export function pushProtocol(
  { subscriptions, options, invocationOf, register }: PushOptions,
): Protocol {
  const bodyOptions = {
    limit: 2 * limitsOf(options.limits).maxMessage + HEADER_ALLOWANCE,
    what: "delivery",
    id: "muon.edge",
  } as const;
  const respond = async (
    pushRequest: PushRequest,
    invocation: EdgeInvocation,
    signal: AbortSignal,
  ): Promise<PushResponse> => {
    const { event } = pushRequest;
    const subscription = event &&
      subscriptions.find((candidate) =>
        candidate.service === event.service && subscriptionName(candidate) === event.subscription
      );
    if (subscription !== undefined) {
      return await deliverPushedEvent(subscription, event!, { visit: invocation, signal });
    }
    // Register again if asked to, or if the event is for an unknown subscription: then the record in the registry is
    // from another deployment.
    if (event !== undefined || pushRequest.register) await register();
    return { result: event === undefined ? "up" : "unknown" };
  };
  return {
    name: "push",
    matches: ({ method, path }) => method === PUSH_ROUTE.method && path === PUSH_ROUTE.path,
    async fetch(request, peer) {
      try {
        const pushRequest: PushRequest = JSON.parse(text(await readBody(request, bodyOptions)));
        return Response.json(await respond(pushRequest, invocationOf(peer), request.signal));
      } catch (error) {
        return Response.json({ message: messageOf(error) }, {
          status: error instanceof MuonError ? 413 : 400,
        });
      }
    },
  };
}

async function deliverPushedEvent(
  subscription: EdgeSubscription,
  { topic, attempt, canPostpone = false, message: { id, key, header, body } }: PushedEvent,
  { visit: invocation, signal }: { readonly visit: EdgeInvocation; readonly signal: AbortSignal },
): Promise<PushResponse> {
  const message = { id, key, header, body: fromBase64(body) };
  try {
    const delivery = { topic, attempt, message, signal };
    const verdict = verdictOf(await subscription.deliver(delivery, invocation, { postpone: canPostpone }));
    if (verdict === undefined) return { result: "handled" };
    return "retry" in verdict
      ? { result: "retry", delay: verdict.retry, counted: verdict.counted }
      : { result: "dead_letter", reason: verdict.deadLetter };
  } catch (error) {
    return { result: "failed", reason: redact(messageOf(error)) };
  }
}

/** Returns why `muon os` cannot push events to a service and what to configure, or `undefined` if it can push them. */
export function pushProblem(
  [first]: readonly EdgeSubscription[],
  has: {
    readonly calls: boolean;
    readonly registry: boolean;
    readonly place: boolean;
    readonly key: boolean;
  },
): string | undefined {
  const missingSetupHints = [
    has.calls ? [] : "add withCalls to the parts of leanEdge",
    has.registry ? [] : "set MUON_REGISTRY to the address of muon os",
    has.place ? [] : "set MUON_SERVER_ADVERTISE to the URL of this service",
    has.key ? [] : "set MUON_EDGE_SECRET here and for muon os",
  ].flat();
  if (first === undefined || missingSetupHints.length === 0) return undefined;
  return `The service "${first.service}" gets no events of "${first.topic}" from muon os: ${
    missingSetupHints.join(", and ")
  }`;
}

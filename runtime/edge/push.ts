/**
 * Takes the events that `muon os` pushes. The response is the acknowledgement.
 *
 * @module
 */

import { verdictOf } from "../broker/broker.ts";
import { messageOf, MuonError } from "../model/errors.ts";
import { limitsOf } from "../model/policy.ts";
import type { Peer, Protocol } from "../system/host.ts";
import { redactError } from "../system/redact.ts";
import { readBody } from "../util/body.ts";
import { fromBase64, text } from "../util/bytes.ts";
import type { EdgeSubscription } from "./events.ts";
import type { EdgeOptions } from "./options.ts";
import {
  PUSH,
  type PushedEvent,
  type PushRequest,
  type PushResponse,
  subscriptionName,
} from "./push_wire.ts";
import type { Visit } from "./visit.ts";

export { subscriptionsOf } from "./events.ts";

/** Room for the headers of an event, in bytes. */
const HEADERS = 1_048_576;

/** Options of {@link pushProtocol}. */
export interface PushOptions {
  /** The subscriptions of all services. */
  readonly subscriptions: readonly EdgeSubscription[];
  /** The options of the services. */
  readonly options: EdgeOptions;
  /** Returns the visit of a request. */
  readonly visitOf: (peer: Peer) => Visit;
  /** Writes the records anew. */
  readonly register: () => Promise<void>;
}

/** Returns the protocol. Only callers with a proof may reach it. */
export function pushProtocol({ subscriptions, options, visitOf, register }: PushOptions): Protocol {
  const reading = {
    limit: 2 * limitsOf(options.limits).maxMessage + HEADERS,
    what: "delivery",
    id: "muon.edge",
  } as const;
  const respond = async (asked: PushRequest, visit: Visit, signal: AbortSignal): Promise<PushResponse> => {
    const { event } = asked;
    const subscription = event &&
      subscriptions.find((one) =>
        one.service === event.service && subscriptionName(one) === event.subscription
      );
    if (subscription !== undefined) return await deliver(subscription, event!, { visit, signal });
    // The record is of another deployment.
    if (event !== undefined || asked.register) await register();
    return { result: event === undefined ? "up" : "unknown" };
  };
  return {
    name: "push",
    matches: ({ method, path }) => method === PUSH.method && path === PUSH.path,
    async fetch(request, peer) {
      try {
        const asked: PushRequest = JSON.parse(text(await readBody(request, reading)));
        return Response.json(await respond(asked, visitOf(peer), request.signal));
      } catch (error) {
        return Response.json({ message: messageOf(error) }, {
          status: error instanceof MuonError ? 413 : 400,
        });
      }
    },
  };
}

async function deliver(
  subscription: EdgeSubscription,
  { topic, attempt, canPostpone = false, message: { id, key, header, body } }: PushedEvent,
  { visit, signal }: { readonly visit: Visit; readonly signal: AbortSignal },
): Promise<PushResponse> {
  const message = { id, key, header, body: fromBase64(body) };
  try {
    const delivery = { topic, attempt, message, signal };
    const verdict = verdictOf(await subscription.deliver(delivery, visit, { postpone: canPostpone }));
    if (verdict === undefined) return { result: "handled" };
    return "retry" in verdict
      ? { result: "retry", delay: verdict.retry, counted: verdict.counted }
      : { result: "dead_letter", reason: verdict.deadLetter };
  } catch (error) {
    return { result: "failed", reason: redactError(messageOf(error)) };
  }
}

/** Returns why no event can be pushed to a service, with what to add; `undefined` if they can. */
export function pushProblem(
  [first]: readonly EdgeSubscription[],
  has: {
    readonly calls: boolean;
    readonly registry: boolean;
    readonly place: boolean;
    readonly key: boolean;
  },
): string | undefined {
  const missing = [
    has.calls ? [] : "add withCalls to the parts of leanEdge",
    has.registry ? [] : "set MUON_REGISTRY to the address of muon os",
    has.place ? [] : "set MUON_SERVER_ADVERTISE to the URL of this service",
    has.key ? [] : "set MUON_EDGE_SECRET here and for muon os",
  ].flat();
  if (first === undefined || missing.length === 0) return undefined;
  return `The service "${first.service}" gets no events of "${first.topic}" from muon os: ${
    missing.join(", and ")
  }`;
}

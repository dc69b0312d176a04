/**
 * The HTTP endpoints through which an operator inspects and manages dead letters, delayed events and workflow runs.
 *
 * @module
 */

import type { Broker, DeadLetters } from "../../../runtime/broker/broker.ts";
import type { EdgeCore } from "../../core/core.ts";
import {
  deliverNow,
  listDeadLetters,
  listDelayedEvents,
  redriveDeadLetters,
  removeDeadLetters,
  scheduledQueryOf,
} from "../../../runtime/events/operator.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { ownError } from "../../../runtime/base/model/own_errors.ts";
import { EdgeKey } from "../../../runtime/base/system/edge_key.ts";
import { httpStatusOf } from "../../../runtime/transport/http_calls.ts";

/** The path of the endpoint for dead letters. */
export const DEAD_LETTERS_PATH = "/.muon/dead-letters";
/** The path of the endpoint for delayed events. */
export const DELAYED_EVENTS_PATH = "/.muon/later";
/** The path of the endpoint for workflows. */
export const WORKFLOWS_PATH = "/.muon/workflows";
/** The minimum length of the operator token. */
const MIN_TOKEN_LENGTH = 16;

/** Checks the operator token of a request. Returns a 403 response, or `undefined` if the token is correct. */
export async function refuseWithoutOperatorToken(
  request: Request,
  { settings, parts }: EdgeCore,
): Promise<Response | undefined> {
  const token = settings.setting("operator_token")?.value ?? "";
  // Compare signatures instead of the tokens themselves, because signatures are compared in constant time.
  const key = new EdgeKey(DEAD_LETTERS_PATH, parts.system.clock);
  const givenSignature = await key.sign(request.headers.get("authorization") ?? "");
  if (token.length >= MIN_TOKEN_LENGTH && await key.verify(`Bearer ${token}`, givenSignature)) {
    return undefined;
  }
  const message =
    `Send the secret MUON_OPERATOR_TOKEN, of at least ${MIN_TOKEN_LENGTH} characters, as a bearer token`;
  return Response.json({ code: "permission_denied", message }, { status: 403 });
}

/** Handles a request for delayed events: `GET` lists them, and `POST` delivers one now. */
export async function manageDelayedEvents({ method, url }: Request, broker: Broker): Promise<Response> {
  const { topic, id } = Object.fromEntries(new URL(url).searchParams);
  const delayedEventStores = [{ name: "broker", messages: broker }];
  try {
    if (method === "GET") {
      return Response.json(
        await listDelayedEvents(delayedEventStores, scheduledQueryOf({ topic, id, limit: 100 })),
      );
    }
    if (method === "POST") {
      return Response.json({ delivered: await deliverNow(delayedEventStores, { topic, id }) });
    }
    throw ownError(
      "invalid_argument",
      "GET lists events for later. POST delivers one now, with ?topic=TOPIC&id=EVENT",
    );
  } catch (thrown) {
    const error = MuonError.from(thrown);
    return Response.json({ code: error.status, message: error.detail }, { status: httpStatusOf(error) });
  }
}

/**
 * Handles a request for dead letters: `GET` lists them. With `?id=`, `POST` delivers them again and `DELETE` deletes
 * them.
 */
export async function manageDeadLetters(
  { method, url }: Request,
  deadLetters: DeadLetters,
): Promise<Response> {
  const { searchParams } = new URL(url);
  const id = searchParams.get("id");
  const force = searchParams.get("force") === "true";
  if (method === "GET") return Response.json(await listDeadLetters(deadLetters));
  if (method === "POST" && id) return Response.json(await redriveDeadLetters(deadLetters, { id, force }));
  if (method === "DELETE" && id) {
    return Response.json({ removed: await removeDeadLetters(deadLetters, { id }) });
  }
  const message =
    "GET lists dead letters. POST delivers them again, and DELETE deletes them, with ?id=EVENT or ?id=all";
  return Response.json({ code: "invalid_argument", message }, { status: 400 });
}

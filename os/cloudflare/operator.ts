/**
 * The paths at which an operator sees and steers dead letters, events for later, and the runs of workflows.
 *
 * @module
 */

import type { Broker, DeadLetters } from "../../runtime/broker/broker.ts";
import type { EdgeCore } from "../../runtime/edge/core.ts";
import { listLetters, redriveLetters, removeLetters } from "../../runtime/events/dead_letters.ts";
import { deliverNow, listLater, scheduledQueryOf } from "../../runtime/events/later_events.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { ownError } from "../../runtime/model/own_errors.ts";
import { EdgeKey } from "../../runtime/system/edge_key.ts";
import { httpStatusOf } from "../../runtime/transport/http/errors.ts";

/** What the paths begin with. */
export const LETTERS = "/.muon/dead-letters";
/** The path for events for later. */
export const LATER = "/.muon/later";
/** The path for workflows. */
export const WORKFLOWS = "/.muon/workflows";
/** The shortest token. */
const SHORTEST = 16;

/** Returns the response that refuses a request, or `undefined` if it has the token. */
export async function refusalOf(
  request: Request,
  { settings, parts }: EdgeCore,
): Promise<Response | undefined> {
  const token = settings.setting("operator_token")?.value ?? "";
  // Signatures are compared in constant time.
  const key = new EdgeKey(LETTERS, parts.system.clock);
  const given = await key.sign(request.headers.get("authorization") ?? "");
  if (token.length >= SHORTEST && await key.verify(`Bearer ${token}`, given)) return undefined;
  const message =
    `Send the secret MUON_OPERATOR_TOKEN, of at least ${SHORTEST} characters, as a bearer token`;
  return Response.json({ code: "permission_denied", message }, { status: 403 });
}

/** Responds to `GET`, which lists events for later, and to `POST`, which delivers one now. */
export async function manageLater({ method, url }: Request, broker: Broker): Promise<Response> {
  const { topic, id } = Object.fromEntries(new URL(url).searchParams);
  const keepers = [{ name: "broker", messages: broker }];
  try {
    if (method === "GET") {
      return Response.json(await listLater(keepers, scheduledQueryOf({ topic, id, limit: 100 })));
    }
    if (method === "POST") return Response.json({ delivered: await deliverNow(keepers, { topic, id }) });
    throw ownError(
      "invalid_argument",
      "GET lists events for later. POST delivers one now, with ?topic=TOPIC&id=EVENT",
    );
  } catch (thrown) {
    const error = MuonError.from(thrown);
    return Response.json({ code: error.status, message: error.detail }, { status: httpStatusOf(error) });
  }
}

/** Responds to `GET`, and to `POST` or `DELETE` with `?id=`. */
export async function manageLetters({ method, url }: Request, letters: DeadLetters): Promise<Response> {
  const id = new URL(url).searchParams.get("id");
  if (method === "GET") return Response.json(await listLetters(letters));
  if (method === "POST" && id) return Response.json(await redriveLetters(letters, { id }));
  if (method === "DELETE" && id) return Response.json({ removed: await removeLetters(letters, { id }) });
  const message =
    "GET lists dead letters. POST delivers them again, and DELETE deletes them, with ?id=EVENT or ?id=all";
  return Response.json({ code: "invalid_argument", message }, { status: 400 });
}

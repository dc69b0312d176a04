/**
 * The paths at which an operator lists dead letters, delivers them again, and deletes them, and sees and steers the runs
 * of workflows.
 *
 * @module
 */

import type { DeadLetters } from "../../runtime/broker/broker.ts";
import type { EdgeCore } from "../../runtime/edge/core.ts";
import { listLetters, redriveLetters, removeLetters } from "../../runtime/events/dead_letters.ts";
import { EdgeKey } from "../../runtime/system/edge_key.ts";

/** What the paths begin with. */
export const LETTERS = "/.muon/dead-letters";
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

/** Responds to `GET`, and to `POST` or `DELETE` with `?id=`. */
export async function manageLetters({ method, url }: Request, letters: DeadLetters): Promise<Response> {
  const id = new URL(url).searchParams.get("id");
  if (method === "GET") return Response.json(await listLetters(letters));
  if (method === "POST" && id) return Response.json(await redriveLetters(letters, id));
  if (method === "DELETE" && id) return Response.json({ removed: await removeLetters(letters, id) });
  const message =
    "GET lists dead letters. POST delivers them again, and DELETE deletes them, with ?id=EVENT or ?id=all";
  return Response.json({ code: "invalid_argument", message }, { status: 400 });
}

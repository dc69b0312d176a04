/**
 * Asks one node for its readiness or its counters.
 *
 * @module
 */

import type { Caller } from "../../runtime/model/context.ts";
import { isMisdirected, MuonError, textOf } from "../../runtime/model/errors.ts";
import { isObject } from "../../runtime/model/record/record.ts";
import { callTo, isOnEdge, lacksEndpoint, nameOf, type Place } from "../nodes/places.ts";
import type { NodeHealth, NodeStats } from "./monitor.ts";

/** How long a node has to respond, in ms: one second, after the second that its own checks may take. */
const TIMEOUT = 2_000;
/** Limits for what a node reports: failing checks, and characters of a text. */
const MOST = { checks: 20, characters: 300 };

/** The result of a check. */
export type Finding = Pick<NodeHealth, "state" | "failing">;

/** Checks a node. If it does not respond, asks once more: one lost call is no reason for an alert. */
export async function checkNode(caller: Caller, place: Place, signal: AbortSignal): Promise<Finding> {
  const once = async (): Promise<Finding> => {
    // Go Micro's nodes have only `Debug.Health`, or no `Debug` at all.
    const endpoint = place.node.metadata.server === "muon" ? "Debug.Ready" : "Debug.Health";
    try {
      const { failing: checks, status = "ok" } = await ask(caller, place, { endpoint, signal });
      const failing = Object.entries(isObject(checks) ? checks : status === "ok" ? {} : { service: status });
      return {
        state: failing.length === 0 ? "up" : "not ready",
        failing: Object.fromEntries(failing.slice(0, MOST.checks).map((pair) => pair.map(short))),
      };
    } catch (thrown) {
      const error = MuonError.from(thrown);
      // Another program may listen on the port of a dead node.
      const responded = error.answered && !isMisdirected(error) && error.status !== "deadline_exceeded";
      // Without its secret, that is all that the edge tells.
      const isClosed = isOnEdge(place.node) && error.status === "permission_denied";
      if (responded && (isClosed || lacksEndpoint(error))) return { state: "up", failing: {} };
      return { state: responded ? "not ready" : "silent", failing: { response: short(error.detail) } };
    }
  };
  const first = await once();
  return first.state === "silent" ? await once() : first;
}

/** Reads the counters of a node. Never rejects. */
export async function statsOf(caller: Caller, place: Place, signal: AbortSignal): Promise<NodeStats> {
  try {
    const all = await ask(caller, place, { endpoint: "Debug.Stats", signal });
    // Go Micro sends numbers as texts, and leaves out those that are 0.
    const count = (name: string) => Number.isFinite(Number(all[name])) ? Number(all[name]) : 0;
    const stats = {
      uptime: count("uptime"),
      requests: count("requests"),
      errors: count("errors"),
      inflight: count("inflight"),
    };
    return { ...nameOf(place), stats: all.cpu === undefined ? stats : { ...stats, cpu: count("cpu") } };
  } catch (error) {
    return { ...nameOf(place), error: short(MuonError.from(error).detail) };
  }
}

async function ask(
  caller: Caller,
  { record, node }: Place,
  { endpoint, signal }: { readonly endpoint: string; readonly signal: AbortSignal },
): Promise<Readonly<Record<string, unknown>>> {
  const response = await caller.call(record.name, endpoint, undefined, {
    ...callTo(node),
    timeout: TIMEOUT,
    signal,
  });
  return isObject(response) ? response : {};
}

function short(value: unknown): string {
  return textOf(value).slice(0, MOST.characters);
}

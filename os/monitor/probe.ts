/**
 * Queries one node for its readiness or its counters.
 *
 * @module
 */

import type { Caller } from "../../runtime/base/model/context.ts";
import { isMisdirected, MuonError, textOf } from "../../runtime/base/model/errors.ts";
import { isObject } from "../../runtime/base/model/record/record.ts";
import {
  directCallOptions,
  isOnEdge,
  lacksEndpoint,
  nodeNameOf,
  type RegisteredNode,
} from "../shared/registered_nodes.ts";
import type { NodeHealth, NodeStats } from "./monitor.ts";

/** How long a node has to respond, in ms. This allows one second for the node's own checks, and one more for the call. */
const PROBE_TIMEOUT = 2_000;
/** Limits on what a node reports: the number of failing checks, and the number of characters in each text. */
const REPORT_LIMITS = { checks: 20, characters: 300 };

/** The result of a check. */
export type Finding = Pick<NodeHealth, "state" | "failing">;

/**
 * Checks a node's readiness. If the node does not respond, tries once more, because one lost call is no reason for an
 * alert.
 */
export async function checkNode(
  caller: Caller,
  registeredNode: RegisteredNode,
  signal: AbortSignal,
): Promise<Finding> {
  const checkOnce = async (): Promise<Finding> => {
    // Go Micro's nodes have only `Debug.Health`, or no `Debug` at all.
    const endpoint = registeredNode.node.metadata.server === "muon" ? "Debug.Ready" : "Debug.Health";
    try {
      const { failing: checks, status = "ok" } = await callDebugEndpoint(caller, registeredNode, {
        endpoint,
        signal,
      });
      const failingChecks = Object.entries(
        isObject(checks) ? checks : status === "ok" ? {} : { service: status },
      );
      return {
        state: failingChecks.length === 0 ? "up" : "not ready",
        failing: Object.fromEntries(
          failingChecks.slice(0, REPORT_LIMITS.checks).map((pair) => pair.map(toTruncatedText)),
        ),
      };
    } catch (thrown) {
      const error = MuonError.from(thrown);
      // A response from another program does not count: it may listen on the port of a dead node.
      const hasResponded = error.answered && !isMisdirected(error) && error.status !== "deadline_exceeded";
      // A service on the edge responds only with `permission_denied` to a caller without its secret, so that counts as
      // up.
      const isEdgeRefusal = isOnEdge(registeredNode.node) && error.status === "permission_denied";
      if (hasResponded && (isEdgeRefusal || lacksEndpoint(error))) return { state: "up", failing: {} };
      return {
        state: hasResponded ? "not ready" : "silent",
        failing: { response: toTruncatedText(error.detail) },
      };
    }
  };
  const firstFinding = await checkOnce();
  return firstFinding.state === "silent" ? await checkOnce() : firstFinding;
}

/** Reads the counters of a node. Never rejects. */
export async function statsOf(
  caller: Caller,
  registeredNode: RegisteredNode,
  signal: AbortSignal,
): Promise<NodeStats> {
  try {
    const response = await callDebugEndpoint(caller, registeredNode, { endpoint: "Debug.Stats", signal });
    // Convert each counter, because Go Micro sends numbers as strings, and leaves out those that are 0.
    const countOf = (name: string) => Number.isFinite(Number(response[name])) ? Number(response[name]) : 0;
    const stats = {
      uptime: countOf("uptime"),
      requests: countOf("requests"),
      errors: countOf("errors"),
      inflight: countOf("inflight"),
    };
    return {
      ...nodeNameOf(registeredNode),
      stats: response.cpu === undefined ? stats : { ...stats, cpu: countOf("cpu") },
    };
  } catch (error) {
    return { ...nodeNameOf(registeredNode), error: toTruncatedText(MuonError.from(error).detail) };
  }
}

async function callDebugEndpoint(
  caller: Caller,
  { record, node }: RegisteredNode,
  { endpoint, signal }: { readonly endpoint: string; readonly signal: AbortSignal },
): Promise<Readonly<Record<string, unknown>>> {
  const response = await caller.call(record.name, endpoint, undefined, {
    ...directCallOptions(node),
    timeout: PROBE_TIMEOUT,
    signal,
  });
  return isObject(response) ? response : {};
}

function toTruncatedText(value: unknown): string {
  return textOf(value).slice(0, REPORT_LIMITS.characters);
}

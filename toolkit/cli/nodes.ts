/**
 * Calls each node of a service directly, and collects the responses.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import {
  isWebServer,
  lacksEndpoint,
  pinToNodeOptions,
  queryEachNode,
  type RegisteredNode,
  registeredNodesOf,
} from "../../os/shared/registered_nodes.ts";
import type { ServiceRecord } from "../../plugin.ts";
import {
  type CommandLineWithTimeout,
  type DescribedRecord,
  describeRecord,
} from "../inspect/describe_record.ts";
import { isUnlisted } from "../../web/gateway/unlisted_methods.ts";

export { type DescribedRecord, describeRecord, pinToNodeOptions };

/** The default timeout for a node's response, in ms. */
const NODE_TIMEOUT = 2_000;

/** The result of calling one node: its response, or an error. */
export interface NodeResponse<T> extends RegisteredNode {
  /** The node's response, if the call succeeded. */
  readonly value?: T;
  /** The error, if the call failed. */
  readonly error?: MuonError;
  /** Duration of the call, in ms. */
  readonly ms: number;
}

/** Calls an endpoint on every node directly, and returns the response or error of each node. */
export async function callEachNode<T>(
  commandLine: CommandLineWithTimeout,
  records: readonly ServiceRecord[],
  { endpoint, signal, warm: warmsUpConnection = false, patience: defaultTimeout = NODE_TIMEOUT }: {
    readonly endpoint: string;
    readonly signal: AbortSignal;
    /** Whether to call twice and time only the second call, because the first call also opens the connection. */
    readonly warm?: boolean;
    /** The timeout of each call if `--timeout` is not set, in ms. */
    readonly patience?: number;
  },
): Promise<readonly NodeResponse<T>[]> {
  const mesh = await commandLine.caller();
  const { clock } = commandLine.system;
  const timeout = commandLine.flags.timeout ?? defaultTimeout;
  return await queryEachNode(registeredNodesOf(records), async ({ record, node }) => {
    const callNode = () =>
      mesh.call<T>(record.name, endpoint, undefined, { ...pinToNodeOptions(node), timeout, signal });
    let startedAt = clock.now();
    try {
      let responseBody = await callNode();
      if (warmsUpConnection) {
        startedAt = clock.now();
        responseBody = await callNode();
      }
      return { record, node, value: responseBody, ms: clock.now() - startedAt };
    } catch (error) {
      signal.throwIfAborted();
      return { record, node, error: MuonError.from(error), ms: clock.now() - startedAt };
    }
  });
}

/**
 * Returns whether a node responded. An error that says that the node has no `Debug` endpoint counts as a response,
 * because the nodes of some Go Micro versions lack it.
 */
export function isAlive({ node, error }: NodeResponse<unknown>): boolean {
  if (error === undefined || lacksEndpoint(error)) return true;
  return isWebServer(node) && MuonError.from(error.cause ?? error).code === 404;
}

/** Returns a short text that says why a call to a node failed. */
export function shortReasonOf({ status, detail: errorMessage }: MuonError): string {
  const reason = errorMessage.slice(errorMessage.lastIndexOf(": ") + 1).trim();
  return reason.length > 0 && reason.length < 60 ? `${status}: ${reason}` : status;
}

/**
 * Returns the records with their methods filled in. A service's nodes are queried only if the registry does not list
 * its methods.
 */
export function withAllMethods(
  commandLine: Parameters<typeof describeRecord>[0],
  records: readonly ServiceRecord[],
  signal: AbortSignal,
): Promise<ServiceRecord[]> {
  return Promise.all(
    records.map((record) => isUnlisted(record) ? describeRecord(commandLine, record, signal) : record),
  );
}

/** Returns a node's record without its other nodes, so that a query of that record reaches only this node. */
export function recordWithOnlyNode({ record, node }: RegisteredNode): ServiceRecord {
  return { ...record, nodes: [node] };
}

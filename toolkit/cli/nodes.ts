/**
 * Asks each node of a service by itself.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import type { CommandLine } from "../process/command_line.ts";
import { askEach, isWebServer, lacksEndpoint, placesOf, toNode } from "../../os/nodes/places.ts";
import type { Node, ServiceRecord } from "../../plugin.ts";
import { type Described, describeRecord } from "../inspect/describe_record.ts";
import { isUnlisted } from "../../web/gateway/unlisted_methods.ts";

export { type Described, describeRecord, toNode };

/** How long a node has to answer, in ms. */
const PATIENCE = 2_000;

/** What one node said. */
export interface NodeAnswer<T> {
  /** The record that contains it. */
  readonly record: ServiceRecord;
  /** The node. */
  readonly node: Node;
  /** Its answer. */
  readonly value?: T;
  /** Why there is none. */
  readonly error?: MuonError;
  /** How long it took, in ms. */
  readonly ms: number;
}

/**
 * Calls an endpoint of every node, each directly.
 *
 * @param ask Calls; by default the endpoint once.
 */
export async function eachNode<T>(
  line: CommandLine<{ readonly timeout: { readonly type: "duration"; readonly help: string } }>,
  records: readonly ServiceRecord[],
  { endpoint, signal, warm = false, patience = PATIENCE }: {
    readonly endpoint: string;
    readonly signal: AbortSignal;
    /** Whether a second call is timed, as the first one connects. */
    readonly warm?: boolean;
    /** How long a node has to answer if there is no `--timeout`, in ms. */
    readonly patience?: number;
  },
): Promise<readonly NodeAnswer<T>[]> {
  const mesh = await line.caller();
  const { clock } = line.system;
  const timeout = line.flags.timeout ?? patience;
  return await askEach(placesOf(records), async ({ record, node }) => {
    const call = () => mesh.call<T>(record.name, endpoint, undefined, { ...toNode(node), timeout, signal });
    let started = clock.now();
    try {
      let value = await call();
      if (warm) {
        started = clock.now();
        value = await call();
      }
      return { record, node, value, ms: clock.now() - started };
    } catch (error) {
      signal.throwIfAborted();
      return { record, node, error: MuonError.from(error), ms: clock.now() - started };
    }
  });
}

/** Whether a node answered, if only that it has no `Debug`, as Go Micro's of some versions have none. */
export function isAlive({ node, error }: NodeAnswer<unknown>): boolean {
  if (error === undefined || lacksEndpoint(error)) return true;
  return isWebServer(node) && MuonError.from(error.cause ?? error).code === 404;
}

/** Why a node did not answer, in a few words. */
export function reasonOf({ status, detail }: MuonError): string {
  const reason = detail.slice(detail.lastIndexOf(": ") + 1).trim();
  return reason.length > 0 && reason.length < 60 ? `${status}: ${reason}` : status;
}

/** Returns the records with their methods. The nodes are asked only if the registry does not know them. */
export function withAllMethods(
  line: Parameters<typeof describeRecord>[0],
  records: readonly ServiceRecord[],
  signal: AbortSignal,
): Promise<ServiceRecord[]> {
  return Promise.all(
    records.map((record) => isUnlisted(record) ? describeRecord(line, record, signal) : record),
  );
}

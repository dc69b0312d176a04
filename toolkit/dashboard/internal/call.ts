/**
 * Makes the test calls that a user sends from the dashboard's page.
 *
 * @module
 */

import { randomBytes } from "node:crypto";
import type { CommandLine } from "../../process/command_line.ts";
import { type CallOptions, type Decision, type Mesh, MuonError } from "../../../mod.ts";
import { isOsService } from "../../../os/auth/auth.ts";
import { osCredentials } from "../../../os/auth/credentials.ts";
import { declaredOf } from "../../../runtime/base/model/declared_detail.ts";
import { registeredNodesOf } from "../../../os/shared/registered_nodes.ts";
import type { CommandLineWithTimeout } from "../../inspect/describe_record.ts";
import { nodesKnowingFields } from "../../inspect/knowing_nodes.ts";
import { fromTypedJson } from "../../inspect/typed_input.ts";
import { pinToNodeOptions, recordWithOnlyNode } from "../../cli/nodes.ts";
import { findNode, findService } from "../../cli/services.ts";
import { jsonLine, jsonText } from "../../cli/view/json.ts";
import { redactedError } from "../../../runtime/base/model/outside_error.ts";
import { objectOrEmpty } from "../stats.ts";
import { toHex } from "../../../runtime/base/util/bytes.ts";

/** The line width, in columns, for the JSON values that the page shows. */
const JSON_WIDTH = 48;

/** An event in a test call. Each event is sent to the page as one line of the response. */
export type CallEvent =
  /** The first event, so that a call which the user stops also has a link: the id of the call's trace. */
  | { readonly trace: string }
  /** How the node was picked. */
  | { readonly decision: Decision }
  /** A value that the endpoint returned, as readable JSON. */
  | { readonly value: string }
  /** The name of a declared error, and its data as readable JSON. The error itself follows in the final event. */
  | { readonly declared: { readonly type: string; readonly data?: string } }
  /** The final event: the error if the call failed, and the call's duration in ms. */
  | { readonly error?: unknown; readonly ms: number };

/**
 * Calls an endpoint on a node that knows all fields of the input, and streams the response as one {@link CallEvent} per
 * line.
 *
 * @param request The page's request. It has `service`, `endpoint`, and `input` (or `inputs`, for a stream). `node` is a
 *   prefix of the id of the node to call. `token` replaces this process's token. `asJson` sends JSON, from which the
 *   node restores dates and bytes.
 * @param signal Cancels the call.
 * @throws {MuonError} `invalid_argument`, if a field of the request is missing or invalid.
 */
export async function streamTestCall(
  line: CommandLine,
  request: unknown,
  signal: AbortSignal,
): Promise<Response> {
  const { service, endpoint, input, inputs, node, asJson, token = "" } = objectOrEmpty(request);
  if (typeof service !== "string" || typeof endpoint !== "string") {
    throw new MuonError("invalid_argument", "service and endpoint must be texts");
  }
  if (typeof token !== "string" || !/^[ -~]*$/.test(token)) {
    throw new MuonError("invalid_argument", "the token must be printable ASCII");
  }
  const mesh = await line.mesh();
  const chosenNode = typeof node === "string" && node !== ""
    ? findNode(await findService(mesh.registry, service, signal), node)
    : undefined;
  const traceId = toHex(randomBytes(16));
  // Mark the trace as sampled, so that all services record their spans and the page can show the trace.
  const metadata = { traceparent: `00-${traceId}-${toHex(randomBytes(8))}-01` };
  const { clock } = line.system;
  const disconnectController = new AbortController();

  async function* run(service: string, endpoint: string): AsyncGenerator<CallEvent> {
    let startedAt = clock.now();
    const decisions: Decision[] = [];
    const drainDecisions = function* () {
      for (const decision of decisions.splice(0)) yield { decision };
    };
    let error: unknown;
    try {
      const typedInputs: readonly unknown[] = Array.isArray(inputs) ? inputs : [input];
      // The call itself reports a service that is missing.
      const records = await findService(mesh.registry, service, signal).catch(() => []);
      // Ask each node, because a deployment may change a schema and keep the version.
      const candidates = registeredNodesOf(records)
        .filter(({ node }) => chosenNode === undefined || node.id === chosenNode.id).map(recordWithOnlyNode);
      const { filters, description } = await nodesKnowingFields(line as CommandLineWithTimeout, candidates, {
        endpoint,
        inputs: typedInputs,
        signal,
      });
      // JSON cannot carry a set or a map, so such an input is converted here.
      const schema = description?.inputAsJson;
      const values = schema ? typedInputs.map((each) => fromTypedJson(each, schema)) : typedInputs;
      yield { trace: traceId };
      startedAt = clock.now();
      const call = mesh.call(service, endpoint, Array.isArray(inputs) ? toAsyncIterable(values) : values[0], {
        ...chosenNode ? pinToNodeOptions(chosenNode) : { filters },
        ...asJson === true && !schema && { contentType: "application/json" },
        ...token === ""
          ? tokenCallOptions(mesh, service)
          : { credentials: () => ({ authorization: `Bearer ${token}` }) },
        metadata,
        signal: AbortSignal.any([signal, disconnectController.signal]),
        explain: (decision) => void decisions.push(decision),
      });
      for await (const value of call) {
        yield* drainDecisions();
        yield { value: jsonText(value ?? null, JSON_WIDTH) };
      }
    } catch (thrown) {
      error = redactedError(thrown);
    }
    yield* drainDecisions();
    const { type, data } = declaredOf(error) ?? {};
    if (type !== undefined) {
      yield { declared: { type, ...data !== undefined && { data: jsonText(data, JSON_WIDTH) } } };
    }
    yield { ...(error === undefined ? {} : { error }), ms: clock.now() - startedAt };
  }

  const events = run(service, endpoint);
  const encoder = new TextEncoder();
  const body = new ReadableStream<Uint8Array>({
    async pull(controller) {
      const { value, done } = await events.next();
      if (done) controller.close();
      else controller.enqueue(encoder.encode(`${jsonLine(value)}\n`));
    },
    cancel() {
      disconnectController.abort();
    },
  });
  return new Response(body, {
    headers: { "content-type": "application/x-ndjson", "cache-control": "no-store" },
  });
}

/**
 * Returns the call options that send this process's token, if it has one. Calls to the services of `muon os` get no
 * credentials, because the key file would give every visitor of the page the owner's rights.
 */
export function tokenCallOptions(mesh: Mesh, service: string): CallOptions {
  return isOsService(service) ? {} : { credentials: mesh.use(osCredentials) };
}

async function* toAsyncIterable(values: readonly unknown[]): AsyncGenerator<unknown> {
  for (const value of values) yield await Promise.resolve(value);
}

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
import type { Node } from "../../../plugin.ts";
import type { Schema } from "../../../runtime/base/schema/json_shape.ts";
import { type CommandLineWithTimeout, describeRecord } from "../../inspect/describe_record.ts";
import { checkFields } from "../../inspect/unknown_fields.ts";
import { pinToNodeOptions } from "../../cli/nodes.ts";
import { findNode, findService } from "../../cli/services.ts";
import { jsonLine, jsonText } from "../../cli/view/json.ts";
import { redactedError } from "../../../runtime/base/model/outside_error.ts";
import { objectOrEmpty } from "../stats.ts";
import { toHex } from "../../../runtime/base/util/bytes.ts";

/** The line width, in columns, for the JSON values that the page shows. */
const JSON_WIDTH = 48;

/** An event in a test call. Each event is sent to the page as one line of the response. */
export type CallEvent =
  /** How the node was picked. */
  | { readonly decision: Decision }
  /** A value that the endpoint returned, as readable JSON. */
  | { readonly value: string }
  /** The name of a declared error, and its data as readable JSON. The error itself follows in the final event. */
  | { readonly declared: { readonly type: string; readonly data?: string } }
  /** The final event: the error if the call failed, the call's duration in ms, and the id of its trace. */
  | { readonly error?: unknown; readonly ms: number; readonly trace: string };

/**
 * Calls an endpoint, and streams the response as one {@link CallEvent} per line.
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

  async function* run(): AsyncGenerator<CallEvent> {
    const startedAt = clock.now();
    const decisions: Decision[] = [];
    const drainDecisions = function* () {
      for (const decision of decisions.splice(0)) yield { decision };
    };
    let error: unknown;
    try {
      const schema = await inputSchemaOf(line, {
        service: service as string,
        endpoint: endpoint as string,
        node: chosenNode,
        signal,
      });
      for (const item of Array.isArray(inputs) ? inputs : [input]) checkFields(item, schema);
      const callInput = Array.isArray(inputs) ? toAsyncIterable(inputs) : input;
      const call = mesh.call(service as string, endpoint as string, callInput, {
        ...chosenNode && pinToNodeOptions(chosenNode),
        ...asJson === true && { contentType: "application/json" },
        ...token === ""
          ? tokenCallOptions(mesh, service as string)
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
    yield { ...(error === undefined ? {} : { error }), ms: clock.now() - startedAt, trace: traceId };
  }

  const events = run();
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

/** Fetches the schema of an endpoint's input from the version of the chosen node, or else from the latest that has it. */
async function inputSchemaOf(
  line: CommandLine,
  { service, endpoint, node, signal }: {
    readonly service: string;
    readonly endpoint: string;
    readonly node: Node | undefined;
    readonly signal: AbortSignal;
  },
): Promise<Schema | null | undefined> {
  // The call itself reports a service that is missing.
  const records = await findService(await line.registry(), service, signal).catch(() => []);
  const record = records.findLast(({ nodes, endpoints }) =>
    node === undefined
      ? endpoints.length === 0 || endpoints.some(({ name }) => name === endpoint)
      : nodes.some(({ id }) => id === node.id)
  );
  const description = record &&
    (await describeRecord(line as CommandLineWithTimeout, record, signal)).describe;
  return description?.endpoints.find(({ name }) => name === endpoint)?.input;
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

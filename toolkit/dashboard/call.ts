/**
 * Makes the calls that somebody tries out on the page.
 *
 * @module
 */

import { randomBytes } from "node:crypto";
import type { CommandLine } from "../process/command_line.ts";
import { type CallOptions, type Decision, type Mesh, MuonError } from "../../mod.ts";
import { isOsService } from "../../os/auth/auth.ts";
import { osCredentials } from "../../os/auth/credentials.ts";
import { declaredOf } from "../../runtime/model/declared_detail.ts";
import { toNode } from "../cli/nodes.ts";
import { findNode, findService } from "../cli/services.ts";
import { jsonLine, jsonText } from "../cli/view/json.ts";
import { redactedError } from "../../web/gateway/outside_error.ts";
import { fields } from "./stats.ts";
import { toHex } from "../../runtime/util/bytes.ts";

/** Columns of a value on the page. */
const WIDTH = 48;

/** One line of the response: what happened. */
export type CallEvent =
  /** How the node was picked. */
  | { readonly decision: Decision }
  /** A value, as JSON for people. */
  | { readonly value: string }
  /** The name of a declared error, which follows, and its data as JSON for people. */
  | { readonly declared: { readonly type: string; readonly data?: string } }
  /** The end: why it failed, how long it took in ms, and the trace's id. */
  | { readonly error?: unknown; readonly ms: number; readonly trace: string };

/**
 * Calls an endpoint, and responds with a {@link CallEvent} a line, as they come.
 *
 * @param asked `service`, `endpoint`, `input`; `inputs` for a stream; `node`: the beginning of its id; `token`: replaces
 * that of this process; `asJson`: sends JSON, from which the node restores dates and bytes.
 * @param signal Cancels the call.
 * @throws {MuonError} `invalid_argument`, if something is missing.
 */
export async function tryCall(line: CommandLine, asked: unknown, signal: AbortSignal): Promise<Response> {
  const { service, endpoint, input, inputs, node, asJson, token = "" } = fields(asked);
  if (typeof service !== "string" || typeof endpoint !== "string") {
    throw new MuonError("invalid_argument", "service and endpoint must be texts");
  }
  if (typeof token !== "string" || !/^[ -~]*$/.test(token)) {
    throw new MuonError("invalid_argument", "the token must be printable ASCII");
  }
  const bearer = token.trim().replace(/^Bearer +/i, "");
  const mesh = await line.mesh();
  const chosen = typeof node === "string" && node !== ""
    ? toNode(findNode(await findService(mesh.registry, service, signal), node))
    : {};
  const trace = toHex(randomBytes(16));
  // A sampled trace: all services record what they do for it, so that the page can show it.
  const metadata = { traceparent: `00-${trace}-${toHex(randomBytes(8))}-01` };
  const { clock } = line.system;
  const left = new AbortController();

  async function* run(): AsyncGenerator<CallEvent> {
    const started = clock.now();
    const decisions: Decision[] = [];
    const news = function* () {
      for (const decision of decisions.splice(0)) yield { decision };
    };
    let error: unknown;
    try {
      const sent = Array.isArray(inputs) ? eachOf(inputs) : input;
      const call = mesh.call(service as string, endpoint as string, sent, {
        ...chosen,
        ...asJson === true && { contentType: "application/json" },
        ...bearer === ""
          ? tokenFor(mesh, service as string)
          : { credentials: () => ({ authorization: `Bearer ${bearer}` }) },
        metadata,
        signal: AbortSignal.any([signal, left.signal]),
        explain: (decision) => void decisions.push(decision),
      });
      for await (const value of call) {
        yield* news();
        yield { value: jsonText(value ?? null, WIDTH) };
      }
    } catch (thrown) {
      error = redactedError(thrown);
    }
    yield* news();
    const { type, data } = declaredOf(error) ?? {};
    if (type !== undefined) {
      yield { declared: { type, ...data !== undefined && { data: jsonText(data, WIDTH) } } };
    }
    yield { ...(error === undefined ? {} : { error }), ms: clock.now() - started, trace };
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
      left.abort();
    },
  });
  return new Response(body, {
    headers: { "content-type": "application/x-ndjson", "cache-control": "no-store" },
  });
}

/**
 * Returns the options that send this process's token, if it has one. The services of `muon os` get no credentials: the
 * key file would make every visitor of the page their owner.
 */
export function tokenFor(mesh: Mesh, service: string): CallOptions {
  return isOsService(service) ? {} : { credentials: mesh.use(osCredentials) };
}

async function* eachOf(values: readonly unknown[]): AsyncGenerator<unknown> {
  for (const value of values) yield await Promise.resolve(value);
}

/**
 * The server under test. Its handlers use only muon's public API. The comments in the runner's `service.proto` specify it.
 *
 * @module
 */

import { create } from "@bufbuild/protobuf";
import { type Any, anyPack } from "@bufbuild/protobuf/wkt";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { type Context, createService, MuonError, SILENT } from "../../../mod.ts";
import grpc from "../../../interop/grpc/grpc.ts";
import { proto, type ProtoHandlers } from "../../../interop/protobuf/mod.ts";
import { STATUSES } from "../../../runtime/base/model/errors.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import http from "../../../runtime/transport/http/http.ts";
import { ServerCompatRequestSchema, ServerCompatResponseSchema } from "./gen/server_compat_pb.ts";
import * as pb from "./gen/service_pb.ts";
import { headersOf, limitsOf, metadataOf, receive, send } from "./runner_io.ts";

type RequestInfo = pb.ConformancePayload_RequestInfo;

function infoOf(ctx: Context, requests: Any[]): RequestInfo {
  return create(pb.ConformancePayload_RequestInfoSchema, {
    requestHeaders: headersOf(ctx.metadata),
    requests,
    ...(ctx.deadline === undefined ? {} : { timeoutMs: BigInt(Math.floor(ctx.remaining())) }),
  });
}

function errorOf({ code, message = "", details }: pb.Error, info: RequestInfo | undefined): MuonError {
  const all = info === undefined
    ? details
    : [...details, anyPack(pb.ConformancePayload_RequestInfoSchema, info)];
  return new MuonError(STATUSES[code - 1]!, message, {
    details: all.map(({ typeUrl, value }) => ({ type: typeUrl.split("/").at(-1)!, value })),
  });
}

function setMetadata(
  ctx: Context,
  definition: pb.UnaryResponseDefinition | pb.StreamResponseDefinition | undefined,
) {
  ctx.setHeader(metadataOf(definition?.responseHeaders));
  ctx.setTrailer(metadataOf(definition?.responseTrailers));
}

async function respond(ctx: Context, definition: pb.UnaryResponseDefinition | undefined, requests: Any[]) {
  const requestInfo = infoOf(ctx, requests);
  if (definition === undefined) return { payload: { requestInfo } };
  const { response, responseDelayMs } = definition;
  setMetadata(ctx, definition);
  if (responseDelayMs > 0) await sleep(responseDelayMs);
  if (response.case === "error") throw errorOf(response.value, requestInfo);
  return { payload: { requestInfo, data: response.value ?? new Uint8Array() } };
}

/** Sends the responses from number `sent` on, then the error. The first thing that a call sends has `requestInfo`. */
async function* respondRest(
  definition: pb.StreamResponseDefinition | undefined,
  requestInfo: RequestInfo,
  sent = 0,
) {
  if (definition === undefined) return;
  for (const data of definition.responseData.slice(sent)) {
    if (definition.responseDelayMs > 0) await sleep(definition.responseDelayMs);
    yield { payload: sent++ === 0 ? { data, requestInfo } : { data } };
  }
  if (definition.error !== undefined) throw errorOf(definition.error, sent === 0 ? requestInfo : undefined);
}

const handlers: ProtoHandlers<typeof pb.ConformanceService.method> = {
  unary: (request, ctx) =>
    respond(ctx, request.responseDefinition, [anyPack(pb.UnaryRequestSchema, request)]),

  idempotentUnary: (request, ctx) =>
    respond(ctx, request.responseDefinition, [anyPack(pb.IdempotentUnaryRequestSchema, request)]),

  async clientStream(stream, ctx) {
    const requests = await Array.fromAsync(stream);
    const packed = requests.map((request) => anyPack(pb.ClientStreamRequestSchema, request));
    return await respond(ctx, requests[0]?.responseDefinition, packed);
  },

  serverStream(request, ctx) {
    setMetadata(ctx, request.responseDefinition);
    return respondRest(
      request.responseDefinition,
      infoOf(ctx, [anyPack(pb.ServerStreamRequestSchema, request)]),
    );
  },

  async *bidiStream(stream, ctx) {
    let first: pb.BidiStreamRequest | undefined;
    const unanswered: Any[] = [];
    let sent = 0;
    for await (const request of stream) {
      if (first === undefined) setMetadata(ctx, request.responseDefinition);
      const { fullDuplex, responseDefinition: definition } = first ??= request;
      unanswered.push(anyPack(pb.BidiStreamRequestSchema, request));
      if (!fullDuplex) continue;
      if (definition === undefined || sent === definition.responseData.length) break;
      const requests = unanswered.splice(0);
      const requestInfo = sent === 0 ? infoOf(ctx, requests) : { requests };
      if (definition.responseDelayMs > 0) await sleep(definition.responseDelayMs);
      yield { payload: { data: definition.responseData[sent++]!, requestInfo } };
    }
    yield* respondRest(first?.responseDefinition, infoOf(ctx, unanswered), sent);
  },

  unimplemented() {
    throw new MuonError("unimplemented", "ConformanceService.Unimplemented is not implemented");
  },
};

/**
 * Gives the runner's limit to the transports alone. The service's own limit would also apply to its outputs, which repeat
 * the inputs, and so are larger.
 */
function limitInputs(maxMessage: number): void {
  for (const transport of [http, grpc]) {
    const { create } = transport;
    transport.create = (context) =>
      create({ ...context, limits: { ...context.limits, ...limitsOf(maxMessage) } });
  }
}

for await (const { serverCreds, clientTlsCert, messageReceiveLimit } of receive(ServerCompatRequestSchema)) {
  limitInputs(messageReceiveLimit);
  const clientCa = clientTlsCert.length === 0 ? {} : { clientCa: text(clientTlsCert) };
  const service = createService({
    registry: "memory",
    broker: "memory",
    log: SILENT,
    ...(process.argv.includes("without-grpc") ? { grpc: false } : {}),
    ...(serverCreds && { tls: { cert: text(serverCreds.cert), key: text(serverCreds.key), ...clientCa } }),
  }).handle(proto(pb.ConformanceService), handlers);
  await service.start();
  const { hostname, port } = new URL(`http://${service.address}`);
  send(ServerCompatResponseSchema, {
    host: hostname,
    port: Number(port),
    ...(serverCreds && { pemCert: serverCreds.cert }),
  });
}

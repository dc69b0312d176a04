/**
 * The client under test. It uses only muon's public API. The comments in the runner's `client_compat.proto` specify it.
 *
 * @module
 */

import { createRegistry, type Message, type MessageInitShape } from "@bufbuild/protobuf";
import { anyUnpack } from "@bufbuild/protobuf/wkt";
import { setTimeout as sleep } from "node:timers/promises";
import { type CallOptions, connect, type Mesh, MuonError, SILENT } from "../../../mod.ts";
import { proto } from "../../../interop/protobuf/mod.ts";
import type { UntypedCall } from "../../../runtime/base/model/call.ts";
import { STATUSES } from "../../../runtime/base/model/errors.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import {
  type ClientCompatRequest,
  ClientCompatRequestSchema,
  ClientCompatResponseSchema,
  type ClientResponseResultSchema,
} from "./gen/client_compat_pb.ts";
import { type Code, Codec, Compression, Protocol, StreamType } from "./gen/config_pb.ts";
import { type ConformancePayload, ConformanceService } from "./gen/service_pb.ts";
import { headersOf, limitsOf, metadataOf, receive, send } from "./runner_io.ts";

/** The runner names the method at run time. */
type AnyMethod = (input: unknown, options: CallOptions) => UntypedCall<{ payload?: ConformancePayload }>;

const SCHEMES: Readonly<Record<number, string>> = {
  [Protocol.CONNECT]: "http",
  [Protocol.GRPC]: "grpc",
  [Protocol.GRPC_WEB]: "grpc-web",
};

const definition = proto(ConformanceService);
const types = createRegistry(ConformanceService.file);
const meshes = new Map<string, Promise<Mesh>>();

function meshFor({ serverTlsCert, clientTlsCreds, messageReceiveLimit }: ClientCompatRequest): Promise<Mesh> {
  const own = clientTlsCreds && { cert: text(clientTlsCreds.cert), key: text(clientTlsCreds.key) };
  const options = {
    limits: limitsOf(messageReceiveLimit),
    ...(serverTlsCert.length === 0 ? {} : { tls: { ca: text(serverTlsCert), ...own } }),
  };
  const key = JSON.stringify(options);
  if (!meshes.has(key)) {
    meshes.set(key, connect({ registry: "memory", broker: "memory", log: SILENT, ...options }));
  }
  return meshes.get(key)!;
}

function optionsOf(request: ClientCompatRequest): CallOptions {
  const scheme = SCHEMES[request.protocol] + (request.serverTlsCert.length === 0 ? "" : "s");
  return {
    address: `${scheme}://${request.host}:${request.port}`,
    contentType: request.codec === Codec.JSON ? "application/json" : "application/protobuf",
    metadata: metadataOf(request.requestHeaders),
    totalTimeout: request.timeoutMs ?? Infinity,
    httpGet: request.useGetHttpMethod,
    retries: 0,
    ...(request.compression === Compression.GZIP ? { compression: "gzip" } : {}),
  };
}

async function run(
  request: ClientCompatRequest,
): Promise<MessageInitShape<typeof ClientResponseResultSchema>> {
  const { streamType, requestDelayMs, cancel } = request;
  const timing = cancel?.cancelTiming;
  const messages = request.requestMessages.map((any) => anyUnpack(any, types)!);
  const payloads: (ConformancePayload | Record<never, never>)[] = [];
  const abort = new AbortController();
  let response = Promise.withResolvers<void>();

  function inputEnded(): void {
    if (timing === undefined || timing.case === "afterNumResponses") return;
    if (timing.case === "beforeCloseSend") abort.abort();
    else setTimeout(() => abort.abort(), timing.value ?? 0);
  }

  async function* inputs(): AsyncGenerator<Message> {
    for (const message of messages) {
      if (requestDelayMs > 0) await sleep(requestDelayMs);
      response = Promise.withResolvers();
      yield message;
      if (streamType === StreamType.FULL_DUPLEX_BIDI_STREAM) await response.promise;
    }
    inputEnded();
  }

  const { localName } = ConformanceService.methods.find(({ name }) => name === request.method)!;
  const method: AnyMethod = Reflect.get((await meshFor(request)).client(definition), localName);
  const isSingle = streamType === StreamType.UNARY || streamType === StreamType.SERVER_STREAM;
  const call = method(isSingle ? messages[0] : inputs(), { ...optionsOf(request), signal: abort.signal });
  if (isSingle) inputEnded();
  try {
    for await (const { payload = {} } of call) {
      payloads.push(payload);
      if (timing?.case === "afterNumResponses" && payloads.length === timing.value) abort.abort();
      response.resolve();
    }
    return {
      payloads,
      responseHeaders: headersOf(await call.header),
      responseTrailers: headersOf(await call.trailer),
    };
  } catch (error) {
    if (!(error instanceof MuonError)) throw error;
    const { status, detail, details = [], header, trailer } = error;
    return {
      payloads,
      responseHeaders: headersOf(header),
      responseTrailers: headersOf(trailer),
      error: {
        code: STATUSES.indexOf(status) + 1 as Code,
        message: detail,
        details: details.map(({ type, value }) => ({
          typeUrl: `type.googleapis.com/${type}`,
          value: value as Uint8Array,
        })),
      },
    };
  }
}

// One case at a time: other cases could delay the timer of one that must cancel within 200 ms.
for await (const request of receive(ClientCompatRequestSchema)) {
  const result = await run(request).then(
    (value) => ({ case: "response", value } as const),
    (error) => ({ case: "error", value: { message: String(error) } } as const),
  );
  send(ClientCompatResponseSchema, { testName: request.testName, result });
}
for (const mesh of meshes.values()) await (await mesh)[Symbol.asyncDispose]();

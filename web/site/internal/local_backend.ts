/**
 * The backend for the services of this process behind a site. Calls reach the server directly, and their errors look
 * the same as behind a gateway.
 *
 * @module
 */

import { joinMarshals, type Marshal, typeOf } from "../../../runtime/codec/codec.ts";
import type { EndpointDefinition, ServiceDefinition } from "../../../runtime/base/model/definition.ts";
import { Metadata } from "../../../runtime/base/model/metadata.ts";
import type { EndpointRecord, ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import { type AnySchema, jsonSchema } from "../../../runtime/base/schema/schema.ts";
import { errorForOutside } from "../../../runtime/base/model/outside_error.ts";
import type { LocalDoorOptions } from "../../../runtime/service/web.ts";
import { describeService } from "../../../runtime/server/debug.ts";
import { endpointMetadata } from "../../../runtime/server/records.ts";
import type { Exposure } from "../../routing/exposure.ts";
import type { MuonError } from "../../../runtime/base/model/errors.ts";
import { withoutInternalMetadata } from "../../rest/rest_server.ts";
import type { IncomingCall } from "../../../runtime/transport/transport.ts";
import type { Backend } from "../../calls/backend.ts";
import { taggedJson, withRetryHints } from "../../calls/typed_call_policy.ts";
import { type ExposedMethod, Routes } from "../../routing/routes.ts";
import type { SocketCall } from "../../calls/sockets.ts";

/** Options of {@link localBackend}. */
export interface LocalBackendOptions extends Pick<LocalDoorOptions, "accept" | "interceptors"> {
  readonly limits: Required<LocalDoorOptions["limits"]>;
  /** Which methods may be called. */
  readonly exposure: Exposure;
  /** The timeout in ms for a method that has no timeout of its own and returns no stream. */
  readonly timeout: number;
}

const JSON_TYPE = "application/json";
/** The longest delay of a timer, in ms. */
const MAX_TIMER_DELAY = 2 ** 31;

/** Creates the backend for the services of this process. */
export function localBackend(services: readonly ServiceDefinition[], options: LocalBackendOptions): Backend {
  const { accept, limits, exposure, interceptors } = options;
  const definitionsByRecord = new Map(services.map((service) => [recordOf(service), service]));
  const records = [...definitionsByRecord.keys()];
  const routes = new Routes({ records }, { exposure });
  const endpointOf = ({ record, endpoint }: ExposedMethod): EndpointDefinition =>
    definitionsByRecord.get(record)!.endpoints.find(({ name }) => name === endpoint)!;
  const taggedCodec = taggedJson(limits);
  const taggedCodecFor = (schema: AnySchema | undefined): Marshal =>
    typeOf(schema)?.marshal(JSON_TYPE, taggedCodec) ??
      taggedCodec;
  // Prepare a method only when it is used. Otherwise an edge isolate would convert every schema for its first request.
  const preparedMethods = new Map<ExposedMethod["method"], ExposedMethod>();
  const settingsFor: NonNullable<Backend["settingsFor"]> = (target) => {
    const taggedEndpoint = target.tagged ? endpointOf(target) : undefined;
    const marshal = taggedEndpoint &&
      joinMarshals(
        taggedCodecFor(taggedEndpoint.input),
        taggedCodecFor(taggedEndpoint.output),
      );
    return { marshal, shown: createFailureFilter(target) };
  };
  return {
    routes,
    catalog: {
      records,
      recordsOf: (service) => records.filter(({ name }) => name === service),
      describe: (record) =>
        Promise.resolve({ ...describeService(definitionsByRecord.get(record)!, { interceptors }), node: "" }),
    },
    choose(target) {
      let preparedMethod = preparedMethods.get(target.method);
      if (preparedMethod === undefined) {
        preparedMethods.set(
          target.method,
          preparedMethod = prepareMethod(target, endpointOf(target), options),
        );
      }
      return preparedMethod;
    },
    settingsFor,
    accept,
    acceptSocket: (call) =>
      new Promise((resolve, reject) => {
        const { marshal } = settingsFor(call.target);
        accept(incomingCallOf(call, marshal, (error, trailer = Metadata.EMPTY) => {
          if (error === undefined) resolve();
          else reject(createFailureFilter(call.target)({ error, trailer }, call).error);
        }));
      }),
  };
}

function recordOf(service: ServiceDefinition): ServiceRecord {
  const { name, version, metadata } = service;
  const endpoints = service.endpoints.map((endpoint) => localRecordOf(endpoint, service));
  return { name, version, metadata, endpoints, nodes: [] };
}

/** Returns the record of a method of this process, without its schemas. */
export function localRecordOf(endpoint: EndpointDefinition, service: ServiceDefinition): EndpointRecord {
  return {
    name: endpoint.name,
    request: null,
    response: null,
    metadata: endpointMetadata(endpoint, service),
  };
}

function prepareMethod(
  target: ExposedMethod,
  endpoint: EndpointDefinition,
  options: LocalBackendOptions,
): ExposedMethod {
  const { input, output, timeout = target.streams ? Infinity : options.timeout } = endpoint;
  return {
    ...target,
    input: jsonSchema(input, "input").schema,
    download: target.download && jsonSchema(output, "output").schema,
    timeout: timeout < MAX_TIMER_DELAY ? Math.ceil(timeout) : undefined,
  };
}

/** An error with its trailer. */
interface Failure {
  readonly error: MuonError;
  readonly trailer: Metadata;
}

function createFailureFilter(
  target: ExposedMethod,
): (failure: Failure, call: { readonly metadata: Metadata }) => Failure {
  return ({ error, trailer }, { metadata }) => {
    const visibleError = errorForOutside(error, target.service, { isReply: true });
    const progress = { trailer, answered: true, notProcessed: error.notProcessed };
    return {
      error: target.tagged ? withRetryHints(visibleError, { target, metadata }, progress) : visibleError,
      trailer: withoutInternalMetadata(trailer),
    };
  };
}

/**
 * Adapts a call over a WebSocket to the server's `IncomingCall`. The server calls `stop` when the caller's permission
 * ends.
 */
function incomingCallOf(
  { target: { service, endpoint }, metadata, peer, input, signal, send }: SocketCall,
  marshal: Marshal | undefined,
  onEnd: (error?: MuonError, trailer?: Metadata) => void,
): IncomingCall & { stop(error: MuonError): void } {
  const handlerAbort = new AbortController();
  let isOver = false;
  const endCall = (error?: MuonError, trailer?: Metadata): void => {
    isOver = true;
    onEnd(error, trailer);
  };
  async function* messages(): AsyncGenerator<Uint8Array, void> {
    for await (const message of input instanceof Uint8Array ? [input] : input) {
      if (isOver) break;
      yield message;
    }
    // Throw if the call was stopped, so that the handler does not mistake an input that was cut off for a complete
    // input.
    handlerAbort.signal.throwIfAborted();
  }
  const call: ReturnType<typeof incomingCallOf> = {
    head: { service, endpoint, metadata, contentType: JSON_TYPE, timeout: 0, idempotent: false },
    peer,
    marshal,
    body: input instanceof Uint8Array ? input : undefined,
    messages: messages(),
    hidesUnknownErrors: true,
    ownContext: true,
    deadline: undefined,
    signal: handlerAbort.signal,
    get over(): boolean {
      return isOver;
    },
    // Copy the bytes, because the server reuses its buffer and a socket may keep them.
    send: (output) => output.length === 0 || isOver ? undefined : send(new Uint8Array(output)),
    reply(output) {
      void call.send(output);
      endCall();
    },
    end: () => endCall(),
    fail: endCall,
    stop(error) {
      if (isOver) return;
      call.watcher?.ended(error.status, error.detail);
      endCall(error);
      handlerAbort.abort(error);
    },
  };
  signal.addEventListener("abort", () => call.stop(signal.reason), { once: true });
  return call;
}

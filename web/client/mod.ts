/**
 * A typed client for browsers. It calls services through the gateway, `muon api`.
 *
 * @module
 */

import { RESERVED_MEMBERS, TYPED_CALL_HEADER } from "../../runtime/base/model/call.ts";
import { declaredOf } from "../../runtime/base/model/declared_detail.ts";
import {
  IDEMPOTENCY_KEY,
  IDEMPOTENCY_KEY_RULE,
  isIdempotencyKey,
} from "../../runtime/base/model/idempotency.ts";
import { encodeEventId, isEventId, LAST_EVENT_ID } from "../../runtime/base/model/resume.ts";
import { checkOptions } from "./internal/options.ts";
import { type OpenedResponse, openWithReconnect } from "./internal/reopen.ts";
import {
  abortError,
  buildOrRefuse,
  CallError,
  headerOf,
  hintsOf,
  isStream,
  silenceError,
} from "./internal/response.ts";
import {
  type AttemptCall,
  createRouteCaller,
  openResponse,
  type RouteList,
  type SendRequest,
} from "./internal/route_calls.ts";
import { ENDLESS_HEADER, RESUMES_HEADER } from "./route_protocol.ts";
import type { MethodName, RequestSpec, RouteCall } from "./internal/route_request.ts";
import { readMethodTimeout, TIMEOUT_PATH, withSilenceTimeout } from "./silence.ts";
import { tag, TAGGED_JSON, toBase64 } from "./tagged_json.ts";
import { type CallToken, createTokenSource } from "./internal/tokens.ts";
import type { CallOptions, Client, ClientOptions, NamedContract, Stream } from "./internal/types.ts";

export { isDeclared, safe } from "../../runtime/base/model/declared_errors.ts";
export type { Status } from "../../runtime/base/model/status.ts";
export { CallError, type CallErrorOptions } from "./internal/response.ts";
export type { CallOptions, Client, ClientOptions, Stream } from "./internal/types.ts";

/** The longest delay that a timer supports, in ms. */
const MAX_TIMER_DELAY = 2 ** 31 - 1;
/** The lowest upload speed that the client allows for when it waits for a response, in bytes per ms. */
const MIN_UPLOAD_BYTES_PER_MS = 10;
/** Matches the names of headers that the gateway would not pass on as metadata. */
const RESERVED_HEADER = /^(?:(?:x-)?(?:micro|muon)-|content-|connect-|accept$|user-agent$)/;
/** Matches the header values that arrive unchanged, and so need no encoding. */
const SAFE_HEADER_VALUE = /^(?! |=\?)[ -~]*(?<! )$/;

/**
 * Creates a client from the contract of a service.
 *
 * @example
 * ```ts
 * const user = await createClient(Users, { url: "/api" }).get({ id: "7" });
 * ```
 */
// The type parameter is the whole contract, so that a function that accepts only service names is still assignable to
// `typeof createClient`.
export function createClient<C>(
  contract: C & NamedContract<unknown>,
  options: ClientOptions,
): Client<C extends { readonly "~type"?: infer T } ? T : never>;
/**
 * Creates a client of a service. It sends nothing until a method is called.
 *
 * @param service Name of the service.
 * @throws {TypeError} If the name or the URL is missing, or an option is unknown.
 *
 * @example
 * ```ts
 * import type { Orders } from "./orders.ts";
 *
 * const orders = createClient<Orders>("shop.orders", { url: "https://api.shop.example" });
 * const order = await orders.get({ id: 42n });
 * ```
 */
export function createClient<T>(service: string, options: ClientOptions): Client<T>;
export function createClient<T>(named: string | NamedContract<T>, options: ClientOptions): Client<T> {
  const methods = (named as NamedContract<T> | undefined)?.methods;
  const service = methods ? (named as NamedContract<T>).name : named;
  if (typeof service !== "string" || !options?.url) {
    throw new TypeError(`createClient needs a service and a URL, as createClient("shop", { url: "/api" })`);
  }
  checkOptions(options, [
    "url",
    "token",
    "timeout",
    "metadata",
    "credentials",
    "fetch",
    "routes",
    "reconnect",
  ]);
  const url = `${options.url}`.replace(/\/$/, "");
  const { credentials = "same-origin" } = options;
  const client = {
    ...options,
    url,
    credentials,
    methods,
    missingField: (named as NamedContract<T>)["~missingField"],
    routes: Boolean(methods || options.routes),
    callRoute: createRouteCaller({ ...methods } as RouteList, url),
    token: createTokenSource(options),
  } as ClientState;
  return new Proxy({} as Record<PropertyKey, unknown>, {
    get: (proxyTarget, member) =>
      typeof member !== "string" || (RESERVED_MEMBERS as readonly string[]).includes(member)
        ? proxyTarget[member]
        : (input: unknown, callOptions: CallOptions = {}) =>
          call(client, {
            ...callOptions,
            own: callOptions,
            metadata: { ...callOptions?.metadata },
            input,
            path: `/${service}/${member}`,
            named: { service, method: member },
          }),
  }) as Client<T>;
}

interface ClientState extends Omit<ClientOptions, "routes" | "token"> {
  /** The URL, without a slash at its end. */
  readonly url: string;
  /** The methods of the contract, if the client has one. */
  readonly methods: Readonly<Record<string, { readonly endless?: boolean }>> | undefined;
  readonly missingField: NamedContract<unknown>["~missingField"];
  /** Whether all calls go to their routes. Otherwise only uploads do. */
  readonly routes: boolean;
  /** Sends a call to its method's route. */
  readonly callRoute: AttemptCall;
  /** Returns the token of a call. */
  readonly token: (whenStopped: Promise<never>) => CallToken;
}

interface Call extends CallOptions {
  readonly named: MethodName;
  /** The path of a call by name. */
  readonly path: string;
  readonly input: unknown;
  /** The call options as the user passed them, without defaults. */
  readonly own: CallOptions;
}

/** Starts a call. The result is both a promise and a stream, because only the response shows whether the method streams. */
function call(client: ClientState, invocation: Call): Promise<unknown> & Stream<unknown> {
  const { path, signal, timeout = client.timeout ?? Infinity } = invocation;
  const url = client.url + (client.routes ? "/" : path);
  const controller = new AbortController();
  const whenStopped = new Promise<never>((_, reject) => {
    controller.signal.addEventListener("abort", () => reject(controller.signal.reason));
  });
  whenStopped.catch(() => {});
  const stop = (error?: CallError) => {
    clearTimeout(timer);
    signal?.removeEventListener("abort", cancel);
    controller.abort(error);
  };
  const cancel = () => stop(abortError(signal));
  const stopAtTimeout = () => stop(new CallError("deadline_exceeded", `no response within ${timeout} ms`));
  const timer = timeout <= MAX_TIMER_DELAY ? setTimeout(stopAtTimeout, timeout) : undefined;
  const fail = (cause: unknown): never => {
    // Mention CORS as a possible cause, because a browser does not report it. CORS does not apply to a path on the
    // page's own site.
    const corsHint = /^\/(?!\/)/.test(url) ? "" : ", and the gateway's --api_cors";
    const detail = `the connection to ${url} has failed: check the network${corsHint}`;
    stop(cause instanceof CallError ? cause : new CallError("unavailable", detail, { cause }));
    throw controller.signal.reason;
  };
  const checkOutput = (output: unknown): unknown => {
    const field = client.missingField?.(invocation.named.method, output);
    if (field) throw new CallError("internal", `${field} is missing: reload the page`);
    return output;
  };
  signal?.addEventListener("abort", cancel);
  if (signal?.aborted) cancel();

  const pendingResponse = Promise.race([
    whenStopped,
    openCall(client, { ...invocation, timeout, signal: controller.signal }, whenStopped),
  ])
    .then((response) => {
      clearTimeout(timer);
      if (!response.streams) stop();
      return response;
    }, fail);
  async function* readItems(): AsyncGenerator<unknown, void> {
    try {
      const { first, rest, streams } = await pendingResponse;
      if (!streams) return yield checkOutput(first.value);
      for (let item = first; !item.done; item = await rest.next()) {
        controller.signal.throwIfAborted();
        yield checkOutput(item.value);
      }
    } catch (error) {
      fail(error);
    } finally {
      cancel();
    }
  }
  const iterator = readItems();
  const stream: Stream<unknown> = {
    cancel() {
      result.catch(() => {});
      cancel();
    },
    [Symbol.asyncIterator]() {
      result.catch(() => {});
      return {
        next: () => iterator.next(),
        // Cancel the call first. The generator's own `return` would wait for the next item, which may never come.
        return() {
          cancel();
          return iterator.return();
        },
      };
    },
  };
  const result = pendingResponse.then(({ first, streams }) => streams ? stream : checkOutput(first.value));
  return Object.assign(result, stream);
}

async function openCall(
  client: ClientState,
  invocation: Call,
  whenStopped: Promise<never>,
): Promise<OpenedResponse> {
  let lastId = buildOrRefuse("the call", () => {
    checkOptions(invocation.own, ["timeout", "signal", "metadata", "idempotencyKey", "lastEventId"]);
    return initialEventId(invocation);
  });
  const upload = uploadIn(invocation.input);
  const input = buildOrRefuse(
    "the input",
    () => tag(upload ? { ...invocation.input as object, [upload[0]]: new Uint8Array() } : invocation.input),
  );
  let callToken: CallToken;
  let reconnectToken: CallToken | undefined;
  const inspectResponse = (response: Response): Response => {
    const isEndless = client.methods?.[invocation.named.method]?.endless ||
      headerOf(response, ENDLESS_HEADER);
    const resumesHeader = headerOf(response, RESUMES_HEADER);
    // Without an event id, a repeated call runs the method from its beginning, which is safe only if the method is
    // endless or idempotent.
    const mayRepeat = isEndless || resumesHeader === "true" || resumesHeader && lastId;
    if (mayRepeat && isStream(response)) reconnectToken = callToken;
    return response;
  };
  const onId = (id: string): void => {
    lastId = id;
    reconnectToken = callToken;
  };
  const attempt = async (token: string | undefined): Promise<OpenedResponse> => {
    // `sendForCall` is not `async`, so that invalid options throw before other calls can share the request.
    const sendForCall: SendRequest = (requestSpec, isShared) =>
      sendRequest(
        client,
        { ...invocation, token, lastId, signal: isShared ? undefined : invocation.signal },
        requestSpec,
      ).then(
        inspectResponse,
      );
    if (client.routes || upload) return client.callRoute({ ...invocation, input, upload }, sendForCall, onId);
    return openResponse(
      await sendForCall({
        method: "POST",
        path: invocation.path,
        body: JSON.stringify(input),
        type: TAGGED_JSON,
      }),
      false,
      onId,
    );
  };
  const openOnce = (): Promise<OpenedResponse> =>
    withToken(callToken = client.token(whenStopped), attempt, upload?.[1] instanceof ReadableStream);
  const response = await openWithReconnect(
    openOnce,
    whenStopped,
    () => client.reconnect === false ? undefined : reconnectToken,
  );
  // Further calls have no limit for their first item, because a reader that is up to date may not get one for hours.
  invocation = { ...invocation, timeout: Infinity };
  return response;
}

/** Returns the field of an input that is a `Blob` or a stream. */
function uploadIn(input: unknown): RouteCall["upload"] {
  const fields = typeof input === "object" && !Array.isArray(input) && !ArrayBuffer.isView(input)
    ? input
    : {};
  return Object.entries(fields ?? {}).find(([, value]) =>
    value instanceof Blob || value instanceof ReadableStream
  );
}

/** Returns the encoded `lastEventId` of a call, after which its stream should begin. */
function initialEventId({ lastEventId }: CallOptions): string | undefined {
  if (lastEventId === undefined || lastEventId === null) return undefined;
  if (!isEventId(lastEventId)) throw new TypeError("lastEventId must be a string, a number or a bigint");
  return encodeEventId(lastEventId);
}

/** Makes an attempt, and repeats it once if a new token may help. A call that sends a stream cannot be repeated. */
async function withToken(
  { current, renew }: CallToken,
  attempt: (token: string | undefined) => Promise<OpenedResponse>,
  sendsStream: boolean,
): Promise<OpenedResponse> {
  const token = await current;
  try {
    return await attempt(token);
  } catch (error) {
    const { status, notProcessed } = error as CallError;
    // Do not retry a declared error: it is a result of the method, so the method has run.
    if (status !== "unauthenticated" || declaredOf(error)) throw error;
    if (sendsStream || notProcessed === false && !hintsOf(error)?.idempotent) {
      // The call cannot be repeated, but renew the token for the next call, because the handler may have refused it.
      renew().catch(() => {});
      throw error;
    }
    const renewedToken = await renew();
    if (!renewedToken || renewedToken === token) throw error;
    return attempt(renewedToken);
  }
}

/** One attempt of a call. */
interface Attempt extends Call {
  readonly token: string | undefined;
  /** The encoded id of the last item that the reader has received. */
  readonly lastId: string | undefined;
}

/**
 * Sends a request. If the call has no timeout and the response is late, the client asks the gateway for the method's
 * timeout, to decide whether to keep waiting.
 */
function sendRequest(client: ClientState, invocation: Attempt, requestSpec: RequestSpec): Promise<Response> {
  invocation.signal?.throwIfAborted();
  const request = buildOrRefuse("the call", () => requestOf(client, invocation, requestSpec));
  const fetchResponse = client.fetch ?? fetch;
  const response = fetchResponse(request);
  if ((invocation.own?.timeout ?? client.timeout) !== undefined) return Promise.resolve(response);
  return withSilenceTimeout(response, silenceError, async (waited) => {
    const url = `${client.url}${TIMEOUT_PATH}?${new URLSearchParams(invocation.named)}`;
    const timeoutResponse = await fetchResponse(
      new Request(url, { signal: invocation.signal!, credentials: client.credentials }),
    );
    // An upload has no length, and its method has no default timeout.
    const { length = 0 } = Object(requestSpec.body);
    return waited < await readMethodTimeout(timeoutResponse) + length / MIN_UPLOAD_BYTES_PER_MS;
  });
}

function requestOf(
  client: ClientState,
  invocation: Attempt,
  { method, path, body, type, note: callHeader, cache }: RequestSpec,
): Request {
  const { token, signal, timeout = Infinity, idempotencyKey, lastId } = invocation;
  // Send a distinct `Accept` for a call at a route. A response to plain REST varies by `Accept`, so a cache then does
  // not serve it to this call.
  const headers = new Headers({
    accept: `application/json, text/event-stream${callHeader ? ", */*" : ""}`,
  });
  if (type) headers.set("content-type", type);
  if (callHeader) headers.set(TYPED_CALL_HEADER, callHeader);
  // Check the token here, because the error that `Headers` would throw shows the token.
  if (token && !SAFE_HEADER_VALUE.test(token)) throw new TypeError("the token must be printable ASCII");
  if (token) headers.set("authorization", `Bearer ${token}`);
  const metadata = Object.entries({ ...client.metadata, ...invocation.metadata });
  for (const [key, value] of metadata) {
    if (typeof value !== "string") throw new TypeError(`the metadata ${key} must be a string`);
    headers.set(
      key,
      SAFE_HEADER_VALUE.test(value) ? value : `=?UTF-8?B?${toBase64(new TextEncoder().encode(value))}?=`,
    );
  }
  if (idempotencyKey !== undefined) {
    if (!isIdempotencyKey(idempotencyKey)) {
      throw new TypeError(`idempotencyKey must be ${IDEMPOTENCY_KEY_RULE}`);
    }
    headers.set(IDEMPOTENCY_KEY, idempotencyKey);
  }
  if (lastId) headers.set(LAST_EVENT_ID, lastId);
  if (!(timeout > 0)) throw new TypeError("timeout must be more than 0");
  if (timeout <= MAX_TIMER_DELAY) headers.set("connect-timeout-ms", `${Math.ceil(timeout)}`);
  const request = new Request(
    client.url + path,
    { method, headers, body, signal, credentials: client.credentials, cache, duplex: "half" } as RequestInit,
  );
  // A browser that cannot send a stream would send the text "[object ReadableStream]", and gives that a content type.
  if (body instanceof ReadableStream && request.headers.has("content-type")) {
    throw new TypeError("this browser cannot send a stream: pass a Blob");
  }
  // Check that all metadata is in the request, because browsers silently drop some headers, such as `cookie`.
  const droppedEntry = metadata.find(([key]) =>
    RESERVED_HEADER.test(key.toLowerCase()) || !request.headers.has(key)
  );
  if (droppedEntry) throw new TypeError(`${droppedEntry[0]} cannot be a key of metadata`);
  return request;
}

// This empty export makes the compiler load the types that users' declaration files need for inferred types.
export type {} from "./inferred.ts";

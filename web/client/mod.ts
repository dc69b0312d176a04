/**
 * A typed client for browsers. It calls services through the gateway, `muon api`.
 *
 * @module
 */

import { RESERVED_MEMBERS, TYPED_CALL_HEADER } from "../../runtime/model/call.ts";
import { declaredOf } from "../../runtime/model/declared_detail.ts";
import { IDEMPOTENCY_KEY, IDEMPOTENCY_KEY_RULE, isIdempotencyKey } from "../../runtime/model/idempotency.ts";
import { encodeEventId, isEventId, LAST_EVENT_ID } from "../../runtime/model/resume.ts";
import { checkOptions } from "./options.ts";
import { type Opened, reopening } from "./reopen.ts";
import { abortError, CallError, headerOf, isStream, sendable, silenceError, TOLD } from "./response.ts";
import { atRoutes, type Open, openResponse, type RouteList, type Send } from "./route_calls.ts";
import { ENDLESS_HEADER, RESUMES_HEADER } from "./route_form.ts";
import type { Named, Written } from "./route_request.ts";
import { TIMEOUT_PATH, timeoutIn, unlessSilent } from "./silence.ts";
import { tag, TAGGED_JSON, toBase64 } from "./tagged_json.ts";
import { type CallToken, tokensOf } from "./tokens.ts";
import type { CallOptions, Client, ClientOptions, NamedContract, Stream } from "./types.ts";

export { isDeclared, safe } from "../../runtime/model/declared_errors.ts";
export type { Status } from "../../runtime/model/status.ts";
export { CallError, type CallErrorOptions } from "./response.ts";
export type { CallOptions, Client, ClientOptions, Stream } from "./types.ts";

/** Longest time that a timer takes, in ms. */
const MAX_TIMER = 2 ** 31 - 1;
/** The lowest speed that is expected while an input is sent, in bytes per ms. */
const SLOWEST_UPLOAD = 10;
/** Names of headers that would not arrive as metadata. */
const NO_METADATA = /^(?:(?:x-)?(?:micro|muon)-|content-|connect-|accept$|user-agent$)/;
/** Header values that arrive unchanged. */
const PLAIN = /^(?! |=\?)[ -~]*(?<! )$/;

/**
 * Creates a client from the contract of a service.
 *
 * @example
 * ```ts
 * const user = await createClient(Users, { url: "/api" }).get({ id: "7" });
 * ```
 */
// With the whole contract as the type parameter, a function that takes only names still fits `typeof createClient`.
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
  const routes = (methods || options.routes) && atRoutes({ ...methods } as RouteList, url);
  const { credentials = "same-origin" } = options;
  const client = { ...options, url, credentials, methods, routes, token: tokensOf(options) } as Caller;
  return new Proxy({} as Record<PropertyKey, unknown>, {
    get: (plain, member) =>
      typeof member !== "string" || (RESERVED_MEMBERS as readonly string[]).includes(member)
        ? plain[member]
        : (input: unknown, own: CallOptions = {}) =>
          call(client, {
            ...own,
            own,
            metadata: { ...own?.metadata },
            input,
            path: `/${service}/${member}`,
            named: { service, method: member },
          }),
  }) as Client<T>;
}

interface Caller extends Omit<ClientOptions, "routes" | "token"> {
  /** The URL, without a slash at its end. */
  readonly url: string;
  /** The methods of the contract, if the client has one. */
  readonly methods: Readonly<Record<string, { readonly endless?: boolean }>> | undefined;
  /** Makes a call at its route, unless the client calls by name. */
  readonly routes: Open | false | undefined;
  /** Returns the token of a call. */
  readonly token: (stopped: Promise<never>) => CallToken;
}

interface Call extends CallOptions {
  readonly named: Named;
  /** The path of a call by name. */
  readonly path: string;
  readonly input: unknown;
  /** The options as they were given. */
  readonly own: CallOptions;
}

/** Only the response says whether a method streams, so the result is both a promise and a stream. */
function call(client: Caller, asked: Call): Promise<unknown> & Stream<unknown> {
  const { path, signal, timeout = client.timeout ?? Infinity } = asked;
  const url = client.url + (client.routes ? "/" : path);
  const control = new AbortController();
  const stopped = new Promise<never>((_, reject) => {
    control.signal.addEventListener("abort", () => reject(control.signal.reason));
  });
  stopped.catch(() => {});
  const stop = (error?: CallError) => {
    clearTimeout(timer);
    signal?.removeEventListener("abort", cancel);
    control.abort(error);
  };
  const cancel = () => stop(abortError(signal));
  const late = () => stop(new CallError("deadline_exceeded", `no response within ${timeout} ms`));
  const timer = timeout <= MAX_TIMER ? setTimeout(late, timeout) : undefined;
  const fail = (cause: unknown): never => {
    // A browser does not say whether CORS was the cause. For a path on the page's own site, CORS plays no part.
    const cors = /^\/(?!\/)/.test(url) ? "" : ", and the gateway's --api_cors";
    const detail = `the connection to ${url} has failed: check the network${cors}`;
    stop(cause instanceof CallError ? cause : new CallError("unavailable", detail, { cause }));
    throw control.signal.reason;
  };
  signal?.addEventListener("abort", cancel);
  if (signal?.aborted) cancel();

  const opened = Promise.race([stopped, open(client, { ...asked, timeout, signal: control.signal }, stopped)])
    .then((response) => {
      clearTimeout(timer);
      if (!response.streams) stop();
      return response;
    }, fail);
  async function* items(): AsyncGenerator<unknown, void> {
    try {
      const { first, rest, streams } = await opened;
      if (!streams) return yield first.value;
      for (let item = first; !item.done; item = await rest.next()) {
        control.signal.throwIfAborted();
        yield item.value;
      }
    } catch (error) {
      fail(error);
    } finally {
      cancel();
    }
  }
  const iterator = items();
  const stream: Stream<unknown> = {
    cancel() {
      result.catch(() => {});
      cancel();
    },
    [Symbol.asyncIterator]() {
      result.catch(() => {});
      return {
        next: () => iterator.next(),
        // A generator would first wait for its next item, which may never come.
        return() {
          cancel();
          return iterator.return();
        },
      };
    },
  };
  const result = opened.then(({ first, streams }) => streams ? stream : first.value);
  return Object.assign(result, stream);
}

async function open(client: Caller, asked: Call, stopped: Promise<never>): Promise<Opened> {
  let lastId = sendable("the call", () => {
    checkOptions(asked.own, ["timeout", "signal", "metadata", "idempotencyKey", "lastEventId"]);
    return firstId(asked);
  });
  const input = sendable("the input", () => tag(asked.input));
  let callToken: CallToken;
  let liveToken: CallToken | undefined;
  const responded = (response: Response): Response => {
    const isEndless = client.methods?.[asked.named.method]?.endless || headerOf(response, ENDLESS_HEADER);
    const resumes = headerOf(response, RESUMES_HEADER);
    // Without an id, a repeat runs the method from its beginning.
    const mayRepeat = isEndless || resumes === "true" || resumes && lastId;
    if (client.reconnect && mayRepeat && isStream(response)) liveToken = callToken;
    return response;
  };
  const onId = (id: string): void => {
    lastId = id;
    if (client.reconnect) liveToken = callToken;
  };
  const attempt = async (token: string | undefined): Promise<Opened> => {
    // `sendOwn` is not `async`, so that wrong options fail before a request is shared.
    const sendOwn: Send = (written, isShared) =>
      send(client, { ...asked, token, lastId, signal: isShared ? undefined : asked.signal }, written).then(
        responded,
      );
    return client.routes ? client.routes({ ...asked, input }, sendOwn, onId) : openResponse(
      await sendOwn({ method: "POST", path: asked.path, body: JSON.stringify(input), type: TAGGED_JSON }),
      false,
      onId,
    );
  };
  const openOnce = (): Promise<Opened> => withToken(callToken = client.token(stopped), attempt);
  return await reopening(openOnce, stopped, () => liveToken);
}

/** Returns the encoded id after which a call asks its stream to begin. */
function firstId({ lastEventId }: CallOptions): string | undefined {
  if (lastEventId === undefined || lastEventId === null) return undefined;
  if (!isEventId(lastEventId)) throw new TypeError("lastEventId must be a string, a number or a bigint");
  return encodeEventId(lastEventId);
}

/** Makes an attempt, and repeats it once if a new token may help. */
async function withToken(
  { current, renew }: CallToken,
  attempt: (token: string | undefined) => Promise<Opened>,
): Promise<Opened> {
  const token = await current;
  try {
    return await attempt(token);
  } catch (error) {
    const { status, notProcessed } = error as CallError;
    // A declared error is a result of the method, which has run.
    if (status !== "unauthenticated" || declaredOf(error)) throw error;
    if (notProcessed === false && !TOLD.get(error as object)?.idempotent) {
      // The handler may have refused the token, so the next call needs a new one.
      renew().catch(() => {});
      throw error;
    }
    const renewed = await renew();
    if (!renewed || renewed === token) throw error;
    return attempt(renewed);
  }
}

/** One try of a call. */
interface Attempt extends Call {
  readonly token: string | undefined;
  /** The encoded id of the last item that the reader has. */
  readonly lastId: string | undefined;
}

/** Sends a request. If its call has no timeout, the gateway is asked whether a late response may still come. */
function send(client: Caller, asked: Attempt, written: Written): Promise<Response> {
  asked.signal?.throwIfAborted();
  const request = sendable("the call", () => requestOf(client, asked, written));
  const fetchResponse = client.fetch ?? fetch;
  const response = fetchResponse(request);
  if ((asked.own?.timeout ?? client.timeout) !== undefined) return Promise.resolve(response);
  return unlessSilent(response, silenceError, async (waited) => {
    const url = `${client.url}${TIMEOUT_PATH}?${new URLSearchParams(asked.named)}`;
    const told = await fetchResponse(
      new Request(url, { signal: asked.signal!, credentials: client.credentials }),
    );
    return waited < await timeoutIn(told) + (written.body?.length ?? 0) / SLOWEST_UPLOAD;
  });
}

function requestOf(
  client: Caller,
  asked: Attempt,
  { method, path, body, type, note, cache }: Written,
): Request {
  const { token, signal, timeout = Infinity, idempotencyKey, lastId } = asked;
  // A response to plain REST varies by `Accept`, so a cache does not give it to a call at a route.
  const headers = new Headers({
    accept: `application/json, text/event-stream${note ? ", */*" : ""}`,
  });
  if (type) headers.set("content-type", type);
  if (note) headers.set(TYPED_CALL_HEADER, note);
  // The error of `Headers` would show the token.
  if (token && !PLAIN.test(token)) throw new TypeError("the token must be printable ASCII");
  if (token) headers.set("authorization", `Bearer ${token}`);
  const metadata = Object.entries({ ...client.metadata, ...asked.metadata });
  for (const [key, value] of metadata) {
    if (typeof value !== "string") throw new TypeError(`the metadata ${key} must be a string`);
    headers.set(key, PLAIN.test(value) ? value : `=?UTF-8?B?${toBase64(new TextEncoder().encode(value))}?=`);
  }
  if (idempotencyKey !== undefined) {
    if (!isIdempotencyKey(idempotencyKey)) {
      throw new TypeError(`idempotencyKey must be ${IDEMPOTENCY_KEY_RULE}`);
    }
    headers.set(IDEMPOTENCY_KEY, idempotencyKey);
  }
  if (lastId) headers.set(LAST_EVENT_ID, lastId);
  if (!(timeout > 0)) throw new TypeError("timeout must be more than 0");
  if (timeout <= MAX_TIMER) headers.set("connect-timeout-ms", `${Math.ceil(timeout)}`);
  const request = new Request(
    client.url + path,
    { method, headers, body, signal, credentials: client.credentials, cache } as RequestInit,
  );
  // Browsers drop some headers without an error, such as `cookie`.
  const lost = metadata.find(([key]) => NO_METADATA.test(key.toLowerCase()) || !request.headers.has(key));
  if (lost) throw new TypeError(`${lost[0]} cannot be a key of metadata`);
  return request;
}

// Loads the names that declaration files need for inferred types.
export type {} from "./inferred.ts";

/**
 * One WebSocket of a call. `web/client/socket_protocol.ts` describes its messages.
 *
 * @module
 */

import { TYPED_OUTPUT_MARK } from "../../../runtime/base/model/call.ts";
import { METHOD_PREFIX, type SocketNotice, TYPED_SOCKET } from "../socket_protocol.ts";
import { TOKEN_PREFIX } from "../../../runtime/base/http/token_subprotocol.ts";
import {
  buildOrRefuse,
  CallError,
  parseCallError,
  parseTaggedOutput,
  silenceError,
  unreadableResponseError,
  withHints,
} from "./response.ts";
import type { MethodName } from "./route_request.ts";
import { withSilenceTimeout } from "../silence.ts";

/** The close code for a message that is too large. */
const MESSAGE_TOO_LARGE_CODE = 1009;

/** Options of {@link runSocket}. */
export interface ConnectionOptions {
  readonly named: MethodName;
  readonly token: string | undefined;
  /** Closes the socket. */
  readonly signal: AbortSignal;
  /** Called when the site has admitted the call, and then with each heartbeat. */
  onMethod(method: NonNullable<SocketNotice["method"]>, socket: WebSocket): void;
  /** Called with each output and the length of its message. If it throws, the socket is closed. */
  onOutput(output: unknown, length: number): void;
}

/**
 * Opens a socket, and resolves when its method has ended.
 *
 * @param url An HTTP URL, which may be relative to the page.
 * @throws {CallError} The error of the call, or of the connection.
 */
export async function runSocket(url: string, options: ConnectionOptions): Promise<void> {
  const { named: { service, method }, token, signal } = options;
  signal.throwIfAborted();
  const socket = buildOrRefuse(
    "the call",
    () =>
      new WebSocket(new URL(url, globalThis.location?.href).href.replace(/^http/, "ws"), [
        TYPED_SOCKET,
        METHOD_PREFIX + encodeForSubprotocol(`${service}/${method}`),
        ...token ? [TOKEN_PREFIX + encodeForSubprotocol(token)] : [],
      ]),
  );
  let hasReceivedMessage = false;
  let abort!: () => void;
  const whenEnded = new Promise<void>((resolve, reject) => {
    const receiveMessage = (text: string): void => {
      if (text[0] === TYPED_OUTPUT_MARK) return options.onOutput(parseTaggedOutput(text), text.length);
      const notice = parseNotice(text);
      if (notice.error) throw parseCallError(JSON.stringify(notice.error)) ?? unreadableResponseError();
      if (notice.end) resolve();
      else if (notice.method) options.onMethod(notice.method, socket);
    };
    socket.onmessage = ({ data }) => {
      hasReceivedMessage = true;
      try {
        receiveMessage(data);
      } catch (error) {
        // Ignore all further messages, so that no output is delivered after an output that was lost.
        socket.onmessage = null;
        reject(error);
      }
    };
    // The `close` event that follows reports the error. This listener exists because Deno would end the process for an
    // error without a listener.
    socket.onerror = () => {};
    socket.onclose = ({ code }) => reject(closeError(code, url));
    signal.addEventListener("abort", abort = () => reject(signal.reason));
  });
  try {
    await withSilenceTimeout(whenEnded, silenceError, () => {
      const isAlive = hasReceivedMessage;
      hasReceivedMessage = false;
      return Promise.resolve(isAlive);
    });
  } finally {
    signal.removeEventListener("abort", abort);
    socket.onmessage = null;
    socket.close();
  }
}

/**
 * Percent-encodes a text for use in a subprotocol. Parentheses are encoded too, because a subprotocol must not contain
 * them and `encodeURIComponent` leaves them.
 */
function encodeForSubprotocol(text: string): string {
  return encodeURIComponent(text).replaceAll("(", "%28").replaceAll(")", "%29");
}

function parseNotice(text: string): SocketNotice {
  try {
    return { ...JSON.parse(text) };
  } catch (cause) {
    throw unreadableResponseError(cause);
  }
}

function closeError(code: number, url: string): CallError {
  if (code === MESSAGE_TOO_LARGE_CODE) {
    const error = new CallError(
      "resource_exhausted",
      "an item is larger than the site takes (limit maxMessage)",
    );
    // Give the error an id. Without an id it would count as an interruption, and the item would be lost silently.
    return withHints(error, { id: "socket" });
  }
  return new CallError(
    "unavailable",
    `the WebSocket to ${url} has closed with the code ${code}: check the network, that proxies pass WebSockets, ` +
      "and that the site allows this page's origin",
  );
}

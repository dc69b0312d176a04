/**
 * One WebSocket of a call. `runtime/model/typed_socket.ts` describes its messages.
 *
 * @module
 */

import { TYPED_OUTPUT_MARK } from "../../runtime/model/call.ts";
import {
  METHOD_PREFIX,
  type SocketNotice,
  TOKEN_PREFIX,
  TYPED_SOCKET,
} from "../../runtime/model/typed_socket.ts";
import { CallError, errorOf, sendable, silenceError, TOLD, unreadable, valueOf } from "./response.ts";
import type { Named } from "./route_request.ts";
import { unlessSilent } from "./silence.ts";

/** The close code for a message that is too large. */
const TOO_LARGE = 1009;

/** Options of {@link runSocket}. */
export interface ConnectionOptions {
  readonly named: Named;
  readonly token: string | undefined;
  /** Closes the socket. */
  readonly signal: AbortSignal;
  /** Called when the site has admitted the call, and then with each heartbeat. */
  onMethod(method: NonNullable<SocketNotice["method"]>, socket: WebSocket): void;
  onOutput(output: unknown): void;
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
  const socket = sendable(
    "the call",
    () =>
      new WebSocket(new URL(url, globalThis.location?.href).href.replace(/^http/, "ws"), [
        TYPED_SOCKET,
        METHOD_PREFIX + escaped(`${service}/${method}`),
        ...token ? [TOKEN_PREFIX + escaped(token)] : [],
      ]),
  );
  let hasHeard = false;
  let abort!: () => void;
  const ended = new Promise<void>((resolve, reject) => {
    const receive = (text: string): void => {
      if (text[0] === TYPED_OUTPUT_MARK) return options.onOutput(valueOf(text));
      const notice = valueOfNotice(text);
      if (notice.error) throw errorOf(JSON.stringify(notice.error)) ?? unreadable();
      if (notice.end) resolve();
      else if (notice.method) options.onMethod(notice.method, socket);
    };
    socket.onmessage = ({ data }) => {
      hasHeard = true;
      try {
        receive(data);
      } catch (error) {
        // No output may follow an output that was lost.
        socket.onmessage = null;
        reject(error);
      }
    };
    // The event `close` follows, but Deno would end the process for an error without a listener.
    socket.onerror = () => {};
    socket.onclose = ({ code }) => reject(closeError(code, url));
    signal.addEventListener("abort", abort = () => reject(signal.reason));
  });
  try {
    await unlessSilent(ended, silenceError, () => {
      const isAlive = hasHeard;
      hasHeard = false;
      return Promise.resolve(isAlive);
    });
  } finally {
    signal.removeEventListener("abort", abort);
    socket.onmessage = null;
    socket.close();
  }
}

/** A subprotocol may have all characters that `encodeURIComponent` leaves, except for parentheses. */
function escaped(text: string): string {
  return encodeURIComponent(text).replaceAll("(", "%28").replaceAll(")", "%29");
}

function valueOfNotice(text: string): SocketNotice {
  try {
    return { ...JSON.parse(text) };
  } catch (cause) {
    throw unreadable(cause);
  }
}

function closeError(code: number, url: string): CallError {
  if (code === TOO_LARGE) {
    const error = new CallError(
      "resource_exhausted",
      "an item is larger than the site takes (limit maxMessage)",
    );
    // An error without an id would count as an interruption, and the item would be lost in silence.
    TOLD.set(error, { id: "socket" });
    return error;
  }
  return new CallError(
    "unavailable",
    `the WebSocket to ${url} has closed with the code ${code}: check the network, that proxies pass WebSockets, ` +
      "and that the site allows this page's origin",
  );
}

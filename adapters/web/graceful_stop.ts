/**
 * Stops `Bun.serve` or `Deno.serve` gracefully. A public port keeps serving until it closes, because a proxy tries
 * another server after a refused connection, but not after status 503.
 *
 * @module
 */

import { HANDOVER, LAST_REQUESTS } from "./bounds.ts";
import type { RequestHead } from "../../runtime/base/http/host.ts";
import { asksForSocket, draining, toResponse } from "../../runtime/base/http/protocol_router.ts";
import { Arrivals, pollUntil } from "./arrivals.ts";

/** If the port was still open when the stop timed out, the last requests get this much extra time to finish, in ms. */
const LAST_REQUESTS_GRACE_PERIOD = 500;
/** How long the stop waits for the last requests to reach their handlers before it continues, in ms. */
const HANDLER_START_TIMEOUT = 10;

/** The operations in which `Bun.serve` and `Deno.serve` differ during a stop. */
export interface StoppableServer {
  /** Called once, when the stop begins. */
  prepare?(): void;
  /** Whether the running work would survive `closePort`. @default {it always does} */
  canClosePort?(): boolean;
  /** Whether to wait for a pause between requests before the port closes. @default {if any request has arrived} */
  readonly waitsForPause?: boolean | undefined;
  /** Closes the port and the idle connections. */
  closePort(): void;
  /** Whether all work has ended, once the port is closed. */
  isIdle(): boolean;
}

/**
 * Stops a server in steps: responds with `Connection: close`, accepts the connections that are already waiting, closes
 * the port, and waits for the running requests.
 */
export class GracefulStop {
  readonly #server: StoppableServer;
  readonly #arrivals: Arrivals;
  #state: "serving" | "leaving" | "draining" = "serving";
  #isPortOpen = true;
  /** How many requests that arrived during the stop have no response yet. */
  #pendingLateRequests = 0;

  constructor(server: StoppableServer) {
    this.#server = server;
    this.#arrivals = new Arrivals(() => server.waitsForPause ?? this.#arrivals.count > 0);
  }

  /** Whether the stop has begun. */
  get hasBegun(): boolean {
    return this.#state !== "serving";
  }

  /** Counts a request. Returns whether it must go through {@link GracefulStop.serveLate}. */
  arrivesLate(): boolean {
    this.#arrivals.count++;
    return this.hasBegun;
  }

  /** Serves a request that has arrived during the stop. */
  async serveLate(head: RequestHead, respond: () => Promise<Response> | Response): Promise<Response> {
    // While draining, refuse new WebSockets, which would prolong the stop. Also refuse `/healthz`, so that a load
    // balancer learns of the stop although the port is still open.
    if (this.#state !== "leaving" && (asksForSocket(head) || head.path.split("?")[0] === "/healthz")) {
      return withConnectionClose(toResponse(draining(head)));
    }
    this.#pendingLateRequests++;
    try {
      await this.#arrivals.hold;
      return withConnectionClose(await respond());
    } finally {
      this.#pendingLateRequests--;
    }
  }

  /** Returns the response to a request that may have begun before the stop. */
  finish(response: Response): Response {
    return this.hasBegun ? withConnectionClose(response) : response;
  }

  /**
   * Implements `Host.handOver`. The port stays open while clients move away, because closing it would close the idle
   * connections, too.
   */
  async handOver(signal: AbortSignal, isBrief?: boolean): Promise<void> {
    this.#beginStop();
    // Wait if any request has ever arrived: these servers do not report their number of connections, so any earlier
    // client may still be connected.
    await pollUntil(() => this.#arrivals.count === 0, {
      signal,
      longest: isBrief ? LAST_REQUESTS : HANDOVER,
    });
    if (!isBrief || signal.aborted || !this.#canClose()) return;
    // Close the port before the signal `stopping` is aborted. That signal ends long polls, whose clients would
    // reconnect at once.
    await this.#closePortIf(() => this.#canClose(), signal);
    await pollUntil(() => this.#pendingLateRequests === 0, { signal, longest: HANDLER_START_TIMEOUT });
  }

  /** Implements `Host.drain`. */
  async drain(signal: AbortSignal): Promise<void> {
    this.#beginStop();
    this.#state = "draining";
    const mayClose = (): boolean => signal.aborted || this.#canClose();
    while (this.#isPortOpen) {
      await pollUntil(mayClose, { signal });
      await this.#closePortIf(mayClose, signal);
    }
    if (signal.aborted) {
      await pollUntil(() => this.#pendingLateRequests === 0, { longest: LAST_REQUESTS_GRACE_PERIOD });
    }
    await pollUntil(() => this.#server.isIdle(), { signal });
  }

  #beginStop(): void {
    if (this.hasBegun) return;
    this.#state = "leaving";
    this.#server.prepare?.();
  }

  #canClose(): boolean {
    return this.#server.canClosePort?.() !== false;
  }

  #closePortIf(mayClose: () => boolean, signal: AbortSignal): Promise<void> {
    return this.#arrivals.whenNoneWaits(signal, () => {
      if (!this.#isPortOpen || !mayClose()) return;
      this.#isPortOpen = false;
      this.#server.closePort();
    });
  }
}

/**
 * Returns the response with `Connection: close`, so that the client sends no further request on the connection. A
 * further request could be in transit while the connection closes.
 */
function withConnectionClose(response: Response): Response {
  if (response.status === 101 || response.headers.get("connection") === "close") return response;
  const closingResponse = new Response(response.body, response);
  closingResponse.headers.set("connection", "close");
  return closingResponse;
}

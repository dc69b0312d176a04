/**
 * Stops `Bun.serve` or `Deno.serve`. A public port serves until it closes, because a proxy tries another
 * server after a refused connection, but not after status 503.
 *
 * @module
 */

import { LAST_REQUESTS } from "../../runtime/system/hand_over.ts";
import type { RequestHead } from "../../runtime/system/host.ts";
import { asksForSocket, draining, toResponse } from "../../runtime/system/protocol_router.ts";
import { Arrivals, pollUntil } from "./arrivals.ts";
import { HANDOVER } from "./bounds.ts";

/** If the port was open until the time ran out, the requests that came last get this long to finish, in ms. */
const OVERTIME = 500;
/** How long the requests that came last have to reach their handlers before the stop goes on, in ms. */
const HEAD_START = 10;

/** What differs between the servers. */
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

/** Serves with `Connection: close`, takes what has arrived, closes the port, and waits for the running requests. */
export class GracefulStop {
  readonly #server: StoppableServer;
  readonly #arrivals: Arrivals;
  #state: "serving" | "leaving" | "draining" = "serving";
  #isPortOpen = true;
  /** How many requests that arrived during the stop have no response yet. */
  #late = 0;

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
    // New WebSockets would prolong the stop, and a load balancer must learn of it although the port is open.
    if (this.#state !== "leaving" && (asksForSocket(head) || head.path.split("?")[0] === "/healthz")) {
      return asLast(toResponse(draining(head)));
    }
    this.#late++;
    try {
      await this.#arrivals.hold;
      return asLast(await respond());
    } finally {
      this.#late--;
    }
  }

  /** As `Host.handOver`, but the port stays open meanwhile: closing it would close the idle connections, too. */
  async handOver(signal: AbortSignal, isBrief?: boolean): Promise<void> {
    this.#begin();
    // These servers do not tell how many connections they have, so any earlier client may still be connected.
    await pollUntil(() => this.#arrivals.count === 0, {
      signal,
      longest: isBrief ? LAST_REQUESTS : HANDOVER,
    });
    if (!isBrief || signal.aborted || !this.#canClose()) return;
    // The signal `stopping` follows. It ends long polls, whose clients would come again at once.
    await this.#closePortIf(() => this.#canClose(), signal);
    await pollUntil(() => this.#late === 0, { signal, longest: HEAD_START });
  }

  /** As `Host.drain`. */
  async drain(signal: AbortSignal): Promise<void> {
    this.#begin();
    this.#state = "draining";
    const mayClose = (): boolean => signal.aborted || this.#canClose();
    while (this.#isPortOpen) {
      await pollUntil(mayClose, { signal });
      await this.#closePortIf(mayClose, signal);
    }
    if (signal.aborted) await pollUntil(() => this.#late === 0, { longest: OVERTIME });
    await pollUntil(() => this.#server.isIdle(), { signal });
  }

  #begin(): void {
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

/** Returns the response as the last one of its connection. A further request could cross the connection's close. */
export function asLast(response: Response): Response {
  if (response.status === 101 || response.headers.get("connection") === "close") return response;
  const last = new Response(response.body, response);
  last.headers.set("connection", "close");
  return last;
}

/**
 * Sends events to one address on the edge.
 *
 * @module
 */

import {
  PUSH_ROUTE,
  type PushedEvent,
  type PushRequest,
  type PushResponse,
  type SubscriptionAnnouncement,
} from "./wire.ts";
import { messageOf } from "../../runtime/base/model/errors.ts";
import { isObject } from "../../runtime/base/model/record/record.ts";
import { abortAfter, type Clock, MAX_DELAY } from "../../runtime/base/system/clock.ts";
import { EDGE_PROOF, type EdgeKey } from "../../runtime/base/system/edge_key.ts";
import { neverConnected } from "../../runtime/base/http/fetch.ts";
import type { Logger } from "../../runtime/base/log/log.ts";
import { readBody } from "../../runtime/base/http/body.ts";
import { text } from "../../runtime/base/util/bytes.ts";
import { backoff } from "../../runtime/base/util/backoff.ts";

/** The time that a request to the edge may take in addition to the timeout of its handlers, in ms. */
const TIMEOUT_MARGIN = 10_000;
/** How long an address counts as down before it is probed again, in ms. The time doubles from `first` up to `longest`. */
const DOWN_BACKOFF = { first: 100, longest: 5_000 };
const RESPONSE_READ_OPTIONS = { limit: 1_048_576, what: "answer", id: "muon.event" } as const;
const VALID_RESULTS: readonly unknown[] = ["up", "handled", "unknown", "retry", "dead_letter", "failed"];

/** The dependencies that all {@link EdgeSite} objects share. */
export interface EdgeSiteDependencies {
  /** Makes the requests. */
  readonly fetch: typeof globalThis.fetch;
  /** The key that signs the requests. */
  readonly key: EdgeKey;
  /** The clock for timeouts. */
  readonly clock: Clock;
  /** The logger. */
  readonly log: Logger;
  /** Aborts all requests. */
  readonly signal: AbortSignal;
}

/** The timeout of a request's handlers, in ms, and the signal that aborts the request. */
interface SendOptions {
  readonly timeout: number;
  readonly signal: AbortSignal;
}

/** A client that pushes events to one address on the edge. */
export class EdgeSite {
  readonly #context: EdgeSiteDependencies;
  readonly #address: string;
  readonly #url: string;
  /** Set while the address counts as down: how often it has failed, and when the backoff ends. */
  #downState: { readonly failureCount: number; readonly until: number } | undefined;
  #pendingProbe: Promise<boolean> | undefined;

  constructor(
    { address, secure }: Pick<SubscriptionAnnouncement, "address" | "secure">,
    context: EdgeSiteDependencies,
  ) {
    this.#context = context;
    this.#address = address;
    this.#url = `${secure ? "https" : "http"}://${address}${PUSH_ROUTE.path}`;
  }

  /**
   * Sends an event. Returns `undefined` if the address is down, which is not the event's fault. A request that fails
   * while the address is up counts as a failed delivery, because the event itself may be what crashes the isolate.
   *
   * @param options `sending` is called just before the event is sent.
   */
  async push(
    event: PushedEvent,
    options: SendOptions & { readonly sending: () => void },
  ): Promise<PushResponse | undefined> {
    if (this.#downState !== undefined && !await this.#isUp()) return undefined;
    options.sending();
    try {
      return await this.#sendRequest({ event }, options);
    } catch (error) {
      options.signal.throwIfAborted();
      if (neverConnected(error)) return void this.#markDown(error);
      return await this.#isUp() ? { result: "failed", reason: messageOf(error) } : undefined;
    }
  }

  /** Requests that the services at this address register again. Never rejects. */
  async wake(): Promise<void> {
    await this.#probe({ register: true });
  }

  #isUp(): boolean | Promise<boolean> {
    if (this.#downState !== undefined && this.#context.clock.now() < this.#downState.until) return false;
    return this.#pendingProbe ??= this.#probe({}).finally(() => this.#pendingProbe = undefined);
  }

  async #probe(request: PushRequest): Promise<boolean> {
    const { log, signal } = this.#context;
    try {
      await this.#sendRequest(request, { timeout: 0, signal });
    } catch (error) {
      if (!signal.aborted) this.#markDown(error);
      return false;
    }
    if (this.#downState !== undefined) {
      log.info("a service on the edge takes events again", { address: this.#address });
    }
    this.#downState = undefined;
    return true;
  }

  #markDown(error: unknown): void {
    const { clock, log } = this.#context;
    const [downState, now] = [this.#downState, clock.now()];
    if (downState === undefined) {
      log.warn("a service on the edge takes no events; they wait for it", {
        address: this.#address,
        reason: messageOf(error),
      });
    } else if (now < downState.until) return;
    const failureCount = (downState?.failureCount ?? 0) + 1;
    this.#downState = { failureCount, until: now + backoff(DOWN_BACKOFF, failureCount) };
  }

  async #sendRequest(request: PushRequest, { timeout, signal }: SendOptions): Promise<PushResponse> {
    const { fetch, key, clock } = this.#context;
    const totalTimeout = Math.min(timeout + TIMEOUT_MARGIN, MAX_DELAY);
    using deadline = abortAfter(clock, totalTimeout, `the edge has not responded within ${totalTimeout} ms`);
    const response = await fetch(this.#url, {
      method: PUSH_ROUTE.method,
      headers: { "content-type": "application/json", [EDGE_PROOF]: await key.proofFor(this.#address) },
      body: JSON.stringify(request),
      redirect: "manual",
      signal: AbortSignal.any([signal, deadline.signal]),
    });
    const body = text(await readBody(response, RESPONSE_READ_OPTIONS));
    const json: unknown = response.headers.get("content-type")?.includes("json")
      ? JSON.parse(body)
      : undefined;
    // Check the body as well as the status, because a proxy or a parked domain may respond with 200 to anything.
    if (response.ok && isObject(json) && VALID_RESULTS.includes(json.result)) return json as PushResponse;
    const detail = isObject(json) && typeof json.message === "string"
      ? `: ${json.message.slice(0, 300)}`
      : "";
    throw new Error(`the edge has responded with HTTP ${response.status}${detail}`);
  }
}

/**
 * Sends events to one address on the edge.
 *
 * @module
 */

import {
  type Announcement,
  PUSH,
  type PushedEvent,
  type PushRequest,
  type PushResponse,
} from "../../runtime/edge/push_wire.ts";
import { messageOf } from "../../runtime/model/errors.ts";
import { isObject } from "../../runtime/model/record/record.ts";
import { abortAfter, type Clock, MAX_DELAY } from "../../runtime/system/clock.ts";
import { EDGE_PROOF, type EdgeKey } from "../../runtime/system/edge_key.ts";
import { neverConnected } from "../../runtime/system/fetch.ts";
import type { Logger } from "../../runtime/system/log.ts";
import { readBody } from "../../runtime/util/body.ts";
import { text } from "../../runtime/util/bytes.ts";

/** How long the edge may take beyond the timeout of its handlers, in ms. */
const MARGIN = 10_000;
/** How long an address counts as down before it is asked again, in ms. The pause doubles up to the longest. */
const PAUSE = { first: 100, longest: 5_000 };
const RESPONSE = { limit: 1_048_576, what: "answer", id: "muon.event" } as const;
const RESULTS: readonly unknown[] = ["up", "handled", "unknown", "retry", "dead_letter", "failed"];

/** What sites share. */
export interface SiteContext {
  /** Makes the requests. */
  readonly fetch: typeof globalThis.fetch;
  /** Proves them. */
  readonly key: EdgeKey;
  /** Clock. */
  readonly clock: Clock;
  /** Log. */
  readonly log: Logger;
  /** Ends all requests. */
  readonly signal: AbortSignal;
}

/** How long the handlers of a request may take, in ms, and what ends it. */
interface Sending {
  readonly timeout: number;
  readonly signal: AbortSignal;
}

/** An address on the edge. */
export class EdgeSite {
  readonly #context: SiteContext;
  readonly #address: string;
  readonly #url: string;
  /** Set while it is down. */
  #down: { readonly pause: number; readonly until: number } | undefined;
  #asking: Promise<boolean> | undefined;

  constructor({ address, secure }: Pick<Announcement, "address" | "secure">, context: SiteContext) {
    this.#context = context;
    this.#address = address;
    this.#url = `${secure ? "https" : "http"}://${address}${PUSH.path}`;
  }

  /**
   * Sends an event. Returns `undefined` if the site is down, which is not the event's fault. A request that fails while
   * the site is up counts as a failed delivery: the event may be what ends the isolate.
   *
   * @param how `sending` is called before the event leaves.
   */
  async push(
    event: PushedEvent,
    how: Sending & { readonly sending: () => void },
  ): Promise<PushResponse | undefined> {
    if (this.#down !== undefined && !await this.#isUp()) return undefined;
    how.sending();
    try {
      return await this.#send({ event }, how);
    } catch (error) {
      how.signal.throwIfAborted();
      if (neverConnected(error)) return void this.#failed(error);
      return await this.#isUp() ? { result: "failed", reason: messageOf(error) } : undefined;
    }
  }

  /** Asks its services to register anew. It never rejects. */
  async wake(): Promise<void> {
    await this.#ask({ register: true });
  }

  #isUp(): boolean | Promise<boolean> {
    if (this.#down !== undefined && this.#context.clock.now() < this.#down.until) return false;
    return this.#asking ??= this.#ask({}).finally(() => this.#asking = undefined);
  }

  async #ask(request: PushRequest): Promise<boolean> {
    const { log, signal } = this.#context;
    try {
      await this.#send(request, { timeout: 0, signal });
    } catch (error) {
      if (!signal.aborted) this.#failed(error);
      return false;
    }
    if (this.#down !== undefined) {
      log.info("a service on the edge takes events again", { address: this.#address });
    }
    this.#down = undefined;
    return true;
  }

  #failed(error: unknown): void {
    const { clock, log } = this.#context;
    const [down, now] = [this.#down, clock.now()];
    if (down === undefined) {
      log.warn("a service on the edge takes no events; they wait for it", {
        address: this.#address,
        reason: messageOf(error),
      });
    } else if (now < down.until) return;
    const pause = down === undefined ? PAUSE.first : Math.min(2 * down.pause, PAUSE.longest);
    this.#down = { pause, until: now + pause };
  }

  async #send(request: PushRequest, { timeout, signal }: Sending): Promise<PushResponse> {
    const { fetch, key, clock } = this.#context;
    const ms = Math.min(timeout + MARGIN, MAX_DELAY);
    using late = abortAfter(clock, ms, `the edge has not responded within ${ms} ms`);
    const response = await fetch(this.#url, {
      method: PUSH.method,
      headers: { "content-type": "application/json", [EDGE_PROOF]: await key.proofFor(this.#address) },
      body: JSON.stringify(request),
      redirect: "manual",
      signal: AbortSignal.any([signal, late.signal]),
    });
    const body = text(await readBody(response, RESPONSE));
    const json: unknown = response.headers.get("content-type")?.includes("json")
      ? JSON.parse(body)
      : undefined;
    // A proxy or a parked domain may respond with 200 to anything.
    if (response.ok && isObject(json) && RESULTS.includes(json.result)) return json as PushResponse;
    const said = isObject(json) && typeof json.message === "string" ? `: ${json.message.slice(0, 300)}` : "";
    throw new Error(`the edge has responded with HTTP ${response.status}${said}`);
  }
}

/**
 * Sends the spans that the edge records to `muon.trace`. They must be pushed, because nothing can query an isolate for
 * its spans.
 *
 * @module
 */

import { MAX_SPANS_PER_CALL, type SentSpan } from "../../../runtime/base/model/span.ts";
import type { MeshCore } from "../../../runtime/mesh/mesh_core.ts";
import type { Recorder } from "../../../runtime/tracing/recorder.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import type { EdgeOsClient } from "./os_client.ts";

const TRACE_SERVICE = "muon.trace";
/** The timeout of the call that sends the spans, in ms. */
const SEND_TIMEOUT = 2_000;
/** How long spans are dropped instead of sent after a failure, in ms. */
const PAUSE_AFTER_FAILURE = 30_000;

/** Options of {@link SpanSender}. */
export interface SpanSenderOptions {
  /** The recorder that holds the spans to send. */
  readonly recorder: Recorder;
  /** The client for the services of `muon os`. */
  readonly os: EdgeOsClient;
  /** The clock and the platform. */
  readonly system: System;
  /** The logger. */
  readonly log: Logger;
}

/** Sends the spans that an isolate has recorded. */
export class SpanSender {
  readonly #options: SpanSenderOptions;
  #pausedUntil = -Infinity;
  #hasWarned = false;

  constructor(options: SpanSenderOptions) {
    this.#options = options;
  }

  /**
   * Sends the spans that were recorded since the last call. Never rejects.
   *
   * @param open Creates a mesh that records no spans for its own calls.
   */
  async send(open: () => MeshCore): Promise<void> {
    const { recorder, os, log, system: { clock, platform } } = this.#options;
    // Wait for the end of this tick, because the span of a call ends just after its handler.
    await new Promise<void>((resolve) => platform.endOfTurn(resolve));
    const spans = recorder.take().slice(-MAX_SPANS_PER_CALL).map((
      { attempts: _, decision: __, ...span },
    ): SentSpan => span);
    if (spans.length === 0 || clock.now() < this.#pausedUntil) return;
    try {
      await using mesh = open();
      // Use the plain caller, so that the program's interceptors do not run for this call.
      const caller = mesh.use({ name: "caller", open: ({ caller }) => caller });
      await os.call(caller, [TRACE_SERVICE, "Trace.Record"], { spans }, {
        timeout: SEND_TIMEOUT,
        retries: 0,
      });
    } catch (error) {
      this.#pausedUntil = clock.now() + PAUSE_AFTER_FAILURE;
      // Warn only once, and only if permission is denied. Other failures are normal, because a system does not have to
      // run `muon.trace`.
      const shouldWarn = !this.#hasWarned && Object(error).status === "permission_denied";
      this.#hasWarned ||= shouldWarn;
      log[shouldWarn ? "warn" : "debug"](`spans are not sent to ${TRACE_SERVICE}`, { error });
    }
  }
}

/**
 * Sends the spans of the edge to `muon.trace`. Nobody could ask an isolate for them.
 *
 * @module
 */

import type { Span } from "../model/span.ts";
import type { MeshCore } from "../mesh/mesh_core.ts";
import type { Recorder } from "../tracing/recorder.ts";
import type { Logger } from "../system/log.ts";
import type { System } from "../system/platform.ts";
import type { OsLink } from "./os_link.ts";

/** Most spans in one call. */
export const MOST_SPANS = 500;

const TRACE_SERVICE = "muon.trace";
/** How long the call may take, in ms. */
const TIMEOUT = 2_000;
/** How long spans are dropped after a failure, in ms. */
const PAUSE = 30_000;

/** A span as it is sent: without how its node was picked. */
export type SentSpan = Omit<Span, "attempts" | "decision" | "payload" | "account">;

/** Options of {@link SpanSender}. */
export interface SpanSenderOptions {
  /** Has the spans. */
  readonly recorder: Recorder;
  /** Reaches `muon os`. */
  readonly os: OsLink;
  /** Clock and the platform. */
  readonly system: System;
  /** Log. */
  readonly log: Logger;
}

/** Sends what an isolate has recorded. */
export class SpanSender {
  readonly #options: SpanSenderOptions;
  #pausedUntil = -Infinity;
  #warned = false;

  constructor(options: SpanSenderOptions) {
    this.#options = options;
  }

  /**
   * Sends the new spans. It never rejects.
   *
   * @param open Creates a mesh that records nothing.
   */
  async send(open: () => MeshCore): Promise<void> {
    const { recorder, os, log, system: { clock, platform } } = this.#options;
    // The span of a call ends just after its handler.
    await new Promise<void>((resolve) => platform.endOfTurn(resolve));
    const spans = recorder.take().slice(-MOST_SPANS).map(({ attempts: _, decision: __, ...span }): SentSpan =>
      span
    );
    if (spans.length === 0 || clock.now() < this.#pausedUntil) return;
    try {
      await using mesh = open();
      // Without the interceptors of the program.
      const caller = mesh.use({ name: "caller", open: ({ caller }) => caller });
      await os.call(caller, [TRACE_SERVICE, "Trace.Record"], { spans }, { timeout: TIMEOUT, retries: 0 });
    } catch (error) {
      this.#pausedUntil = clock.now() + PAUSE;
      // A system need not run it.
      const isNews = !this.#warned && Object(error).status === "permission_denied";
      this.#warned ||= isNews;
      log[isNews ? "warn" : "debug"](`spans are not sent to ${TRACE_SERVICE}`, { error });
    }
  }
}

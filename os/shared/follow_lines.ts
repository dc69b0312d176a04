/**
 * Follows the log lines of many nodes, while nodes come and go.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import type { ServiceRecord } from "../../runtime/base/model/record/record.ts";
import type { RecordedLine } from "../../runtime/base/model/span.ts";
import { sleep } from "../../runtime/base/system/clock.ts";
import { untilAborted } from "../../runtime/base/util/async.ts";
import { lacksEndpoint, processesOf, processKey, type RegisteredNode } from "./registered_nodes.ts";
import { linesOf, type NodeLine, type NodeReadFailure, type Recording, recordingOf } from "./recordings.ts";
import type { NodeAccess } from "./owner_call.ts";

/**
 * How long lines are collected before they are yielded, so that the lines of different nodes can be sorted by time, in
 * ms.
 */
const BATCH_INTERVAL = 250;
/** The interval at which new nodes are looked for and closed streams are reopened, in ms. */
const NODE_POLL_INTERVAL = 2_000;
/**
 * The maximum number of lines that are buffered for the reader. Beyond that, reading from the nodes pauses until the
 * reader catches up.
 */
const MAX_BUFFERED_LINES = 10_000;

/** The log lines and failures since the previous batch. */
export interface LineBatch {
  /** The registry records of the services that are currently followed. */
  readonly records: readonly ServiceRecord[];
  /** The lines, sorted by time. */
  readonly lines: readonly NodeLine[];
  /** The nodes that cannot be read. Each node is reported only once, until it works again. */
  readonly unread: readonly NodeReadFailure[];
}

/** Options of {@link followLines}. */
export interface FollowOptions {
  /** Returns the registry records of the services to follow. An error ends the stream only at the first call. */
  readonly records: () => Promise<readonly ServiceRecord[]>;
  /** Only lines of this trace. @default {all} */
  readonly trace?: string | undefined;
  /** Ends the stream, without an error. */
  readonly signal?: AbortSignal | undefined;
}

/** Yields a first batch with the lines that the nodes already have, even if it is empty, and then batches of new lines. */
export async function* followLines(
  access: NodeAccess,
  { records: findRecords, trace, signal: callerSignal }: FollowOptions,
): AsyncGenerator<LineBatch, void> {
  const { clock } = access.system;
  const abortController = new AbortController();
  const signal = callerSignal === undefined
    ? abortController.signal
    : AbortSignal.any([callerSignal, abortController.signal]);
  const streams = new LogStreams(access, { trace, signal });
  try {
    let records = await findRecords();
    await streams.follow(records);
    yield { records, ...streams.take() };
    for (let lastPollAt = clock.now();;) {
      await sleep(clock, BATCH_INTERVAL, { signal });
      const batch = streams.take();
      if (batch.lines.length + batch.unread.length > 0) yield { records, ...batch };
      if (clock.now() - lastPollAt < NODE_POLL_INTERVAL) continue;
      lastPollAt = clock.now();
      // Keep the previous records if the lookup fails: a service may have no node for a moment while it restarts.
      records = await untilAborted(findRecords(), signal).catch(() => records);
      void streams.follow(records);
    }
  } catch (error) {
    if (!signal.aborted) throw error;
  } finally {
    abortController.abort();
  }
}

/** The state of the log stream from one process. */
interface StreamState {
  state: "open" | "closed" | "unsupported";
  /** Whether the stream's current failure has been reported. */
  failed: boolean;
  /** Time of the last line that was read, and how many lines with that time were read. */
  last: { readonly time: string; readonly count: number };
}

/** Holds one log stream to each process, and buffers their lines. */
class LogStreams {
  readonly #access: NodeAccess;
  readonly #traceId: string | undefined;
  readonly #signal: AbortSignal;
  readonly #streamStatesByProcess = new Map<string, StreamState>();
  readonly #recordings: Recording[] = [];
  readonly #readFailures: NodeReadFailure[] = [];
  #bufferedLines = 0;
  #nextTake = Promise.withResolvers<void>();

  constructor(
    access: NodeAccess,
    options: { readonly trace: string | undefined; readonly signal: AbortSignal },
  ) {
    this.#access = access;
    this.#traceId = options.trace;
    this.#signal = options.signal;
  }

  /** Opens a stream to each process that has none. Resolves when each new stream has responded or failed. */
  async follow(records: readonly ServiceRecord[]): Promise<void> {
    const nodesByProcess = new Map(
      processesOf(records).map((registeredNode) => [processKey(registeredNode), registeredNode]),
    );
    for (const [key, { state }] of this.#streamStatesByProcess) {
      if (state !== "open" && !nodesByProcess.has(key)) this.#streamStatesByProcess.delete(key);
    }
    await Promise.all(Array.from(nodesByProcess, ([key, registeredNode]) => {
      const streamState = this.#streamStatesByProcess.get(key) ??
        { state: "closed", failed: false, last: { time: "", count: 0 } };
      this.#streamStatesByProcess.set(key, streamState);
      return streamState.state === "closed" &&
        new Promise<void>((onStarted) => this.#readLogStream(registeredNode, streamState, onStarted));
    }));
  }

  take(): Omit<LineBatch, "records"> {
    this.#bufferedLines = 0;
    this.#nextTake.resolve();
    this.#nextTake = Promise.withResolvers();
    return { lines: linesOf(this.#recordings.splice(0)), unread: this.#readFailures.splice(0) };
  }

  async #readLogStream(
    registeredNode: RegisteredNode,
    streamState: StreamState,
    onStarted: () => void,
  ): Promise<void> {
    const signal = this.#signal;
    const request = { what: ["lines"], follow: true, trace: this.#traceId } as const;
    const isNew = createNewLineFilter(streamState);
    streamState.state = "open";
    try {
      for await (const recording of recordingOf(this.#access, registeredNode, { request, signal })) {
        const lines = recording.lines.filter(isNew);
        if (lines.length > 0) this.#recordings.push({ ...recording, lines });
        streamState.failed = false;
        onStarted();
        this.#bufferedLines += lines.length;
        if (this.#bufferedLines > MAX_BUFFERED_LINES) await untilAborted(this.#nextTake.promise, signal);
      }
      streamState.state = "closed";
    } catch (thrown) {
      const error = MuonError.from(thrown);
      if (!streamState.failed && !signal.aborted) this.#readFailures.push({ ...registeredNode, error });
      streamState.failed = true;
      streamState.state = lacksEndpoint(error) ? "unsupported" : "closed";
    }
    onStarted();
  }
}

/**
 * Returns a filter that skips the lines that were already read, because a reopened stream begins with the same lines
 * again.
 */
function createNewLineFilter(streamState: StreamState): (line: RecordedLine) => boolean {
  let { time: lastTime, count: duplicatesLeft } = streamState.last;
  return ({ time }) => {
    if (time < lastTime || (time === lastTime && duplicatesLeft-- > 0)) return false;
    lastTime = "";
    streamState.last = { time, count: time === streamState.last.time ? streamState.last.count + 1 : 1 };
    return true;
  };
}

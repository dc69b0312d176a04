/**
 * Follows the log lines of many nodes, while nodes come and go.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import type { ServiceRecord } from "../../runtime/model/record/record.ts";
import type { RecordedLine } from "../../runtime/model/span.ts";
import { sleep } from "../../runtime/system/clock.ts";
import { untilAborted } from "../../runtime/util/async.ts";
import { lacksEndpoint, type Place, processesOf, processKey } from "./places.ts";
import { linesOf, type NodeLine, type Recording, recordingOf, type Unread } from "./recordings.ts";
import type { NodeAccess } from "./owner_call.ts";

/** How long lines of different nodes wait for each other, to be put in order, in ms. */
const ORDER = 250;
/** How often it looks for new nodes, and reconnects, in ms. */
const LOOK = 2_000;
/** Lines that wait for the reader. With more, the nodes are not read until it catches up. */
const MOST_WAITING = 10_000;

/** What is new since the batch before. */
export interface LineBatch {
  /** The records that are followed now. */
  readonly records: readonly ServiceRecord[];
  /** The lines, by their time. */
  readonly lines: readonly NodeLine[];
  /** Nodes that cannot be read. Each is named once, until it works again. */
  readonly unread: readonly Unread[];
}

/** Options of {@link followLines}. */
export interface FollowOptions {
  /** Returns the records to follow. Only its first error ends the stream. */
  readonly records: () => Promise<readonly ServiceRecord[]>;
  /** Only lines of this trace. @default {all} */
  readonly trace?: string | undefined;
  /** Ends the stream, without an error. */
  readonly signal?: AbortSignal | undefined;
}

/** Yields the lines that the nodes have, even if there are none, and then new lines. */
export async function* followLines(
  access: NodeAccess,
  { records: find, trace, signal: given }: FollowOptions,
): AsyncGenerator<LineBatch, void> {
  const { clock } = access.system;
  const ended = new AbortController();
  const signal = given === undefined ? ended.signal : AbortSignal.any([given, ended.signal]);
  const streams = new Streams(access, { trace, signal });
  try {
    let records = await find();
    await streams.follow(records);
    yield { records, ...streams.take() };
    for (let looked = clock.now();;) {
      await sleep(clock, ORDER, { signal });
      const batch = streams.take();
      if (batch.lines.length + batch.unread.length > 0) yield { records, ...batch };
      if (clock.now() - looked < LOOK) continue;
      looked = clock.now();
      // A service may have no node for a moment, while it restarts.
      records = await untilAborted(find(), signal).catch(() => records);
      void streams.follow(records);
    }
  } catch (error) {
    if (!signal.aborted) throw error;
  } finally {
    ended.abort();
  }
}

/** What is known of one process. */
interface Followed {
  state: "open" | "closed" | "unsupported";
  /** Whether its failure was reported. */
  failed: boolean;
  /** Time of the last line that was read, and how many lines with that time were read. */
  last: { readonly time: string; readonly count: number };
}

/** One stream to each process. */
class Streams {
  readonly #access: NodeAccess;
  readonly #trace: string | undefined;
  readonly #signal: AbortSignal;
  readonly #processes = new Map<string, Followed>();
  readonly #recordings: Recording[] = [];
  readonly #unread: Unread[] = [];
  #waiting = 0;
  #taken = Promise.withResolvers<void>();

  constructor(access: NodeAccess, how: { readonly trace: string | undefined; readonly signal: AbortSignal }) {
    this.#access = access;
    this.#trace = how.trace;
    this.#signal = how.signal;
  }

  /** Opens the streams that are missing. Resolves when each has responded or failed. */
  async follow(records: readonly ServiceRecord[]): Promise<void> {
    const places = new Map(processesOf(records).map((place) => [processKey(place), place]));
    for (const [key, { state }] of this.#processes) {
      if (state !== "open" && !places.has(key)) this.#processes.delete(key);
    }
    await Promise.all(Array.from(places, ([key, place]) => {
      const followed = this.#processes.get(key) ??
        { state: "closed", failed: false, last: { time: "", count: 0 } };
      this.#processes.set(key, followed);
      return followed.state === "closed" && new Promise<void>((begun) => this.#read(place, followed, begun));
    }));
  }

  take(): Omit<LineBatch, "records"> {
    this.#waiting = 0;
    this.#taken.resolve();
    this.#taken = Promise.withResolvers();
    return { lines: linesOf(this.#recordings.splice(0)), unread: this.#unread.splice(0) };
  }

  async #read(place: Place, followed: Followed, begun: () => void): Promise<void> {
    const signal = this.#signal;
    const request = { what: ["lines"], follow: true, trace: this.#trace } as const;
    const isNew = newLines(followed);
    followed.state = "open";
    try {
      for await (const recording of recordingOf(this.#access, place, { request, signal })) {
        const lines = recording.lines.filter(isNew);
        if (lines.length > 0) this.#recordings.push({ ...recording, lines });
        followed.failed = false;
        begun();
        this.#waiting += lines.length;
        if (this.#waiting > MOST_WAITING) await untilAborted(this.#taken.promise, signal);
      }
      followed.state = "closed";
    } catch (thrown) {
      const error = MuonError.from(thrown);
      if (!followed.failed && !signal.aborted) this.#unread.push({ ...place, error });
      followed.failed = true;
      followed.state = lacksEndpoint(error) ? "unsupported" : "closed";
    }
    begun();
  }
}

/** Returns a filter for a new stream, which begins with the lines that an earlier stream has read. */
function newLines(followed: Followed): (line: RecordedLine) => boolean {
  let { time: until, count: known } = followed.last;
  return ({ time }) => {
    if (time < until || (time === until && known-- > 0)) return false;
    until = "";
    followed.last = { time, count: time === followed.last.time ? followed.last.count + 1 : 1 };
    return true;
  };
}

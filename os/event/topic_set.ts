/**
 * Reads several topics as one sequence. A position in that sequence contains the position in each topic, so reading can
 * be resumed.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import { isObject } from "../../runtime/base/model/record/record.ts";
import { fromBase64Url, text, toBase64Url, utf8 } from "../../runtime/base/util/bytes.ts";
import { PushIterator } from "../../runtime/base/util/push_iterator.ts";
import type { EventQuery, EventRecord, EventSetQuery } from "./event.ts";

/** Reads one topic. */
export type TopicReader = (
  query: EventQuery,
  options: { readonly follow: boolean; readonly signal: AbortSignal },
) => AsyncIterable<EventRecord>;

/** How far a set of topics has been read. */
interface Cursor {
  /** The start time for topics that have no position yet, in ms since the epoch. */
  readonly since: number;
  /** Position of the last event of each topic. */
  readonly after: Map<string, string>;
}

type TopicSource = { readonly topic: string; readonly records: AsyncIterator<EventRecord> };
type NextEvent = TopicSource & { readonly record: EventRecord };

/**
 * Yields the stored events of several topics in the order of time. With `follow`, then yields new events as they
 * arrive.
 *
 * @param options `now`: the time in ms since the epoch.
 * @throws {MuonError} `invalid_argument`, if `after` is not a position in a set of topics. An error in one topic ends
 *   the reading of all topics.
 */
export async function* readTopicSet(
  { topics: topicList, after, ...query }: Omit<EventSetQuery, "limit">,
  { read, follow, now, signal: callerSignal }: {
    readonly read: TopicReader;
    readonly follow: boolean;
    readonly now: number;
    readonly signal: AbortSignal | undefined;
  },
): AsyncGenerator<EventRecord, void> {
  const topics = [...new Set(topicList)];
  const onlyNew = follow && after === undefined && query.since === undefined;
  const resumedCursor = after === undefined ? undefined : parseCursor(after);
  const cursor: Cursor = {
    since: onlyNew ? Math.floor(now) : Math.max(resumedCursor?.since ?? 0, query.since ?? 0),
    after: resumedCursor?.after ?? new Map(),
  };
  const abortController = new AbortController();
  const signal = callerSignal === undefined
    ? abortController.signal
    : AbortSignal.any([callerSignal, abortController.signal]);
  const openSources: TopicSource[] = [];
  const open = (follow: boolean) =>
    topics.map((topic) => {
      const position = cursor.after.get(topic);
      const start = position !== undefined ? { after: position } : onlyNew ? {} : { since: cursor.since };
      const records = read({ ...query, topic, ...start }, { follow, signal })[Symbol.asyncIterator]();
      openSources.push({ topic, records });
      return openSources.at(-1)!;
    });
  const nextEvents = async function* () {
    if (!onlyNew) yield* mergeByTime(open(false));
    if (follow && !signal.aborted) yield* mergeByArrival(open(true));
  };
  try {
    for await (const { topic, record } of nextEvents()) {
      if (signal.aborted) return;
      cursor.after.set(topic, record.position);
      yield { ...record, topic, position: positionOf(cursor) };
    }
  } finally {
    abortController.abort();
    await Promise.allSettled(openSources.map(({ records }) => records.return?.()));
  }
}

async function readNextEvent(source: TopicSource): Promise<NextEvent | undefined> {
  const iteratorResult = await source.records.next();
  return iteratorResult.done ? undefined : { ...source, record: iteratorResult.value };
}

async function* mergeByTime(sources: readonly TopicSource[]): AsyncGenerator<NextEvent, void> {
  const nextEvents = await Promise.all(sources.map(readNextEvent));
  for (;;) {
    const times = nextEvents.map((nextEvent) => nextEvent?.record.time ?? Infinity);
    const index = times.indexOf(Math.min(...times));
    const oldestEvent = nextEvents[index];
    if (oldestEvent === undefined) return;
    yield oldestEvent;
    nextEvents[index] = await readNextEvent(oldestEvent);
  }
}

/**
 * Merges the topics' events in the order of arrival, reading at most one event ahead in each topic. It avoids
 * `Promise.race`, which would leak memory for each event while one topic is idle.
 */
async function* mergeByArrival(sources: readonly TopicSource[]): AsyncGenerator<NextEvent, void> {
  const arrivedEvents = new PushIterator<NextEvent>({ limit: sources.length });
  const pullNextEvent = (source: TopicSource) =>
    void readNextEvent(source).then(
      (nextEvent) => nextEvent === undefined ? arrivedEvents.end() : arrivedEvents.push(nextEvent),
      (error) => arrivedEvents.end(error),
    );
  sources.forEach(pullNextEvent);
  for await (const nextEvent of arrivedEvents) {
    yield nextEvent;
    pullNextEvent(nextEvent);
  }
}

function positionOf({ since, after }: Cursor): string {
  return toBase64Url(utf8(JSON.stringify({ since, after: Object.fromEntries(after) })));
}

function parseCursor(position: string): Cursor {
  try {
    const { since, after } = JSON.parse(text(fromBase64Url(position)));
    const isPosition = (value: unknown) => typeof value === "string" && value !== "";
    if (Number.isFinite(since) && isObject(after) && Object.values(after).every(isPosition)) {
      return { since, after: new Map(Object.entries(after as Record<string, string>)) };
    }
  } catch {
    // A position that cannot be decoded gets the error below.
  }
  throw new MuonError(
    "invalid_argument",
    `"${
      position.slice(0, 64)
    }" is not a position in a set of topics: take one from an event that was read that way`,
    { id: "muon.event" },
  );
}

/**
 * Reads several topics as one sequence. A position in it has the position in each topic, so it can be resumed.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import { isObject } from "../../runtime/model/record/record.ts";
import { fromBase64Url, text, toBase64Url, utf8 } from "../../runtime/util/bytes.ts";
import { PushIterator } from "../../runtime/util/push_iterator.ts";
import type { EventQuery, EventRecord, EventSetQuery } from "./event.ts";

/** Reads one topic. */
export type TopicReader = (
  query: EventQuery,
  options: { readonly follow: boolean; readonly signal: AbortSignal },
) => AsyncIterable<EventRecord>;

/** How far a set was read. */
interface Cursor {
  /** Where topics without a position begin, in ms since the epoch. */
  readonly since: number;
  /** Position of the last event of each topic. */
  readonly after: Map<string, string>;
}

type Source = { readonly topic: string; readonly records: AsyncIterator<EventRecord> };
type Head = Source & { readonly record: EventRecord };

/**
 * Yields the stored events of several topics by time, and with `follow` new ones as they come.
 *
 * @param options `now`: the time in ms since the epoch.
 * @throws {MuonError} `invalid_argument`, if `after` is no position in a set. An error of one topic ends all.
 */
export async function* readSet(
  { topics: given, after, ...query }: Omit<EventSetQuery, "limit">,
  { read, follow, now, signal: outer }: {
    readonly read: TopicReader;
    readonly follow: boolean;
    readonly now: number;
    readonly signal: AbortSignal | undefined;
  },
): AsyncGenerator<EventRecord, void> {
  const topics = [...new Set(given)];
  const onlyNew = follow && after === undefined && query.since === undefined;
  const resumed = after === undefined ? undefined : parseCursor(after);
  const cursor: Cursor = {
    since: onlyNew ? Math.floor(now) : Math.max(resumed?.since ?? 0, query.since ?? 0),
    after: resumed?.after ?? new Map(),
  };
  const ended = new AbortController();
  const signal = outer === undefined ? ended.signal : AbortSignal.any([outer, ended.signal]);
  const opened: Source[] = [];
  const open = (follow: boolean) =>
    topics.map((topic) => {
      const position = cursor.after.get(topic);
      const start = position !== undefined ? { after: position } : onlyNew ? {} : { since: cursor.since };
      const records = read({ ...query, topic, ...start }, { follow, signal })[Symbol.asyncIterator]();
      opened.push({ topic, records });
      return opened.at(-1)!;
    });
  const heads = async function* () {
    if (!onlyNew) yield* byTime(open(false));
    if (follow && !signal.aborted) yield* asTheyCome(open(true));
  };
  try {
    for await (const { topic, record } of heads()) {
      if (signal.aborted) return;
      cursor.after.set(topic, record.position);
      yield { ...record, topic, position: positionOf(cursor) };
    }
  } finally {
    ended.abort();
    await Promise.allSettled(opened.map(({ records }) => records.return?.()));
  }
}

async function headOf(source: Source): Promise<Head | undefined> {
  const next = await source.records.next();
  return next.done ? undefined : { ...source, record: next.value };
}

async function* byTime(sources: readonly Source[]): AsyncGenerator<Head, void> {
  const heads = await Promise.all(sources.map(headOf));
  for (;;) {
    const times = heads.map((head) => head?.record.time ?? Infinity);
    const at = times.indexOf(Math.min(...times));
    const oldest = heads[at];
    if (oldest === undefined) return;
    yield oldest;
    heads[at] = await headOf(oldest);
  }
}

/** Reads at most one event of each topic ahead. `Promise.race` would keep memory for each event while a topic is silent. */
async function* asTheyCome(sources: readonly Source[]): AsyncGenerator<Head, void> {
  const arrived = new PushIterator<Head>({ limit: sources.length });
  const pull = (source: Source) =>
    void headOf(source).then(
      (head) => head === undefined ? arrived.end() : arrived.push(head),
      (error) => arrived.end(error),
    );
  sources.forEach(pull);
  for await (const head of arrived) {
    yield head;
    pull(head);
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
    // Refused below.
  }
  throw new MuonError(
    "invalid_argument",
    `"${
      position.slice(0, 64)
    }" is not a position in a set of topics: take one from an event that was read that way`,
    { id: "muon.event" },
  );
}

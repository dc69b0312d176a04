/**
 * Reads the keys that several callers ask for in one turn of the event loop with one statement. Most of what a small read costs
 * the server and this process is the statement itself.
 *
 * @module
 */

import { bucketOf, isUnavailable, type KvEntry, type KvOptions } from "../../../os/store/kv.ts";
import type { Platform } from "../../../runtime/system/platform.ts";
import { untilAborted } from "../../../runtime/util/async.ts";
import type { Link } from "./schema.ts";
import { ALIVE } from "./sql.ts";
import { entryOf, type Row } from "./watch.ts";

/** Limits of a statement: its keys, and the bytes of each value. A larger value would delay the others, and is read alone. */
const SHARED = { keys: 64, bytes: 16_384 } as const;
/** `OFFSET 0` keeps the planner from turning the join around. */
const GET_EACH =
  `SELECT at::int, CASE WHEN octet_length(value) <= ${SHARED.bytes} THEN value END AS value, revision
  FROM json_array_elements_text($1::text::json) WITH ORDINALITY AS wanted(key, at),
  LATERAL (SELECT value, revision FROM muon_kv WHERE ${ALIVE} AND key = wanted.key OFFSET 0) found`;

/** Reads one key with a statement of its own. */
type GetAlone = (key: string, options: KvOptions | undefined) => Promise<KvEntry | undefined>;

interface Get {
  readonly key: string;
  readonly options: KvOptions | undefined;
  readonly resolve: (entry: KvEntry | undefined | Promise<KvEntry | undefined>) => void;
  readonly reject: (error: unknown) => void;
}

/** The reads of single keys in one store. A read never joins a statement that was sent, as that might miss a finished write. */
export class SharedGets {
  readonly #link: Link;
  readonly #platform: Pick<Platform, "endOfTurn">;
  readonly #getAlone: GetAlone;
  /** The buckets whose last value was too large to share a statement. Their reads need no second round trip. */
  readonly #large = new Set<string>();
  #waiting: Get[] = [];
  /** The number of reads without a result. */
  #running = 0;

  constructor(link: Link, platform: Pick<Platform, "endOfTurn">, getAlone: GetAlone) {
    this.#link = link;
    this.#platform = platform;
    this.#getAlone = getAlone;
  }

  /** As `Kv.get`. While no other read runs, it waits for none. */
  async get(key: string, options?: KvOptions): Promise<KvEntry | undefined> {
    const isAlone = this.#running++ === 0 || this.#large.has(bucketOf(key));
    try {
      const entry = await (isAlone ? this.#getAlone(key, options) : this.#share(key, options));
      if (entry !== undefined && entry.value.length > SHARED.bytes) this.#large.add(bucketOf(key));
      else if (entry !== undefined && this.#large.size > 0) this.#large.delete(bucketOf(key));
      return entry;
    } finally {
      this.#running--;
    }
  }

  #share(key: string, options: KvOptions | undefined): Promise<KvEntry | undefined> {
    const entry = new Promise<KvEntry | undefined>((resolve, reject) => {
      if (this.#waiting.push({ key, options, resolve, reject }) === 1) this.#platform.endOfTurn(this.#flush);
    });
    return untilAborted(entry, options?.signal);
  }

  readonly #flush = (): void => {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (let at = 0; at < waiting.length; at += SHARED.keys) {
      void this.#send(waiting.slice(at, at + SHARED.keys));
    }
  };

  async #send(gets: readonly Get[]): Promise<void> {
    const alone = ({ key, options, resolve }: Get): void => resolve(this.#getAlone(key, options));
    if (gets.length === 1) return alone(gets[0]!);
    const keys = JSON.stringify(gets.map(({ key }) => key));
    const progressed = (): void => gets.forEach(({ options }) => options?.progressed?.());
    try {
      const rows = await this.#link.run(
        (session) =>
          session.prepared<Omit<Row, "key"> & { readonly at: number }>(GET_EACH, [keys], {
            lookups: gets.length,
          }),
        { progressed },
      );
      for (const { at, value, revision } of rows) {
        const get = gets[at - 1]!;
        if (value === null) alone(get);
        else get.resolve(entryOf({ key: get.key, value, revision }));
      }
      // The other keys have no entry.
      for (const { resolve } of gets) resolve(undefined);
    } catch (error) {
      // A key that the server refuses must not fail the others.
      for (const get of gets) isUnavailable(error) ? get.reject(error) : alone(get);
    }
  }
}

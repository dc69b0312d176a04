/**
 * Rebuilds the gates and queues of a workflow's limit from the heads of its runs.
 *
 * @module
 */

import { decode, encode } from "../replay/facts.ts";
import type { Head, StoredHead } from "../store/head.ts";
import { idOf } from "../store/keys.ts";
import type { RestoredEntries } from "./entries.ts";

/** What is mended of a stored gate. Its other fields are kept. */
type Gate = Readonly<Record<"running" | "waiting" | "last", number>>;

/** The runs that name one gate. */
interface Holders {
  running: number;
  readonly queue: { readonly id: string; readonly queued: number }[];
}

/** The places at the gates of one workflow. */
export class Places {
  readonly #entries: RestoredEntries;
  readonly #gates = new Map<string, Holders>();
  /** The gates as they were before the first head was read. So no repair overwrites what a node does meanwhile. */
  readonly #stored = new Map<string, { readonly gate: Gate; readonly revision: number }>();

  constructor(entries: RestoredEntries) {
    this.#entries = entries;
  }

  /** Reads which gates and queues there are. */
  async read(): Promise<void> {
    const { keys } = this.#entries.runs;
    for (const { key, value, revision } of await this.#entries.all(keys.of("gate"))) {
      this.#stored.set(idOf(key), { gate: decode(value), revision });
      this.#holdersOf(idOf(key));
    }
    for await (const page of this.#entries.pages(keys.of("queue"))) {
      for (const { key } of page) this.#holdersOf(key.split("/").at(-2)!);
    }
  }

  /** Counts the place of a run. */
  add({ id, head: { gate, queued } }: Omit<StoredHead, "revision">): void {
    if (gate === undefined) return;
    if (queued === undefined) this.#holdersOf(gate).running++;
    else this.#holdersOf(gate).queue.push({ id, queued });
  }

  /** Makes the gates and queues agree with the runs that were added. */
  async mend(now: number): Promise<void> {
    for (const [name, holders] of this.#gates) await this.#mendGate(name, holders, now);
  }

  async #mendGate(name: string, holders: Holders, now: number): Promise<void> {
    const entries = this.#entries;
    const { keys } = entries.runs;
    const { gate = { running: 0, waiting: 0, last: 0, restedAt: 0 }, revision = 0 } =
      this.#stored.get(name) ?? {};
    const unchanged = { key: keys.of("gate", name), revision };
    const change = async (id: string, fields: Partial<Head>): Promise<void> => {
      const stored = await entries.runs.existing(id);
      await entries.commit(unchanged, ...entries.runs.replacing(stored, { ...stored.head, ...fields }));
    };
    const listed = new Map(
      (await entries.all(keys.under("queue", name))).map(({ key, value }) => [key, decode(value)]),
    );
    let { running } = holders;
    let waiting = 0;
    let place = 0;
    for (const { id, queued } of holders.queue.sort((a, b) => a.queued - b.queued)) {
      // Only the code knows the limit. It allows at least as many runs as the gate has counted.
      if (running < Math.max(1, gate.running)) {
        running++;
        await change(id, { state: "running", due: now, queued: undefined, reason: undefined });
        continue;
      }
      waiting++;
      // A gate that was empty for a moment gives out the same numbers again.
      place = Math.max(place + 1, queued);
      if (place !== queued) await change(id, { queued: place });
      const key = keys.queue(name, place);
      if (listed.get(key) !== id) await entries.commit(unchanged, { key, value: encode(id) });
      listed.delete(key);
    }
    for (const key of listed.keys()) await entries.commit(unchanged, { key, value: null });
    if (running === gate.running && waiting === gate.waiting && place <= gate.last) return;
    const value = running === 0
      ? null
      : encode({ ...gate, running, waiting, last: Math.max(place, gate.last) });
    await entries.commit({ ...unchanged, value });
  }

  #holdersOf(gate: string): Holders {
    if (!this.#gates.has(gate)) this.#gates.set(gate, { running: 0, queue: [] });
    return this.#gates.get(gate)!;
  }
}

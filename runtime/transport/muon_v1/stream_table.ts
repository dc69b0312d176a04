/**
 * The open streams of a connection, by id.
 *
 * @module
 */

/** Number of slots, a power of two. */
const SLOTS = 1_024;

/**
 * A map for consecutive ids. Most streams are short, and live in the slot of their id. A `Map` alone is rebuilt again and
 * again as new ids replace old ones, which costs the garbage collector more than a tenth of a call's CPU time.
 */
export class StreamTable<S extends { readonly id: number }> {
  #slots: (S | undefined)[] = [undefined];
  /** Streams whose slot was taken by a later one. */
  readonly #displaced = new Map<number, S>();
  #size = 0;

  /** Number of streams. */
  get size(): number {
    return this.#size;
  }

  /** Returns the stream with this id. */
  get(id: number): S | undefined {
    const stream = this.#slots[this.#slotOf(id)];
    return stream?.id === id ? stream : this.#displaced.get(id);
  }

  /** Adds a stream. Its id must not be in the table. */
  add(stream: S): void {
    if (++this.#size * 2 > this.#slots.length && this.#slots.length < SLOTS) this.#grow();
    const slot = this.#slotOf(stream.id);
    const older = this.#slots[slot];
    if (older !== undefined) this.#displaced.set(older.id, older);
    this.#slots[slot] = stream;
  }

  /** Removes a stream, if it is there. */
  delete(id: number): void {
    const slot = this.#slotOf(id);
    if (this.#slots[slot]?.id === id) this.#slots[slot] = undefined;
    else if (!this.#displaced.delete(id)) return;
    this.#size--;
  }

  /** Returns the streams in the order of their ids. */
  values(): S[] {
    const inSlots = this.#slots.filter((stream) => stream !== undefined);
    return [...this.#displaced.values(), ...inSlots].sort((a, b) => a.id - b.id);
  }

  /** The lowest bit is ignored, because all ids of one side are odd, or all are even. */
  #slotOf(id: number): number {
    return (id >>> 1) & (this.#slots.length - 1);
  }

  #grow(): void {
    const old = this.#slots;
    this.#slots = new Array(old.length * 2).fill(undefined);
    for (const stream of old) if (stream !== undefined) this.#slots[this.#slotOf(stream.id)] = stream;
  }
}

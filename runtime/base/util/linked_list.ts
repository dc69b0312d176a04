/**
 * A collection for values that are added and removed with each request.
 *
 * A `Set` is unsuitable, because it keeps replacing its hash table under such use. In V8, each old table points to the
 * next one, so deleted values stay in memory until a full garbage collection, and each minor collection has to copy
 * them.
 *
 * @module
 */

/** A node of a {@link LinkedList}. Only the list may change it. */
export interface ListNode<T> {
  /** The value. */
  readonly value: T;
  /** The node of the next older value. */
  previous: ListNode<T> | undefined;
  /** The node of the next newer value. */
  next: ListNode<T> | undefined;
}

/** A doubly linked list that keeps values in the order in which they were added. */
export class LinkedList<T> {
  #first: ListNode<T> | undefined;
  #last: ListNode<T> | undefined;
  #size = 0;

  /** Number of values. */
  get size(): number {
    return this.#size;
  }

  /** The node of the oldest value. */
  get first(): ListNode<T> | undefined {
    return this.#first;
  }

  /** The node of the newest value. */
  get last(): ListNode<T> | undefined {
    return this.#last;
  }

  /** Adds a value at the end. Keep the result for {@link LinkedList.delete}. */
  add(value: T): ListNode<T> {
    const node: ListNode<T> = { value, previous: this.#last, next: undefined };
    if (this.#last === undefined) this.#first = node;
    else this.#last.next = node;
    this.#last = node;
    this.#size++;
    return node;
  }

  /** Removes a node, unless it was already removed. */
  delete(node: ListNode<T>): void {
    const { previous, next } = node;
    if (previous === undefined && this.#first !== node) return;
    if (previous === undefined) this.#first = next;
    else previous.next = next;
    if (next === undefined) this.#last = previous;
    else next.previous = previous;
    node.previous = undefined;
    node.next = undefined;
    this.#size--;
  }

  /** Returns a copy of the values, from the oldest to the newest. */
  values(): T[] {
    const values: T[] = [];
    for (let node = this.#first; node !== undefined; node = node.next) values.push(node.value);
    return values;
  }
}

/**
 * Uses the buffer of a long message again after the message was sent. A new buffer for each message would cost a tenth
 * to a third of the CPU time of calls with long messages.
 *
 * @module
 */

/** Longest message in a buffer that it may share with others, in bytes. */
const SHARED = 8_192;
/** Most bytes in the buffers that are kept. */
const KEPT = 2_097_152;

/** The last buffer that was taken. */
let taken: ArrayBuffer | undefined;
/** The same, if its message is only sent and not used by anybody else. */
let lent: ArrayBuffer | undefined;
/** Returned buffers, the latest last. Calls that run at the same time return theirs in bursts. */
const spares: ArrayBuffer[] = [];
/** Their size, in bytes. */
let spareBytes = 0;
/** The buffers of messages that may be sent again, and whether each has been given back. */
const held = new WeakMap<ArrayBufferLike, boolean>();

/** Returns a buffer of at least this many bytes. It may contain an old message. */
export function takeBuffer(length: number): Uint8Array<ArrayBuffer> {
  const isSpare = (spares.at(-1)?.byteLength ?? -1) >= length;
  const buffer = isSpare ? spares.pop()! : new ArrayBuffer(length);
  if (isSpare) spareBytes -= buffer.byteLength;
  taken = buffer;
  return new Uint8Array(buffer);
}

/** Says that a message is only sent, so that its buffer can be returned. Returns the message. */
export function lend(message: Uint8Array): Uint8Array {
  if (message.length > SHARED && message.buffer === taken && taken.byteLength <= KEPT) lent = taken;
  return message;
}

/** Returns the buffer of a message that was sent or copied. Does nothing if the message was not lent. */
export function giveBack(message: Uint8Array): void {
  if (message.length <= SHARED) return;
  if (held.has(message.buffer)) held.set(message.buffer, true);
  if (message.buffer !== lent) return;
  addSpare(lent);
  lent = taken = undefined;
}

/** Keeps a lent message intact until {@link release}, also after it was given back. Returns the message. */
export function hold(message: Uint8Array): Uint8Array {
  if (message.length <= SHARED || message.buffer !== lent) return message;
  held.set(lent, false);
  lent = taken = undefined;
  return message;
}

/** Makes sure that the buffer of a held message is never used again. */
export function holdForGood(message: Uint8Array): void {
  held.delete(message.buffer);
}

/** Ends {@link hold}. The buffer is used again only if the message has been given back by now. */
export function release(message: Uint8Array): void {
  if (message.length <= SHARED) return;
  if (held.get(message.buffer) === true) addSpare(message.buffer as ArrayBuffer);
  held.delete(message.buffer);
}

function addSpare(buffer: ArrayBuffer): void {
  spares.push(buffer);
  spareBytes += buffer.byteLength;
  while (spareBytes > KEPT) spareBytes -= spares.shift()!.byteLength;
}

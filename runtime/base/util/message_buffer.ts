/**
 * A pool that reuses the buffer of a long message after the message was sent. Allocating a new buffer for each message
 * would cost a tenth to a third of the CPU time of calls with long messages.
 *
 * @module
 */

/**
 * Maximum length of a message that may share its buffer with other messages, in bytes. The buffers of such short
 * messages are never pooled.
 */
const MAX_SHARED_MESSAGE_BYTES = 8_192;
/** Maximum total size of the pooled buffers, in bytes. */
const MAX_POOL_BYTES = 2_097_152;

/** The buffer that {@link takeBuffer} returned last. */
let lastTakenBuffer: ArrayBuffer | undefined;
/** The last taken buffer, if {@link lend} has declared that its message is only sent and has no other user. */
let lentBuffer: ArrayBuffer | undefined;
/**
 * The pooled buffers, with the most recently returned one last. There are several, because concurrent calls return
 * their buffers in bursts.
 */
const pool: ArrayBuffer[] = [];
/** Total size of the pooled buffers, in bytes. */
let poolBytes = 0;
/** The buffers of messages that may be sent again, each with whether {@link giveBack} has been called for it. */
const heldBuffers = new WeakMap<ArrayBufferLike, boolean>();

/** Returns a buffer of at least `length` bytes. The buffer may still contain an old message. */
export function takeBuffer(length: number): Uint8Array<ArrayBuffer> {
  const isFromPool = (pool.at(-1)?.byteLength ?? -1) >= length;
  const buffer = isFromPool ? pool.pop()! : new ArrayBuffer(length);
  if (isFromPool) poolBytes -= buffer.byteLength;
  lastTakenBuffer = buffer;
  return new Uint8Array(buffer);
}

/**
 * Declares that a message is only sent and not used otherwise, so that its buffer can go back to the pool. Returns the
 * message.
 */
export function lend(message: Uint8Array): Uint8Array {
  if (
    message.length > MAX_SHARED_MESSAGE_BYTES && message.buffer === lastTakenBuffer &&
    lastTakenBuffer.byteLength <= MAX_POOL_BYTES
  ) lentBuffer = lastTakenBuffer;
  return message;
}

/**
 * Puts the buffer of a message back into the pool after the message was sent or copied. Does nothing unless
 * {@link lend} was called for the message.
 */
export function giveBack(message: Uint8Array): void {
  if (message.length <= MAX_SHARED_MESSAGE_BYTES) return;
  if (heldBuffers.has(message.buffer)) heldBuffers.set(message.buffer, true);
  if (message.buffer !== lentBuffer) return;
  addToPool(lentBuffer);
  lentBuffer = lastTakenBuffer = undefined;
}

/**
 * Keeps a lent message intact until {@link releaseBuffer} is called, even if {@link giveBack} is called before. Returns the
 * message.
 */
export function holdBuffer(message: Uint8Array): Uint8Array {
  if (message.length <= MAX_SHARED_MESSAGE_BYTES || message.buffer !== lentBuffer) return message;
  heldBuffers.set(lentBuffer, false);
  lentBuffer = lastTakenBuffer = undefined;
  return message;
}

/** Ensures that the buffer of a held message is never reused. */
export function holdBufferForever(message: Uint8Array): void {
  heldBuffers.delete(message.buffer);
}

/** Ends {@link holdBuffer}. The buffer goes back to the pool only if {@link giveBack} has already been called for the message. */
export function releaseBuffer(message: Uint8Array): void {
  if (message.length <= MAX_SHARED_MESSAGE_BYTES) return;
  if (heldBuffers.get(message.buffer) === true) addToPool(message.buffer as ArrayBuffer);
  heldBuffers.delete(message.buffer);
}

function addToPool(buffer: ArrayBuffer): void {
  pool.push(buffer);
  poolBytes += buffer.byteLength;
  while (poolBytes > MAX_POOL_BYTES) poolBytes -= pool.shift()!.byteLength;
}

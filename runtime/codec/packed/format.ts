/**
 * The marks and limits of packed CBOR. See "Packed CBOR" in `contributing/protocol.md`.
 *
 * @module
 */

/** First byte of a packed message. No CBOR begins with it. */
export const PACKED = 0x1c;
/** First byte of an output that is JSON. No CBOR begins with it. */
export const AS_JSON = 0x1d;
/** Bytes before the value of a packed message: {@link PACKED}, and the length of the value. */
export const HEADER = 5;

/** Stands for the next text, object or list of the message's JSON. It is CBOR's simple value 0. */
export const FROM_JSON = 0xe0;
/** Begins an object with a new shape: the list of its keys follows, then its values. It is CBOR's simple value 1. */
export const NEW_SHAPE = 0xe1;
/** Begins an object with the message's first shape: its values follow. The next bytes stand for the next shapes. */
export const FIRST_SHAPE = 0xe2;
/** Comes before a byte string with the CBOR of a value that is not plain, such as a `Map`. CBOR does not use it. */
export const EMBEDDED = 0xfc;

/** Most shapes of a message. Their marks end before CBOR's `false`. */
export const MAX_SHAPES = 18;
/** Most keys of a shape. */
export const MAX_KEYS = 64;
/** Most bytes of the list of a shape's keys. */
export const MAX_SHAPE_BYTES = 4_096;

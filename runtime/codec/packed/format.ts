/**
 * The marker bytes and limits of packed CBOR. See "Packed CBOR" in `contributing/protocol.md`.
 *
 * @module
 */

/** The first byte of a packed message. No valid CBOR begins with this byte. */
export const PACKED_MARK = 0x1c;
/** The first byte of an output that is encoded as JSON. No valid CBOR begins with this byte. */
export const JSON_OUTPUT_MARK = 0x1d;
/** The size of a packed message's header, in bytes: {@link PACKED_MARK}, and the length of the value. */
export const PACKED_HEADER_BYTES = 5;

/** A placeholder byte for the next text, object or list in the JSON part of the message. It is CBOR's simple value 0. */
export const JSON_ITEM_MARK = 0xe0;
/**
 * The byte that begins an object with a new shape (set of keys): the list of keys follows, and then the values. It is
 * CBOR's simple value 1.
 */
export const NEW_SHAPE_MARK = 0xe1;
/**
 * The byte that begins an object with the message's first shape: only the values follow. The next higher byte values
 * stand for the second shape, the third, and so on.
 */
export const FIRST_SHAPE_MARK = 0xe2;
/**
 * The byte that precedes a byte string with the CBOR of a value that is not plain data, such as a `Map`. CBOR itself
 * does not use this byte.
 */
export const EMBEDDED_CBOR_MARK = 0xfc;

/** The maximum number of shapes in a message, so that their marker bytes stay below CBOR's byte for `false`. */
export const MAX_SHAPES = 18;
/** The maximum number of keys in a shape. */
export const MAX_SHAPE_KEYS = 64;
/** The maximum size of a shape's list of keys, in bytes. */
export const MAX_SHAPE_BYTES = 4_096;

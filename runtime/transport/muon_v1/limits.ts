/**
 * Limits and sending options of muon.v1.
 *
 * @module
 */

import { LIMITS, type Limits } from "../../base/model/policy.ts";

/** Smallest `fragment` and `window` that a peer may have, in bytes. They apply until its HELLO arrives. */
export const FLOOR = 16_384;
/** Bytes that each message costs in addition to its body, so that empty messages are not free. */
export const OVERHEAD = 64;
/** Room in a frame for everything except body and metadata, in bytes. */
export const SLACK = 8_192;
/** Most bytes in a service name, an endpoint name, a content type or a metadata key. */
export const MAX_NAME = 1_024;
/** Most entries in metadata. */
export const MAX_ENTRIES = 256;

/** Options of one muon.v1 connection. */
export interface WireOptions extends Pick<Limits, "maxMessage" | "maxMetadata" | "maxStreams" | "window"> {
  /**
   * Largest body in one frame, in bytes; at least 16,384. Larger bodies are sent in parts. The smaller value of both
   * sides applies. Large frames are faster for large messages, because the receiver has to copy parts to join them.
   *
   * @default {1_049_600}
   */
  readonly fragment: number;
  /**
   * Largest body in one frame while other calls are open on the connection, or if the round trip to the peer is slow.
   * Values above `fragment` have no effect. Larger frames cost less CPU time, but small calls wait longer behind them.
   * The default has room for a file chunk of 64 KiB and its CBOR encoding.
   *
   * @default {66_560}
   */
  readonly slice: number;
  /** Number of routes (service, endpoint, content type) kept for the peer. @default {1_024} */
  readonly routes: number;
  /** Number of metadata keys kept for the peer. @default {1_024} */
  readonly keys: number;
  /**
   * Most bytes of tokens that are stored for the peer, and at the peer, so that each is sent only once. 0: none. A
   * connection that opens while 64 others are open stores at most 4,096 bytes.
   *
   * @default {262_144}
   */
  readonly tokens?: number;
  /**
   * Most bytes of incomplete messages, for all calls of the connection together. Large messages wait at the sender
   * until there is room. Must be at least twice `maxMessage`.
   *
   * @default {67_108_864, or four times `maxMessage` if that is more}
   */
  readonly reassembly: number;
  /**
   * Most bytes of received messages that wait for their readers, for all calls of the connection together. Extra
   * connections that this process opens to the same node count, too.
   *
   * @default {16 times `maxMessage`, but at least 268_435_456, or 1_073_741_824 if this process opened the connection}
   */
  readonly held: number;
  /**
   * Most bytes that may wait in the socket while the peer sends and does not read. Above that, the connection is
   * closed.
   *
   * @default {67_108_864}
   */
  readonly unread: number;
  /**
   * Most bytes that may wait to be sent: large bodies, stream messages, and the inputs of waiting calls. When the limit
   * is reached, nothing more can wait:
   *
   * - A new call fails if it would have to wait.
   * - An incoming call waits before its handler runs.
   * - An open call fails if it sends a large response or a stream message that would have to wait.
   *
   * @default {as `held`}
   */
  readonly unsent: number;
  /** Number of calls that may wait while the peer's limit of open calls (`maxStreams`) is reached. @default {65_536} */
  readonly queuedCalls: number;
  /**
   * Number of connections that clients may have open to one listener. Further connections are refused.
   *
   * @default {10_000}
   */
  readonly maxConnections: number;
  /**
   * Number of frames after which a batch is sent before the end of the event-loop turn, so that the peer can start to
   * work on it. Stream messages do not count: their batches are sent after `batchBytes`, or at the end of the turn.
   *
   * @default {32}
   */
  readonly batchFrames: number;
  /** Number of bytes after which a batch is sent before the end of the event-loop turn. @default {32_768} */
  readonly batchBytes: number;
  /** Bytes in the socket's buffer at which large bodies and streams start to wait. @default {262_144} */
  readonly highWater: number;
  /** Time between PINGs, in ms. @default {15_000} */
  readonly ping: number;
  /** Time after a PING in which the peer must send something, in ms. @default {twice `ping`} */
  readonly pingTimeout?: number;
  /** How long to wait for the peer's HELLO, and for the peer to close the connection, in ms. @default {5_000} */
  readonly patience: number;
}

/** The defaults of {@link WireOptions}. */
export const WIRE: Required<WireOptions> = {
  maxMessage: LIMITS.maxMessage,
  maxMetadata: LIMITS.maxMetadata,
  maxStreams: LIMITS.maxStreams,
  window: LIMITS.window,
  fragment: 1_049_600,
  slice: 66_560,
  routes: 1_024,
  keys: 1_024,
  tokens: 262_144,
  reassembly: 67_108_864,
  held: 1_073_741_824,
  unread: 67_108_864,
  unsent: 1_073_741_824,
  queuedCalls: 65_536,
  maxConnections: 10_000,
  batchFrames: 32,
  batchBytes: 32_768,
  highWater: 262_144,
  ping: 15_000,
  pingTimeout: 30_000,
  patience: 5_000,
};

/** Default of `held` and `unsent` on connections that clients opened. It is lower, because any client may connect. */
export const HELD_FOR_STRANGERS = 268_435_456;

/**
 * A connection that opens while this many others are open stores only a few tokens, so that thousands of connections
 * need little memory.
 */
export const CROWD = { connections: 64, tokens: 4_096 } as const;

/** Largest length of a frame, which is written in three bytes. */
const MAX_FRAME = 2 ** 24 - 1;

/**
 * Checks the options of a connection and adds the defaults.
 *
 * @param held Default of `held` and `unsent`.
 * @throws {RangeError} If an option is out of range. The message names the option.
 *
 * @example
 * ```ts
 * wireOptions({ window: 131_072 }).slice; // 66560
 * ```
 */
export function wireOptions(
  overrides: Partial<WireOptions> = {},
  held: number = WIRE.held,
): WireOptions {
  const maxMessage = overrides.maxMessage ?? WIRE.maxMessage;
  const options: WireOptions = {
    ...WIRE,
    reassembly: Math.max(WIRE.reassembly, 4 * maxMessage),
    held: Math.max(held, 16 * maxMessage),
    unsent: Math.max(held, 16 * maxMessage),
    pingTimeout: 2 * (overrides.ping ?? WIRE.ping),
  };
  for (const name of Object.keys(WIRE) as (keyof WireOptions)[]) {
    const value = overrides[name];
    if (value === undefined || value === null) continue;
    const least = name === "window" || name === "fragment" || name === "slice"
      ? FLOOR
      : name === "routes" || name === "keys" || name === "tokens"
      ? 0
      : 1;
    if (!Number.isSafeInteger(value) || value < least) {
      throw new RangeError(
        `Option "${name}" must be a whole number from ${least}: current value is ${value}`,
      );
    }
    (options as { -readonly [K in keyof WireOptions]: number })[name] = value;
  }
  if (options.reassembly < 2 * options.maxMessage) {
    throw new RangeError(
      `Option "reassembly" must be at least twice "maxMessage": current values are ${options.reassembly} and ` +
        `${options.maxMessage}`,
    );
  }
  if (options.fragment + options.maxMetadata + SLACK > MAX_FRAME) {
    throw new RangeError(
      `Options "fragment" and "maxMetadata" must be below ${MAX_FRAME - SLACK} bytes together: ` +
        `current values are ${options.fragment} and ${options.maxMetadata}`,
    );
  }
  return options;
}

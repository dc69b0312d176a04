/**
 * Decompresses message bodies that another program has compressed.
 *
 * @module
 */

import type { Message } from "../../../runtime/broker/broker.ts";
import { decompress } from "../../../runtime/base/util/compression.ts";

/**
 * Matches a compression at the start of `content_encoding`. Many clients write a character set into that property, and
 * Spring writes both: `gzip:UTF-8`.
 */
const COMPRESSION_PATTERN = /^(gzip|deflate)\b/i;

/** Returns the compression that a message's `content_encoding` names, if any. */
export function compressionOf(encoding: string | undefined): "gzip" | "deflate" | undefined {
  if (encoding === undefined) return undefined;
  return COMPRESSION_PATTERN.exec(encoding)?.[1]?.toLowerCase() as "gzip" | "deflate" | undefined;
}

/** Returns the message with its body decompressed, or the reason why that is impossible. */
export async function decompressMessage(
  message: Message,
  options: Parameters<typeof decompress>[1],
): Promise<Message | string> {
  const { content_encoding: _encoding, ...header } = message.header;
  try {
    const body = await decompress(message.body, options);
    if (body !== undefined) return { ...message, header, body };
    return `its body has more than ${options.limit} bytes when it is decompressed (limits.maxMessage)`;
  } catch {
    return `its content_encoding is ${options.format}, but its body cannot be decompressed`;
  }
}

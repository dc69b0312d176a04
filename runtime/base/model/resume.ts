/**
 * Streams that resume: each item has an id, and a reader that connects again sends the last id that it has received.
 * Source: {@link https://html.spec.whatwg.org/multipage/server-sent-events.html#the-last-event-id-header | HTML, Last-Event-ID}.
 *
 * @module
 */

/** The key in an endpoint's metadata that holds the option `resumeBy`. */
export const RESUME_BY = "muon_resume_by";

/**
 * The name of the request header, and of the key in a call's metadata, that holds the last id that the reader has
 * received.
 */
export const LAST_EVENT_ID = "last-event-id";

/** Whether a value can be the id of a stream item: a string, a number or a bigint. */
export function isEventId(value: unknown): value is string | number | bigint {
  return typeof value === "string" || typeof value === "number" || typeof value === "bigint";
}

/**
 * Encodes an id for a server-sent event or a header. Everything except printable ASCII is percent-encoded. Three ids
 * with a special meaning are escaped, too: `end` marks the last event, a leading `=` may begin an encoded word, and an
 * empty id would reset the reader's id.
 */
export function encodeEventId(id: string | number | bigint): string {
  return id === "end" ? "%65nd" : `${id}`.replace(/^=|[^!-$&-~]/gu, encodeURIComponent) || "%";
}

/**
 * Returns the id of the last item that the reader has received, as a string, or `undefined` if the reader starts from
 * the beginning. Use it in a method with the option `resumeBy`. A caller can send any string, so validate the id like
 * an input.
 *
 * @param context The context of the method.
 *
 * @example
 * ```ts
 * const last = z.coerce.number().int().min(0).catch(0).parse(lastEventIdOf(ctx));
 * ```
 */
export function lastEventIdOf(
  context: { readonly metadata: { get(key: string): string | undefined } },
): string | undefined {
  const encodedId = context.metadata.get(LAST_EVENT_ID) || undefined;
  if (encodedId === "%") return "";
  try {
    return encodedId && decodeURIComponent(encodedId);
  } catch {
    // Use the id as it is, because a client without muon may send an id such as `50%` unencoded.
    return encodedId;
  }
}

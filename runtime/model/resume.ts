/**
 * Streams that resume: each item has an id, and a reader that connects again sends the last id that it has received.
 * Source: {@link https://html.spec.whatwg.org/multipage/server-sent-events.html#the-last-event-id-header | HTML, Last-Event-ID}.
 *
 * @module
 */

/** Key of an endpoint's metadata that has the option `resumeBy`. */
export const RESUME_BY = "muon_resume_by";

/** The header of a request, and the key of a call's metadata, that has the reader's last id. */
export const LAST_EVENT_ID = "last-event-id";

/** Whether the field of an item has a value that can be its id. */
export function isEventId(value: unknown): value is string | number | bigint {
  return typeof value === "string" || typeof value === "number" || typeof value === "bigint";
}

/**
 * Returns an id as it travels in an event and in a header: all but printable ASCII is percent-encoded. So is what has
 * another meaning there: `end` marks the last event, a leading `=` may begin an encoded word, and an empty id would reset
 * the reader's id.
 */
export function encodeEventId(id: string | number | bigint): string {
  return id === "end" ? "%65nd" : `${id}`.replace(/^=|[^!-$&-~]/gu, encodeURIComponent) || "%";
}

/**
 * Returns the id of the last item that the reader has received, as a text; `undefined` if the reader starts from the
 * beginning. It is for a method with the option `resumeBy`. A caller can send any text, so check it like an input.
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
  const sent = context.metadata.get(LAST_EVENT_ID) || undefined;
  if (sent === "%") return "";
  try {
    return sent && decodeURIComponent(sent);
  } catch {
    // A client without muon may send an id such as `50%` unencoded.
    return sent;
  }
}

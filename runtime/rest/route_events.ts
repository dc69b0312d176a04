/**
 * The server-sent events of a route, as the options of its method change them.
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";
import { encodeEventId, isEventId } from "../model/resume.ts";
import type { StreamFormat } from "../transport/http/stream_format.ts";
import { LAST_EVENT, SERVER_SENT_EVENTS } from "../transport/http/text_stream.ts";
import { concat, text, utf8 } from "../util/bytes.ts";
import { readJson } from "../util/json.ts";
import { errorText, ID } from "./errors.ts";

/** What a method declares about its stream. */
export interface StreamTarget {
  /** Whether its stream never ends by itself. An `EventSource` then connects again at every door. @default {false} */
  readonly endless?: boolean | undefined;
  /** Whether it always responds with server-sent events, as the APIs of language models do. @default {false} */
  readonly serverSentEvents?: boolean | undefined;
  /** The field of an item that is its id. An `EventSource` then connects again at every door. @default {none} */
  readonly resumeBy?: string | undefined;
  /** Whether its values are tagged JSON, as the browser's client sends it. @default {false} */
  readonly tagged?: boolean;
}

/** Most characters of an encoded id. The id must return in a header, which proxies limit to 8 kB. */
const LONGEST_ID = 4_096;
const DONE = utf8(`event: end\nid: ${LAST_EVENT}\ndata: [DONE]\n\n`);
/** What tagged JSON puts before the text of a bigint or a large number, and before a text that begins with `~`. */
const TAG = /^~(?:(?=~)|.)/;

/** Returns server-sent events with the ids and the end that a method declares. */
export function eventsFor(target: StreamTarget): StreamFormat {
  const { serverSentEvents, resumeBy } = target;
  const item: StreamFormat["item"] = (json, compressed) => {
    const id = idOf(json, target);
    const event = SERVER_SENT_EVENTS.item(json, compressed);
    return id === undefined ? event : concat([utf8(`id: ${id}\n`), event]);
  };
  const end: StreamFormat["end"] = (ended) =>
    ended.error === undefined ? DONE : SERVER_SENT_EVENTS.end(ended, errorTextForChat);
  return { ...SERVER_SENT_EVENTS, ...resumeBy !== undefined && { item }, ...serverSentEvents && { end } };
}

/** Whether an `EventSource` connects again at every door, after something else than the handler has ended the stream. */
export function alwaysReconnects({ endless, resumeBy }: StreamTarget): boolean {
  return endless === true || resumeBy !== undefined;
}

/** As {@link errorText}, with the two members by which the AI SDK recognizes an error. It ignores the names of events. */
export function errorTextForChat(error: MuonError): string {
  const json = errorText(error);
  // The text is taken from the JSON, in which it has no secrets.
  const detail = JSON.stringify(JSON.parse(json).detail);
  return `${json.slice(0, -1)},"type":"error","errorText":${detail}}`;
}

/**
 * Returns the encoded id of an item; `undefined` if the item has none.
 *
 * @throws {MuonError} `internal` if the id is too long for a reader to send it back.
 */
function idOf(json: Uint8Array, { resumeBy, tagged }: StreamTarget): string | undefined {
  const value: unknown = json.length === 0 ? undefined : Object(readJson(text(json)))[resumeBy!];
  if (!isEventId(value)) return undefined;
  const id = encodeEventId(tagged && typeof value === "string" ? value.replace(TAG, "") : value);
  if (id.length <= LONGEST_ID) return id;
  const detail = `the id in "${resumeBy}" has ${id.length} characters when it is encoded: ` +
    `at most ${LONGEST_ID} fit into the header Last-Event-ID`;
  throw new MuonError("internal", detail, { id: ID });
}

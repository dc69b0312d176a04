/**
 * Writes the server-sent events of a route according to the options of its method.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import { ENDED_BY_STOP } from "../../runtime/base/model/http_response.ts";
import type { Metadata } from "../../runtime/base/model/metadata.ts";
import { encodeEventId, isEventId, LAST_EVENT_ID } from "../../runtime/base/model/resume.ts";
import { LAST_EVENT, SERVER_SENT_EVENTS, type StreamFormat } from "../../runtime/transport/http_calls.ts";
import { concat, text, utf8 } from "../../runtime/base/util/bytes.ts";
import { readJson } from "../../runtime/base/util/json.ts";
import { refusal, REST_ERROR_ID, restErrorJson } from "./errors.ts";

/** What a method declares about its stream. */
export interface StreamTarget {
  /**
   * Whether the stream never ends by itself. Its client then reconnects after an interruption. @default {false}
   */
  readonly endless?: boolean | undefined;
  /** Whether the method always responds with server-sent events, as the APIs of language models do. @default {false} */
  readonly serverSentEvents?: boolean | undefined;
  /**
   * The field of an item that becomes its event id. If it is set, the client reconnects after an
   * interruption. @default {none}
   */
  readonly resumeBy?: string | undefined;
  /** Whether the items are tagged JSON, the format of the browser client. @default {false} */
  readonly tagged?: boolean;
}

/**
 * The maximum length of an encoded event id. The client sends the id back in a header, and proxies limit headers to 8
 * kB.
 */
const MAX_EVENT_ID_LENGTH = 4_096;
const DONE_EVENT = utf8(`event: end\nid: ${LAST_EVENT}\ndata: [DONE]\n\n`);
/** Matches the prefix that tagged JSON puts before a bigint, a large number, or a string that begins with `~`. */
const TAG_PREFIX = /^~(?:(?=~)|.)/;

/**
 * Returns the format of server-sent events for a method, with the event ids and the final event that the method
 * declares.
 */
export function eventStreamFormatFor(target: StreamTarget): StreamFormat {
  const { serverSentEvents, resumeBy } = target;
  const formatItem: StreamFormat["item"] = (json, compressed) => {
    const id = idOf(json, target);
    const event = SERVER_SENT_EVENTS.item(json, compressed);
    return id === undefined ? event : concat([utf8(`id: ${id}\n`), event]);
  };
  const formatEnd: StreamFormat["end"] = (ended) => {
    const error = errorAtEnd(ended);
    return error === undefined ? DONE_EVENT : SERVER_SENT_EVENTS.end({ ...ended, error }, errorTextForChat);
  };
  return {
    ...SERVER_SENT_EVENTS,
    ...resumeBy !== undefined && { item: formatItem },
    ...serverSentEvents && { end: formatEnd },
  };
}

/** Whether a call resumes a stream. It has no limit for its first item, because its reader may be up to date. */
export function isResumed({ resumeBy }: StreamTarget, metadata: Metadata): boolean {
  return resumeBy !== undefined && metadata.has(LAST_EVENT_ID);
}

/** Returns the error that ends a stream. A handler that has returned because its node stops has not sent all items. */
export function errorAtEnd({ error, trailer }: Parameters<StreamFormat["end"]>[0]): MuonError | undefined {
  return trailer.has(ENDED_BY_STOP) ? refusal("unavailable", "this node stops") : error;
}

/**
 * Whether every kind of client reconnects after something other than the handler has ended the stream. Otherwise only
 * an `EventSource` at a site does.
 */
export function alwaysReconnects({ endless, resumeBy }: StreamTarget): boolean {
  return endless === true || resumeBy !== undefined;
}

/**
 * Like {@link restErrorJson}, but adds the fields by which clients that ignore the names of events recognize an error:
 * `error` for OpenAI's clients, some of which need it first, and `type` and `errorText` for the AI SDK.
 */
export function errorTextForChat(error: MuonError): string {
  const json = restErrorJson(error);
  // Take the text from the JSON, because its secrets have been removed there.
  const message = JSON.stringify(JSON.parse(json).detail);
  const fields = json.slice(1, -1);
  return `{"error":{"message":${message},"code":"${error.status}"},${fields},"type":"error","errorText":${message}}`;
}

/**
 * Returns the encoded id of an item; `undefined` if the item has none.
 *
 * @throws {MuonError} `internal` if the id is too long for a reader to send it back.
 */
function idOf(json: Uint8Array, { resumeBy, tagged }: StreamTarget): string | undefined {
  const value: unknown = json.length === 0 ? undefined : Object(readJson(text(json)))[resumeBy!];
  if (!isEventId(value)) return undefined;
  const id = encodeEventId(tagged && typeof value === "string" ? value.replace(TAG_PREFIX, "") : value);
  if (id.length <= MAX_EVENT_ID_LENGTH) return id;
  const detail = `the id in "${resumeBy}" has ${id.length} characters when it is encoded: ` +
    `at most ${MAX_EVENT_ID_LENGTH} fit into the header Last-Event-ID`;
  throw new MuonError("internal", detail, { id: REST_ERROR_ID });
}

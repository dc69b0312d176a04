/**
 * How an outbox stores an event that is for an external topic, or that has the option `headers`, `raw` or `tombstone`.
 * Releases without these features would publish a different record, or publish to the wrong broker. So such an event is
 * stored in format 2, which those releases leave unpublished.
 *
 * @module
 */

import { FORMAT_HEADER, type RecordForm } from "../../../runtime/events/preparation.ts";

/** The name of the header that holds a {@link StoredRecordFormat} as JSON. */
const RECORD_FORMAT_HEADER = "Micro-Outbox-Record";
const FORMAT_VERSION = "2";

/** The extra settings that an event in format 2 stores: how its record is written, and whether its topic is external. */
export interface StoredRecordFormat extends RecordForm {
  /** Whether only a process for which the topic is external may publish the event. @default {false} */
  readonly external?: true;
}

type Header = Readonly<Record<string, string>>;

/**
 * Returns the headers that store these settings. Without any settings, there are no headers, and the event stays in
 * format 1.
 */
export function headersOfRecordFormat(recordFormat: StoredRecordFormat): Header {
  if (Object.keys(recordFormat).length === 0) return {};
  // Escape all characters outside ASCII, so that a database with any encoding can store the JSON.
  const json = JSON.stringify(recordFormat).replaceAll(
    /[^ -~]/g,
    (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
  return { [FORMAT_HEADER]: FORMAT_VERSION, [RECORD_FORMAT_HEADER]: json };
}

/**
 * Splits the headers of a stored event into the settings of format 2 (`form`) and the remaining headers, which are
 * those of format 1.
 *
 * @throws {SyntaxError} If the JSON of the settings is damaged.
 */
export function splitRecordFormat(
  stored: Header,
): { readonly form: StoredRecordFormat; readonly header: Header } {
  const { [FORMAT_HEADER]: format, [RECORD_FORMAT_HEADER]: json, ...header } = stored;
  return format === FORMAT_VERSION && json !== undefined
    ? { form: Object(JSON.parse(json)), header }
    : { form: {}, header: stored };
}

/**
 * How an outbox stores an event for an external topic, or with the options `headers`, `raw` or `tombstone`. Releases that know
 * neither would publish another record, or to another broker. So such an event has format 2, and those releases leave it waiting.
 *
 * @module
 */

import { FORMAT_HEADER } from "../../runtime/events/event_codec.ts";
import type { RecordForm } from "../../runtime/events/record_options.ts";

/** The header with a {@link StoredForm}, as JSON. */
const FORM_HEADER = "Micro-Outbox-Record";
const FORMAT = "2";

/** What format 2 adds to an event. */
export interface StoredForm extends RecordForm {
  /** Whether only a process for which the topic is external may publish the event. @default {false} */
  readonly external?: true;
}

type Header = Readonly<Record<string, string>>;

/** Returns the headers that store a form. An event without any keeps format 1. */
export function headersOfForm(form: StoredForm): Header {
  if (Object.keys(form).length === 0) return {};
  // It is ASCII, which the database can store in any encoding.
  const json = JSON.stringify(form).replaceAll(
    /[^ -~]/g,
    (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
  return { [FORMAT_HEADER]: FORMAT, [FORM_HEADER]: json };
}

/**
 * Returns the form of a stored event, and its headers as format 1 has them.
 *
 * @throws {SyntaxError} If the form is damaged.
 */
export function splitForm(stored: Header): { readonly form: StoredForm; readonly header: Header } {
  const { [FORMAT_HEADER]: format, [FORM_HEADER]: json, ...header } = stored;
  return format === FORMAT && json !== undefined
    ? { form: Object(JSON.parse(json)), header }
    : { form: {}, header: stored };
}

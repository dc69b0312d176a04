/**
 * Reads `multipart/form-data`. The runtimes' `formData()` has no limit on parts, and replaces bytes that are no text.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc7578 | RFC 7578}.
 *
 * @module
 */

import { looseText } from "../util/bytes.ts";
import { overLimit, refusal } from "./errors.ts";
import { byteText, CHARSET_FIELD, charsetOf, type Content, type Field } from "./fields.ts";

const BOUNDARY = /;\s*boundary=(?:"([^"]{1,200})"|([^";\s]{1,200}))/i;
/** Browsers do not escape a backslash. So `\"` is a quote, unless the header ends there or a quoted parameter follows. */
const PARAMETER = /;[ \t]*([\w*]+)=(?:"((?:\\"(?!$|;[ \t]*[\w*]+="[^;])|[^"])*)"|([^;\s]*))/g;
/** Most bytes of the headers of one part. */
const LONGEST_HEAD = 8_192;

type Part = readonly [name: string, content: Content];

/**
 * Returns the parts of a form.
 *
 * @throws {MuonError} `invalid_argument` if the form is malformed, `resource_exhausted` if it has more than `maxFields`.
 */
export function readMultipart(
  bytes: Uint8Array,
  { contentType, maxFields }: { readonly contentType: string; readonly maxFields: number },
): Field[] {
  const [, quoted, bare] = BOUNDARY.exec(contentType) ?? [];
  if ((quoted ?? bare) === undefined) throw malformed("its content type has no boundary");
  const delimiter = `\r\n--${quoted ?? bare}`;
  const text = byteText(bytes);
  const fields: Part[] = [];
  // The first delimiter needs no line before it.
  let at = text.startsWith(delimiter.slice(2)) ? -2 : text.indexOf(delimiter);
  if (at === -1) throw malformed("it does not have the boundary of its content type");
  for (at += delimiter.length; !text.startsWith("--", at); at += delimiter.length) {
    if (fields.length === maxFields) throw overLimit("maxFields", maxFields);
    const end = text.indexOf(delimiter, at);
    if (end === -1) throw malformed("it ends before its last boundary");
    // A part without content may have no line of its own after the headers.
    const length = text.slice(at, Math.min(end + 2, at + LONGEST_HEAD)).indexOf("\r\n\r\n");
    if (length === -1) throw malformed(`the headers of part ${fields.length + 1} do not end`);
    const head = looseText(bytes.subarray(at, at + length));
    fields.push(partOf(head, bytes.subarray(Math.min(at + length + 4, end), end)));
    at = end;
  }
  return withCharset(fields);
}

/** Gives the charset that the form names to the parts that are not files, and have no charset of their own. */
function withCharset(parts: Part[]): Part[] {
  const [, named] = parts.find(([name]) => name === CHARSET_FIELD) ?? [];
  const charset = named === undefined ? "" : looseText(named.bytes);
  if (!/^[\w-]{1,40}$/.test(charset)) return parts;
  return parts.map(([name, content]) => {
    const { filename, type = "text/plain" } = content;
    const isDefault = filename === undefined && type.startsWith("text/") && charsetOf(type) === undefined;
    return [name, isDefault ? { ...content, type: `${type}; charset=${charset}` } : content];
  });
}

function partOf(head: string, bytes: Uint8Array): Part {
  const headers = new Map(
    head.split("\r\n").map((line) => {
      const mark = line.indexOf(":");
      return [line.slice(0, mark).toLowerCase(), line.slice(mark + 1).trim()];
    }),
  );
  const parameters = new Map(Array.from(
    (headers.get("content-disposition") ?? "").matchAll(PARAMETER),
    ([, name, quoted, bare]) => [name!.toLowerCase(), quoted === undefined ? bare! : unquoted(quoted)],
  ));
  const name = parameters.get("name");
  if (name === undefined) throw malformed("a part has no name");
  if (/^(?:base64|quoted-printable)$/i.test(headers.get("content-transfer-encoding") ?? "")) {
    throw malformed(`${name.slice(0, 200)} has a content-transfer-encoding: send its bytes as they are`);
  }
  const filename = extended(parameters.get("filename*")) ?? parameters.get("filename");
  return [name, { bytes, filename, type: headers.get("content-type") }];
}

/** Browsers escape three characters with `%`; other clients put a backslash before a quote. */
function unquoted(text: string): string {
  return text.replace(/%22|%0[AD]|\\"/g, (escape) => escape === '\\"' ? '"' : decodeURIComponent(escape));
}

/** .NET sends a name outside of ASCII as in RFC 8187. */
function extended(value: string | undefined): string | undefined {
  const [, encoded] = /^utf-8'[^']*'(.*)$/i.exec(value ?? "") ?? [];
  try {
    return encoded && decodeURIComponent(encoded);
  } catch {
    return undefined;
  }
}

function malformed(why: string): Error {
  return refusal("invalid_argument", `the multipart form cannot be read: ${why}`);
}

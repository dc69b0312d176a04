/**
 * Reads `multipart/form-data`. The runtimes' `formData()` is not used, because it has no limit on the number of parts,
 * and replaces bytes that are not valid text. Source: {@link https://www.rfc-editor.org/rfc/rfc7578 | RFC 7578}.
 *
 * @module
 */

import { looseText } from "../../../runtime/base/util/bytes.ts";
import { fieldLimitError, refusal } from "../errors.ts";
import { binaryStringOf, CHARSET_FIELD, charsetOf, type FormField, type RawContent } from "../fields.ts";

const BOUNDARY_PATTERN = /;\s*boundary=(?:"([^"]{1,200})"|([^";\s]{1,200}))/i;
/**
 * Matches one parameter of `Content-Disposition`. `\"` counts as an escaped quote, unless the header ends there or a
 * quoted parameter follows. The exception is needed because browsers do not escape backslashes, so a value may end with
 * a backslash.
 */
const PARAMETER_PATTERN = /;[ \t]*([\w*]+)=(?:"((?:\\"(?!$|;[ \t]*[\w*]+="[^;])|[^"])*)"|([^;\s]*))/g;
/** The maximum size of the headers of one part, in bytes. */
const MAX_PART_HEADER_BYTES = 8_192;

type Part = readonly [name: string, content: RawContent];

/**
 * Returns the parts of a form.
 *
 * @throws {MuonError} `invalid_argument` if the form is malformed, `resource_exhausted` if it has more than `maxFields`
 *   parts.
 */
export function readMultipart(
  bytes: Uint8Array,
  { contentType, maxFields }: { readonly contentType: string; readonly maxFields: number },
): FormField[] {
  const [, quotedBoundary, bareBoundary] = BOUNDARY_PATTERN.exec(contentType) ?? [];
  if ((quotedBoundary ?? bareBoundary) === undefined) {
    throw malformedFormError("its content type has no boundary");
  }
  const delimiter = `\r\n--${quotedBoundary ?? bareBoundary}`;
  const text = binaryStringOf(bytes);
  const fields: Part[] = [];
  // The first delimiter may begin the body, without a line break before it.
  let offset = text.startsWith(delimiter.slice(2)) ? -2 : text.indexOf(delimiter);
  if (offset === -1) throw malformedFormError("it does not have the boundary of its content type");
  for (offset += delimiter.length; !text.startsWith("--", offset); offset += delimiter.length) {
    if (fields.length === maxFields) throw fieldLimitError("maxFields", maxFields);
    const end = text.indexOf(delimiter, offset);
    if (end === -1) throw malformedFormError("it ends before its last boundary");
    // Include the delimiter's line break in the search, because a part without content may lack its own line break
    // after the headers.
    const length = text.slice(offset, Math.min(end + 2, offset + MAX_PART_HEADER_BYTES)).indexOf("\r\n\r\n");
    if (length === -1) throw malformedFormError(`the headers of part ${fields.length + 1} do not end`);
    const headerText = looseText(bytes.subarray(offset, offset + length));
    fields.push(partOf(headerText, bytes.subarray(Math.min(offset + length + 4, end), end)));
    offset = end;
  }
  return withCharset(fields);
}

/**
 * Applies the charset in the form's `_charset_` field to the text parts that are not files and name no charset
 * themselves.
 */
function withCharset(parts: Part[]): Part[] {
  const [, charsetPart] = parts.find(([name]) => name === CHARSET_FIELD) ?? [];
  const charset = charsetPart === undefined ? "" : looseText(charsetPart.bytes);
  if (!/^[\w-]{1,40}$/.test(charset)) return parts;
  return parts.map(([name, content]) => {
    const { filename, type = "text/plain" } = content;
    const usesFormCharset = filename === undefined && type.startsWith("text/") &&
      charsetOf(type) === undefined;
    return [name, usesFormCharset ? { ...content, type: `${type}; charset=${charset}` } : content];
  });
}

function partOf(headerText: string, bytes: Uint8Array): Part {
  const headers = new Map(
    headerText.split("\r\n").map((line) => {
      const colonAt = line.indexOf(":");
      return [line.slice(0, colonAt).toLowerCase(), line.slice(colonAt + 1).trim()];
    }),
  );
  const parameters = new Map(Array.from(
    (headers.get("content-disposition") ?? "").matchAll(PARAMETER_PATTERN),
    ([, name, quoted, bare]) => [name!.toLowerCase(), quoted === undefined ? bare! : unescapeQuoted(quoted)],
  ));
  const name = parameters.get("name");
  if (name === undefined) throw malformedFormError("a part has no name");
  if (/^(?:base64|quoted-printable)$/i.test(headers.get("content-transfer-encoding") ?? "")) {
    throw malformedFormError(
      `${name.slice(0, 200)} has a content-transfer-encoding: send its bytes as they are`,
    );
  }
  const filename = decodeExtendedValue(parameters.get("filename*")) ?? parameters.get("filename");
  return [name, { bytes, filename, type: headers.get("content-type") }];
}

/**
 * Unescapes a quoted parameter. Browsers percent-encode the quote, CR and LF; other clients put a backslash before a
 * quote.
 */
function unescapeQuoted(text: string): string {
  return text.replace(/%22|%0[AD]|\\"/g, (escape) => escape === '\\"' ? '"' : decodeURIComponent(escape));
}

/** Decodes a `filename*` parameter (RFC 8187), in which .NET sends a file name that is not ASCII. */
function decodeExtendedValue(value: string | undefined): string | undefined {
  const [, encoded] = /^utf-8'[^']*'(.*)$/i.exec(value ?? "") ?? [];
  try {
    return encoded && decodeURIComponent(encoded);
  } catch {
    return undefined;
  }
}

function malformedFormError(reason: string): Error {
  return refusal("invalid_argument", `the multipart form cannot be read: ${reason}`);
}

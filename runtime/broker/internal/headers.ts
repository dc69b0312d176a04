/**
 * Distinguishes muon's own headers from the headers of other programs. This matters on an external topic, to which any
 * program of a company may write.
 *
 * @module
 */

/** The header with the time of an event, in ms since the epoch. On an external topic, only copies of a record have it. */
export const TIME_HEADER = "Micro-Time";

/** The names that muon and Go Micro give their own headers. */
const MUON_HEADER_NAME = /^((x-)?micro|muon)-/i;
/** The muon headers that only describe an event and grant no permission. */
const DESCRIPTIVE_HEADER_NAME = /^(micro-(topic|id|tombstone)|muon-(occurrence|key))$/i;

/** Whether a header has one of muon's own names. */
export function isMuonsHeader(name: string): boolean {
  return MUON_HEADER_NAME.test(name);
}

/**
 * Whether muon trusts this header on its own topics. Trusted headers carry an account, a token, a lock's fence, or a
 * second encoding of the event.
 */
export function isTrustedHeader(name: string): boolean {
  return MUON_HEADER_NAME.test(name)
    ? !DESCRIPTIVE_HEADER_NAME.test(name)
    : name.toLowerCase() === "authorization";
}

/**
 * Returns a record's headers without the muon headers that were copied from another record. Other programs copy all
 * headers from the records that they read. So the descriptive muon headers are kept only if `Micro-Topic` names this
 * record's topic, and the other muon headers are always dropped.
 */
export function withoutCopiedHeaders<T>(
  topic: string,
  header: Readonly<Record<string, T>>,
): Record<string, T> {
  const namesThisTopic = header["Micro-Topic"] === topic;
  return withoutHeaders(
    header,
    (name) => MUON_HEADER_NAME.test(name) && !(namesThisTopic && DESCRIPTIVE_HEADER_NAME.test(name)),
  );
}

/** Returns a copy of the headers, without those for which `isDropped` returns true. */
export function withoutHeaders<T>(
  header: Readonly<Record<string, T>>,
  isDropped: (name: string) => boolean,
): Record<string, T> {
  return Object.fromEntries(Object.entries(header).filter(([name]) => !isDropped(name)));
}

/**
 * Returns the content type. muon and Go Micro name the header `Content-Type`; other publishers may use another case.
 */
export function contentTypeOf(header: Readonly<Record<string, string>>): string | undefined {
  const contentType = header["Content-Type"];
  if (contentType !== undefined) return contentType;
  for (const name of Object.keys(header)) if (name.toLowerCase() === "content-type") return header[name];
  return undefined;
}

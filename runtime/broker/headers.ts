/**
 * Tells muon's own headers from those of other programs. Every program of a company may write to an external topic.
 *
 * @module
 */

/** The header in which muon's own copies of an external record keep the record's time, in ms since the epoch. */
export const TIME_HEADER = "Micro-Time";

/** The names that muon and Go Micro give their own headers. */
const MUONS = /^((x-)?micro|muon)-/i;
/** Those of them that only describe an event, and give nobody a right. */
const DESCRIBING = /^(micro-(topic|id|tombstone)|muon-(occurrence|key))$/i;

/** Whether a header has one of muon's own names. */
export function isMuonsHeader(name: string): boolean {
  return MUONS.test(name);
}

/** Whether muon believes a header on its own topics: an account, a token, a lock's fence, or a second copy of the event. */
export function isTrustedHeader(name: string): boolean {
  return MUONS.test(name) ? !DESCRIBING.test(name) : name.toLowerCase() === "authorization";
}

/**
 * Returns the headers that a record has brought for itself. Programs copy all headers from the records that they read, so
 * muon's headers count only if `Micro-Topic` names the record's topic.
 */
export function withoutCopiedHeaders<T>(
  topic: string,
  header: Readonly<Record<string, T>>,
): Record<string, T> {
  const isDescribed = header["Micro-Topic"] === topic;
  return withoutHeaders(header, (name) => MUONS.test(name) && !(isDescribed && DESCRIBING.test(name)));
}

/** Returns a copy of headers without some of them. */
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
  const usual = header["Content-Type"];
  if (usual !== undefined) return usual;
  for (const name of Object.keys(header)) if (name.toLowerCase() === "content-type") return header[name];
  return undefined;
}

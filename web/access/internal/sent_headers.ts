/**
 * Remembers the credentials of a request for later checks.
 *
 * @module
 */

/** Returns a header's value; `null` if it is missing. */
type HeaderReader = (name: string) => string | null;

/**
 * Returns two functions that read headers. `first` is for the first check, and remembers each header that it reads.
 * `again` is for later checks, and returns only the remembered headers.
 */
export function rememberHeaders(
  header: HeaderReader,
): { readonly first: HeaderReader; readonly again: HeaderReader } {
  // Copy the values, because some hosts discard the headers of a request once its response has begun.
  const rememberedHeaders = new Map<string, string | null>();
  return {
    first(name) {
      const value = header(name);
      rememberedHeaders.set(name, value);
      return value;
    },
    again: (name) => rememberedHeaders.get(name) ?? null,
  };
}

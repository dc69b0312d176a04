/**
 * Keeps the credentials of a request for later checks.
 *
 * @module
 */

/** Returns a header's value; `null` if it is missing. */
type Header = (name: string) => string | null;

/** Returns a function for the first check, and one that gives later checks the headers which the first has read. */
export function rememberHeaders(header: Header): { readonly first: Header; readonly again: Header } {
  // Some hosts forget the headers of a request once its response has begun.
  const read = new Map<string, string | null>();
  return {
    first(name) {
      const value = header(name);
      read.set(name, value);
      return value;
    },
    again: (name) => read.get(name) ?? null,
  };
}

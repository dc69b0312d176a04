/**
 * Checks the options of the browser's clients and of their calls.
 *
 * @module
 */

/** @throws {TypeError} If the options are not an object, or have a key that is not in `names`. */
export function checkOptions(options: unknown, names: readonly string[]): void {
  const unknownOption = typeof options === "object"
    ? Object.keys(options ?? {}).find((key) => !names.includes(key))
    : `${options}`;
  if (unknownOption !== undefined) {
    throw new TypeError(`"${unknownOption}" is none of the options ${names.join(", ")}`);
  }
}

/**
 * Checks the options of the browser's clients and of their calls.
 *
 * @module
 */

/** @throws {TypeError} If the options are no object, or have another name than these. */
export function checkOptions(options: unknown, names: readonly string[]): void {
  const wrong = typeof options === "object"
    ? Object.keys(options ?? {}).find((key) => !names.includes(key))
    : `${options}`;
  if (wrong !== undefined) throw new TypeError(`"${wrong}" is none of the options ${names.join(", ")}`);
}

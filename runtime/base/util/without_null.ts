/**
 * Removes options that are `null`, which is common in options that come from JSON or a database.
 *
 * @module
 */

/**
 * Returns the options without those that are `null`. The removed options then get their defaults, like options that are
 * `undefined`.
 *
 * @returns The same object if no option is `null`.
 *
 * @example
 * ```ts
 * withoutNull({ timeout: null, retries: 1 }); // { retries: 1 }
 * ```
 */
export function withoutNull<T extends object>(options: T): T {
  if (!Object.values(options).includes(null)) return options;
  return Object.fromEntries(Object.entries(options).filter(([, value]) => value !== null)) as T;
}

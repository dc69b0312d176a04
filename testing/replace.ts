/**
 * Replaces a resource of a service with a fake.
 *
 * @module
 */

import { type Resource, resourceProblem } from "../runtime/base/model/resource.ts";

/** The type of a fake for a `T`: an object with some of the public members of `T`. */
export type Fake<T> = T extends Promise<infer Opened> ? Promise<Fake<Opened>>
  : T extends (...parameters: never) => unknown ? T
  : Partial<T>;

/**
 * Returns an entry for the option `uses` that replaces a resource with a fake. Each `use` of the resource then returns
 * the fake, even within other resources. The real resource is not opened or checked, and the fake is not closed.
 *
 * @throws {TypeError} If the first argument is not a resource.
 *
 * @example
 * ```ts
 * createService({ ...inMemory(), uses: [replace(library, { read: () => Promise.resolve(article) })] });
 * ```
 */
export function replace<T>(resource: Resource<T>, fake: NoInfer<Fake<T>>): Resource<T> {
  const problem = resourceProblem(resource);
  if (problem !== undefined) throw new TypeError(`replace: ${problem}`);
  const replacement: Resource<T> = { name: resource.name, open: () => fake as T, close() {} };
  return Object.assign(replacement, { replaces: resource });
}

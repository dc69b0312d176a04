/**
 * A config with the values of a test.
 *
 * @module
 */

import type { OwnResource, Resource } from "../runtime/base/model/resource.ts";
import { validate } from "../runtime/base/schema/schema.ts";

/** Some of the settings `T`, at any depth. */
export type SomeSettings<T> = T extends readonly unknown[] | Date ? T
  : T extends object ? { readonly [K in keyof T]?: SomeSettings<T[K]> }
  : T;

/**
 * Returns a fake of a config, for `replace` or `fakeContext`. The config's schema checks the values, and adds its
 * defaults. The fake reads no file, variable or store. Its `watch` yields the values once, and ends.
 *
 * @throws {TypeError} If the first argument is no config.
 * @throws {MuonError} `invalid_argument`, if the values do not fit the schema. For an asynchronous schema, `get` rejects.
 *
 * @example
 * ```ts
 * createService({ ...inMemory(), uses: [replace(prices, fakeConfig(prices, { discount: 0.2 }))] });
 * ```
 */
export function fakeConfig<C extends { get(): Promise<unknown> }>(
  config: Resource<C>,
  values: NoInfer<SomeSettings<Awaited<ReturnType<C["get"]>>>>,
): C {
  const { name, configSchema }: Partial<OwnResource> = Object(config);
  if (configSchema === undefined) {
    throw new TypeError(
      "fakeConfig needs a config and some of its values, as fakeConfig(prices, { discount: 0.2 })",
    );
  }
  const settings = validate(configSchema, values, `values of the ${name}`);
  const fake = {
    get: (): Promise<unknown> => Promise.resolve(settings),
    sources: (): Promise<object> => Promise.resolve({}),
    async *watch(): AsyncGenerator<unknown> {
      yield await settings;
    },
  };
  return fake as { get(): Promise<unknown> } as C;
}

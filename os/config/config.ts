/**
 * Settings that change while a service runs: merged from files, the store and the environment, and checked by a schema.
 *
 * @module
 */

import { withTrackedCalls } from "../../runtime/client/detachment.ts";
import type {
  AnyResource,
  BuiltInResource,
  OwnResource,
  Resource,
} from "../../runtime/base/model/resource.ts";
import { schemaProblem, type StandardSchemaV1 } from "../../runtime/base/schema/schema.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import { checkName } from "../store/names.ts";
import { LiveConfig } from "./live.ts";

/** The live settings of one named config. */
export interface Config<T> {
  /**
   * Returns the current settings, frozen. It waits only until all sources have been read once.
   *
   * @throws {MuonError} Only before the first successful read: `unavailable` if the store or a URL cannot be reached;
   *   `failed_precondition` if a file cannot be read, or the settings do not fit the schema.
   */
  get(): Promise<T>;
  /**
   * Yields the current settings, and then the new settings after each change. In a handler, the iteration ends with the
   * call. A slow reader skips to the latest settings.
   */
  watch(options?: { readonly signal?: AbortSignal }): AsyncIterable<T>;
  /** Returns the source and author of each setting, such as `{ "discount.rate": "kv muon.config/shop, by ada" }`. */
  sources(): Promise<Readonly<Record<string, string>>>;
}

/** Options of {@link config}. */
export interface ConfigOptions {
  /**
   * Paths of settings that `muon get` and the dashboard must not show. Names such as `password`, `token` and `stripeKey`
   * are hidden anyway.
   *
   * @default {[]}
   */
  readonly secrets?: readonly string[];
}

/**
 * Declares a config: settings that can change while the service runs. Each source overrides the ones before it: the
 * schema's defaults, the section `name` of each `--config_file`, the store's shared settings, the store's settings for
 * this environment, and environment variables such as `SHOP_DISCOUNT`. A change that does not fit the schema is logged
 * and ignored.
 *
 * @param name The config's name. A config file cannot have a section that is named `settings`, or like most of muon's
 *   flags.
 * @throws {TypeError} If the name or the schema is invalid.
 *
 * @example
 * ```ts
 * const settings = config("shop", z.object({ discount: z.number().default(0) }));
 *
 * const { discount } = await ctx.use(settings).get();
 * ```
 */
export function config<S extends StandardSchemaV1>(
  name: string,
  schema: S,
  options: ConfigOptions = {},
): Resource<Config<S extends StandardSchemaV1<unknown, infer O> ? O : never>> {
  checkOptionNames(options, { names: ["secrets"], of: "config" });
  const { secrets = [] } = options;
  checkName("config", name);
  const problem = schemaProblem({ schema }, "schema");
  if (problem !== undefined) throw new TypeError(`config("${name}"): ${problem}`);
  const resource: AnyResource & BuiltInResource & Pick<OwnResource, "configSchema" | "ignoredChanges"> = {
    name: `config ${name}`,
    isBuiltIn: true,
    configSchema: schema,
    open: (context) => new LiveConfig(context, { name, schema, secrets }),
    ready: (live: LiveConfig) => live.ready(),
    report: (live: LiveConfig) => live.report(),
    ignoredChanges: (opened: unknown) =>
      opened instanceof LiveConfig ? { config: name, count: opened.ignoredChanges.length } : undefined,
    bind: (live: LiveConfig, call): Config<unknown> =>
      withTrackedCalls({
        get: () => live.get(),
        sources: () => live.sources(),
        watch: ({ signal = call.signal } = {}) =>
          live.watch({ signal: AbortSignal.any([signal, call.signal, call.stopping]) }),
      }, call),
  };
  return resource;
}

/**
 * The service `muon.config`, which reads and changes the settings in its store, and a client of it.
 *
 * @module
 */

import type { Context, Resource } from "../../runtime/base/model/context.ts";
import type { ServiceDefinition } from "../../runtime/base/model/definition.ts";
import { accountOf, authorOf } from "../auth/allow.ts";
import { OWNER } from "../auth/owner.ts";
import { type Field, fields, integer, OBJECT, optional, textUpTo } from "../shared/fields.ts";
import { clientOf, defineService, untilCanceled, untilStopped } from "../shared/service.ts";
import {
  type AuditEntry,
  type ChangeOptions,
  type ConfigStore,
  configStore,
  isLayerName,
  type StoredConfig,
} from "./store.ts";
import type { Tree } from "./tree.ts";

/**
 * The input of a change. The author is the caller's account; only the user who runs the service may name another
 * author.
 */
type ChangeInput = { readonly name: string } & Partial<ChangeOptions>;

/** The methods of the service `muon.config`. They are those of {@link ConfigStore}. */
export interface ConfigMethods {
  /** Returns the stored settings. */
  read(input: { readonly name: string }, ctx: Context): Promise<StoredConfig>;
  /** Writes the first settings of a config. */
  create(input: ChangeInput & { readonly values: Tree }, ctx: Context): Promise<StoredConfig>;
  /** Merges values into the settings. */
  update(input: ChangeInput & { readonly values: Tree }, ctx: Context): Promise<StoredConfig>;
  /** Removes all settings of a config. */
  delete(input: ChangeInput, ctx: Context): Promise<StoredConfig>;
  /** Restores an earlier version. */
  rollback(input: ChangeInput & { readonly to: number }, ctx: Context): Promise<StoredConfig>;
  /** Lists the configs. */
  search(
    input: { readonly prefix?: string; readonly after?: string; readonly limit?: number },
    ctx: Context,
  ): Promise<{ readonly configs: StoredConfig[] }>;
  /** Lists the changes, the newest first. */
  auditLog(
    input: { readonly name: string; readonly before?: number; readonly limit?: number },
    ctx: Context,
  ): Promise<{ readonly changes: AuditEntry[] }>;
  /** Returns the stored settings, then each change. */
  watch(input: { readonly name: string }, ctx: Context): AsyncIterable<StoredConfig>;
}

const name: Field = {
  expected: "1 to 128 letters, digits or ._-, with or without @ENVIRONMENT",
  json: { type: "string" },
  accepts: isLayerName,
};
const limit = optional(integer(1, 100));
const changeFields = {
  name,
  author: optional(textUpTo(128)),
  comment: optional(textUpTo(1_000)),
  version: optional(integer(0)),
};

/** Definition of the service `muon.config`. */
export const configDefinition: ServiceDefinition<ConfigMethods> = defineService<ConfigMethods>(
  "muon.config",
  {
    uses: [configStore],
    endpoints: {
      read: { input: fields({ name }) },
      create: { readOnly: false, input: fields({ ...changeFields, values: OBJECT }) },
      update: { readOnly: false, input: fields({ ...changeFields, values: OBJECT }) },
      delete: { readOnly: false, input: fields(changeFields) },
      rollback: { readOnly: false, input: fields({ ...changeFields, to: integer(0) }) },
      search: { input: fields({ prefix: optional(textUpTo(128)), after: optional(name), limit }) },
      auditLog: { input: fields({ name, before: optional(integer(1, 2 ** 48)), limit }) },
      watch: { kind: "server", input: fields({ name }) },
    },
  },
);

/** Implements the service `muon.config`. */
export const configService: ConfigMethods = {
  read: ({ name }, ctx) => ctx.use(configStore).read(name),
  create: (input, ctx) => ctx.use(configStore).create(input.name, input.values, optionsOf(input, ctx)),
  update: (input, ctx) => ctx.use(configStore).update(input.name, input.values, optionsOf(input, ctx)),
  delete: (input, ctx) => ctx.use(configStore).delete(input.name, optionsOf(input, ctx)),
  rollback: (input, ctx) => ctx.use(configStore).rollback(input.name, input.to, optionsOf(input, ctx)),
  search: async (input, ctx) => ({ configs: await ctx.use(configStore).search(input) }),
  auditLog: async ({ name, ...page }, ctx) => ({ changes: await ctx.use(configStore).auditLog(name, page) }),
  watch: ({ name }, ctx) => untilStopped(ctx, (signal) => ctx.use(configStore).watch(name, { signal })),
};

function optionsOf({ author, comment, version }: ChangeInput, ctx: Context): ChangeOptions {
  return { ...accountOf(ctx) === OWNER && author ? { author } : authorOf(ctx), comment, version };
}

/** A {@link ConfigStore} that calls the service `muon.config`, for a process that may not write to the store itself. */
export const remoteConfigStore: Resource<ConfigStore> = {
  name: "muon.config",
  open(context) {
    const client = clientOf(context, configDefinition);
    return {
      read: (name) => client.read({ name }),
      create: (name, values, options) => client.create({ name, values, ...options }),
      update: (name, values, options) => client.update({ name, values, ...options }),
      delete: (name, options) => client.delete({ name, ...options }),
      rollback: (name, to, options) => client.rollback({ name, to, ...options }),
      search: async (options = {}) => (await client.search(options)).configs,
      auditLog: async (name, options) => (await client.auditLog({ name, ...options })).changes,
      watch: (name, { signal } = {}) => untilCanceled(signal, (options) => client.watch({ name }, options)),
    };
  },
};

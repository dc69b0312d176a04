/**
 * Settings in the store, with the history of their changes.
 *
 * @module
 */

import type { Topic } from "../../runtime/base/model/context.ts";
import { MuonError, valueText } from "../../runtime/base/model/errors.ts";
import type { BuiltInResource, Resource, ResourceContext } from "../../runtime/base/model/resource.ts";
import { type StandardSchemaV1, validate } from "../../runtime/base/schema/schema.ts";
import { text, utf8 } from "../../runtime/base/util/bytes.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import { event } from "../outbox/waiting_event.ts";
import { isPlainObject } from "../shared/freeze.ts";
import { JsonDocuments } from "../kv/documents.ts";
import { checkName, isName } from "../store/names.ts";
import { type Store, stores } from "../kv/stores.ts";
import { CONFLICT } from "../kv/key_mutexes.ts";
import { fields, integer, listOf, matching, textUpTo } from "../shared/fields.ts";
import { isEqual, leaves, merge, type Tree } from "./tree.ts";

/** The name of the config bucket in the store, as in `--kv muon.config=URL`. */
export const CONFIG_BUCKET = "muon.config";

/** The stored settings of one config. */
export interface StoredConfig {
  /** Name of the config, or `NAME@ENVIRONMENT` for the settings of one environment. */
  readonly name: string;
  /** The number of changes to the config; 0 if it was never written. */
  readonly version: number;
  /** The settings; empty after a delete. */
  readonly values: Tree;
  /** Who set each path. */
  readonly authors: Readonly<Record<string, string>>;
}

/** A change of settings in the store. */
export interface ConfigChange {
  /** Name of the config. */
  readonly name: string;
  /** The version that the change created. */
  readonly version: number;
  /** When the change was made, in ms since 1970. */
  readonly time: number;
  /** Who made the change. */
  readonly author: string;
  /** The reason for the change; may be empty. */
  readonly comment: string;
  /** The paths of the settings that the change set or removed. */
  readonly paths: readonly string[];
}

/** An entry of the audit log. */
export interface AuditEntry extends ConfigChange {
  /** All settings after the change. */
  readonly values: Tree;
}

/** Who changes settings, and why. */
export interface ChangeOptions {
  /**
   * Who makes the change. This name is not verified, except that the service `muon.config` records the caller's account
   * instead.
   */
  readonly author: string;
  /** The reason for the change. @default {""} */
  readonly comment?: string | undefined;
  /** The expected current version. If the config has another version, the change fails with `aborted`. @default {any} */
  readonly version?: number | undefined;
}

/**
 * Reads and changes the settings in the store. A write that changes nothing creates no version and no event.
 *
 * The config `shop` has the settings for all environments. `shop@staging` has the settings that override them where
 * `MICRO_ENVIRONMENT` is `staging`, with its own versions and audit log.
 */
export interface ConfigStore {
  /** Returns the stored settings. Files, variables and defaults are not part of them. */
  read(name: string): Promise<StoredConfig>;
  /** Writes the first settings of a config. Fails with `already_exists` if the config has settings. */
  create(name: string, values: Tree, options: ChangeOptions): Promise<StoredConfig>;
  /** Merges values into the settings. `null` removes a setting. */
  update(name: string, values: Tree, options: ChangeOptions): Promise<StoredConfig>;
  /** Removes all settings of a config. The audit log stays. */
  delete(name: string, options: ChangeOptions): Promise<StoredConfig>;
  /**
   * Writes the settings of an earlier version as a new version. Fails with `not_found` if the audit log lacks the
   * earlier version.
   */
  rollback(name: string, to: number, options: ChangeOptions): Promise<StoredConfig>;
  /** Returns the configs that have settings, sorted by name. `limit` is 20 by default. */
  search(
    options?: { readonly prefix?: string; readonly after?: string; readonly limit?: number },
  ): Promise<StoredConfig[]>;
  /** Returns the changes before a version, the newest first. `limit` is 20 by default. */
  auditLog(
    name: string,
    options?: { readonly before?: number; readonly limit?: number },
  ): Promise<AuditEntry[]>;
  /** Returns the stored settings, then each change, until the signal is aborted. */
  watch(name: string, options?: { readonly signal?: AbortSignal }): AsyncIterable<StoredConfig>;
}

/**
 * The limits of one config: its size in bytes including the authors, its nesting depth, and the number of changes in
 * its audit log.
 */
const CONFIG_LIMITS = { bytes: 131_072, depth: 32, changes: 1_000 };
const DEFAULT_PAGE_SIZE = 20;

/**
 * The topic that gets an event for each change of settings in the store. The events contain no values, because anyone
 * may subscribe.
 */
export const configChanged: Topic<StandardSchemaV1<ConfigChange>> = {
  name: "muon.config.changed",
  schema: fields<ConfigChange>({
    name: textUpTo(128),
    version: integer(1),
    time: integer(0),
    author: matching(/^\P{Cc}{1,512}$/u, "a name"),
    comment: textUpTo(1_000),
    paths: listOf(textUpTo(1_000), CONFIG_LIMITS.bytes),
  }),
};

/** @throws {TypeError} If an entry of the store was not written by {@link ConfigStore}. */
export function parseStoredConfig(value: unknown): StoredConfig {
  const storedConfig = Object(value) as StoredConfig;
  if (
    Number.isSafeInteger(storedConfig.version) && isPlainObject(storedConfig.values) &&
    isPlainObject(storedConfig.authors)
  ) {
    return storedConfig;
  }
  throw new TypeError(
    "Stored settings must be { name, version, values, authors }: delete the key, and use muon config set",
  );
}

/** Whether a value is the name of a config, with or without `@ENVIRONMENT`. */
export function isLayerName(name: unknown): name is string {
  return typeof name === "string" && name.length <= 128 &&
    name.split("@", 3).every((part, at) => at < 2 && isName(part));
}

function checkLayerName(name: string): void {
  if (isLayerName(name)) return;
  if (!String(name).includes("@")) checkName("config", name);
  throw new TypeError(
    `NAME@ENVIRONMENT must be at most 128 letters, digits, ".", "-" or "_": current value is ${
      valueText(name)
    }`,
  );
}

class KvConfigStore implements ConfigStore {
  readonly #context: ResourceContext;
  readonly #store: Store;
  readonly #configs: JsonDocuments<StoredConfig>;
  readonly #auditLog: JsonDocuments<AuditEntry>;

  constructor(context: ResourceContext) {
    this.#context = context;
    this.#store = context.use(stores).of(CONFIG_BUCKET);
    this.#configs = new JsonDocuments(this.#store, `${CONFIG_BUCKET}/`);
    this.#auditLog = new JsonDocuments(this.#store, `${CONFIG_BUCKET}.log/`);
  }

  /** Resolves if the settings can be read. */
  async ready(): Promise<void> {
    await (this.#store.defersChecks ? this.#store.ready(CONFIG_BUCKET) : this.read("ready"));
  }

  async read(name: string): Promise<StoredConfig> {
    checkLayerName(name);
    return parseStoredConfig((await this.#configs.get(name))?.value ?? emptyConfig(name));
  }

  async create(name: string, input: Tree, options: ChangeOptions): Promise<StoredConfig> {
    const values = validatedCopyOf(input);
    return await this.#changeConfig(name, options, (old) => {
      if (isEqual(old, {})) return values;
      throw new MuonError("already_exists", `The config ${name} exists: update it instead`, {
        id: CONFIG_BUCKET,
      });
    });
  }

  async update(name: string, input: Tree, options: ChangeOptions): Promise<StoredConfig> {
    const values = validatedCopyOf(input);
    return await this.#changeConfig(name, options, (old) => merge(old, values, { patch: true }));
  }

  delete(name: string, options: ChangeOptions): Promise<StoredConfig> {
    return this.#changeConfig(name, options, () => ({}));
  }

  async rollback(name: string, to: number, options: ChangeOptions): Promise<StoredConfig> {
    checkLayerName(name);
    const values = to === 0 ? {} : (await this.#auditLog.get(logKey(name, to)))?.value.values;
    if (values === undefined) {
      throw new MuonError("not_found", `The audit log of ${name} has no version ${to}`, {
        id: CONFIG_BUCKET,
      });
    }
    return await this.#changeConfig(
      name,
      { ...options, comment: options.comment ?? `rollback to version ${to}` },
      () => values,
    );
  }

  search(options: Parameters<ConfigStore["search"]>[0] = {}): Promise<StoredConfig[]> {
    checkOptionNames(options, { names: ["prefix", "after", "limit"], of: "configStore.search" });
    const { limit = DEFAULT_PAGE_SIZE, ...range } = options;
    return this.#configs.list({ ...range, limit, keep: ({ values }) => !isEqual(values, {}) });
  }

  async auditLog(
    name: string,
    options: Parameters<ConfigStore["auditLog"]>[1] = {},
  ): Promise<AuditEntry[]> {
    checkOptionNames(options, { names: ["before", "limit"], of: "configStore.auditLog" });
    const { before, limit = DEFAULT_PAGE_SIZE } = options;
    checkLayerName(name);
    return await this.#auditLog.list({
      prefix: `${name}/`,
      after: before === undefined ? undefined : logKey(name, before),
      limit,
    });
  }

  async *watch(
    name: string,
    options: { readonly signal?: AbortSignal } = {},
  ): AsyncGenerator<StoredConfig, void> {
    checkOptionNames(options, { names: ["signal"], of: "configStore.watch" });
    const { signal } = options;
    checkLayerName(name);
    const key = `${CONFIG_BUCKET}/${name}`;
    const kv = await this.#store.use((kv) => Promise.resolve(kv));
    for await (const change of kv.watch(key, { signal })) {
      const entries = change.type === "sync" ? change.entries : change.type === "set" ? [change.entry] : [];
      const entry = entries.find((candidate) => candidate.key === key);
      if (entry !== undefined) yield parseStoredConfig(JSON.parse(text(entry.value)));
      else if (change.type === "sync" || change.type === "delete" && change.key === key) {
        yield emptyConfig(name);
      }
    }
  }

  async #changeConfig(
    name: string,
    options: ChangeOptions,
    edit: (oldValues: Tree) => Tree,
  ): Promise<StoredConfig> {
    checkOptionNames(options, { names: ["author", "comment", "version"], of: "a change of a config" });
    const { author, comment = "", version: expectedVersion } = options;
    checkLayerName(name);
    return await this.#store.keyMutexes.run(`${CONFIG_BUCKET}/${name}`, async () => {
      const entry = await this.#configs.get(name);
      const oldConfig = parseStoredConfig(entry?.value ?? emptyConfig(name));
      if (expectedVersion !== undefined && expectedVersion !== oldConfig.version) {
        throw new MuonError(
          "aborted",
          `The config ${name} has version ${oldConfig.version}, not ${expectedVersion}`,
          {
            id: CONFIG_BUCKET,
          },
        );
      }
      const values = edit(oldConfig.values);
      if (isEqual(values, oldConfig.values)) return oldConfig;
      const [oldValuesByPath, newValuesByPath] = [leaves(oldConfig.values), leaves(values)];
      const changedPaths = new Set(
        [...newValuesByPath.keys(), ...oldValuesByPath.keys()].filter((path) =>
          !isEqual(oldValuesByPath.get(path), newValuesByPath.get(path))
        ),
      );
      const authors = Object.fromEntries(
        [...newValuesByPath.keys()].map((
          path,
        ) => [path, changedPaths.has(path) ? author : oldConfig.authors[path]!]),
      );
      const storedConfig = { name, version: oldConfig.version + 1, values, authors };
      const time = Math.round(this.#context.system.clock.wall());
      const change = { name, version: storedConfig.version, time, author, comment, paths: [...changedPaths] };
      await validate(configChanged.schema, change, `change of ${name}`);
      checkSize(storedConfig);
      return await this.#commitChange(storedConfig, change, entry?.revision ?? 0) ? storedConfig : CONFLICT;
    });
  }

  /**
   * Writes the settings, the audit log entry and the event in one commit. Returns `false` if another change was
   * committed first.
   */
  async #commitChange(storedConfig: StoredConfig, change: ConfigChange, revision: number): Promise<boolean> {
    const { name, version, values } = storedConfig;
    return await this.#store.commitWithEvent(event(configChanged, change, { key: name }), (publication) => [
      this.#configs.step(name, storedConfig, { revision }),
      this.#auditLog.step(logKey(name, version), { ...change, values }),
      publication,
      ...(version > CONFIG_LIMITS.changes
        ? [this.#auditLog.step(logKey(name, version - CONFIG_LIMITS.changes), null)]
        : []),
    ]);
  }
}

function emptyConfig(name: string): StoredConfig {
  return { name, version: 0, values: {}, authors: {} };
}

/** Returns the key of an audit log entry. Keys count down as versions go up, so that the newest change is listed first. */
function logKey(name: string, version: number): string {
  return `${name}/${Number.MAX_SAFE_INTEGER - version}`;
}

/** Validates settings and returns a copy, because the caller may change its object while the write is pending. */
function validatedCopyOf(values: Tree): Tree {
  checkValues(values);
  return JSON.parse(JSON.stringify(values));
}

function checkValues(values: unknown): void {
  if (isPlainObject(values) && isJson(values, CONFIG_LIMITS.depth)) return checkSize(values);
  throw new MuonError(
    "invalid_argument",
    `Settings must be an object of JSON values, at most ${CONFIG_LIMITS.depth} levels deep, with names of at most 256 characters other than "__proto__"`,
    { id: CONFIG_BUCKET },
  );
}

function checkSize(value: unknown): void {
  const { length } = utf8(JSON.stringify(value));
  if (length <= CONFIG_LIMITS.bytes) return;
  throw new MuonError(
    "invalid_argument",
    `The settings take ${length} bytes, and the limit is ${CONFIG_LIMITS.bytes}: keep large data in a bucket`,
    { id: CONFIG_BUCKET },
  );
}

function isJson(value: unknown, depth: number): boolean {
  if (Array.isArray(value) || isPlainObject(value)) {
    return depth > 0 &&
      Object.entries(value).every(([key, inner]) =>
        key !== "__proto__" && key.length <= 256 && isJson(inner, depth - 1)
      );
  }
  return value === null || typeof value === "string" || typeof value === "boolean" || Number.isFinite(value);
}

/**
 * Changes settings for all processes that use the store.
 *
 * @example
 * ```ts
 * await ctx.use(configStore).update("shop", { discount: 0.2 }, { author: "ada", comment: "summer sale" });
 * ```
 */
export const configStore: Resource<ConfigStore> = {
  name: "config store",
  isBuiltIn: true,
  open: (context) => new KvConfigStore(context),
  ready: (store) => (store as KvConfigStore).ready(),
} as Resource<ConfigStore> & BuiltInResource;

/**
 * Keeps the settings of one config current.
 *
 * @module
 */

import { messageOf, MuonError, textOf } from "../../runtime/base/model/errors.ts";
import type { ResourceContext, ResourceFact } from "../../runtime/base/model/resource.ts";
import type { StandardSchemaV1 } from "../../runtime/base/schema/schema.ts";
import { deadlineIn } from "../../runtime/base/system/phases.ts";
import { StartProblems } from "../../runtime/base/system/start_problems.ts";
import { isSecret, redact, REDACTED } from "../../runtime/base/log/redact.ts";
import { untilAborted } from "../../runtime/base/util/async.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import { isPlainObject } from "../shared/freeze.ts";
import { stores } from "../kv/stores.ts";
import { isUnavailable } from "../store/kv.ts";
import { type ResolvedSettings, resolveSettings } from "./internal/resolve.ts";
import { salvage, withChange } from "./internal/salvage.ts";
import { type Layer, type Source, sourcesOf } from "./internal/sources.ts";
import { CONFIG_BUCKET } from "./store.ts";
import { isEqual, isWithin, leaves } from "./tree.ts";

/**
 * In a config's report, the name of the entry that holds the store's URL. It is not just `store`, because a setting may
 * have that name.
 */
export const STORE_FACT = "config store";
/** In a config's report, the name of the entries that say why a change was ignored. */
export const IGNORED_FACT = "ignored change";

/**
 * Formats the name of a stored config with the version that a node has read. The `note` of the {@link STORE_FACT} entry
 * lists these texts.
 */
export function versionNote(layer: string, version: number | ""): string {
  return `${layer} version ${version}`;
}

interface LiveConfigOptions {
  readonly name: string;
  readonly schema: StandardSchemaV1;
  readonly secrets: readonly string[];
}

/** The state of one source of settings. */
interface SourceState {
  readonly source: Source;
  /** The source's layer that the current settings use. */
  accepted: Layer;
  /** The layer that was last read from the source. It differs from `accepted` while the schema refuses it. */
  latest: Layer;
  /** The stored version that was last accepted or refused. @default {0} */
  version?: number | undefined;
  /** The error message, if the source cannot be read. */
  unreadable?: string | undefined;
  /** Why the schema refuses `latest`. */
  refused?: string | undefined;
}

/** The timeout for an asynchronous schema, in ms. A schema that hangs must not block later changes. */
const SCHEMA_TIMEOUT = 5_000;

/** Thrown when the schema times out. No fallback settings are tried then, because checking them would take just as long. */
class SchemaTimeout extends Error {}

/** Implements `Config`. */
export class LiveConfig implements Disposable {
  readonly #context: ResourceContext;
  readonly #options: LiveConfigOptions;
  readonly #sources: readonly Source[];
  readonly #closeController = new AbortController();
  readonly #watchers = new Set<() => void>();
  #sourceStates: readonly SourceState[] = [];
  #currentSettings: ResolvedSettings | undefined;
  #settingsPromise: Promise<unknown> | undefined;
  /** The tail of the queue of changes, which are applied one after the other. */
  #lastQueuedChange: Promise<void> = Promise.resolve();
  /** The error that has stopped changes from arriving, if any. */
  #watchError: MuonError | undefined;

  constructor(context: ResourceContext, options: LiveConfigOptions) {
    this.#context = context;
    this.#options = options;
    const onWatchFailure = (error: unknown): void => {
      this.#watchError = MuonError.from(error);
      for (const wake of this.#watchers) wake();
    };
    this.#sources = sourcesOf(context, {
      name: options.name,
      signal: this.#closeController.signal,
      failed: onWatchFailure,
    });
  }

  /** Resolves if the settings can be read, and fit the schema. */
  async ready(): Promise<void> {
    const allStores = this.#context.use(stores);
    const store = allStores.of(CONFIG_BUCKET);
    if (!allStores.mustNameStoreFor(CONFIG_BUCKET)) {
      return void await (store.defersChecks ? store.ready(CONFIG_BUCKET) : this.get());
    }
    // The start fails for the store. Check the other sources all the same, so that the next start need not fail for them.
    const problems = new StartProblems();
    await problems.passes(store.ready(CONFIG_BUCKET));
    const layers = Promise.all(
      this.#sources.filter(({ stored }) => stored === undefined).map((source) => source.read()),
    );
    await layers.then((read) => this.#resolveLayers(read)).catch((cause) => {
      if (!isUnavailable(cause)) {
        problems.add(new Error(`${messageOf(cause)} (its store was not read)`, { cause }));
      }
    });
    problems.throwAny();
  }

  get(): Promise<unknown> {
    return this.#settingsPromise ??= this.#loadSettings().catch((cause) => {
      this.#settingsPromise = undefined;
      throw isUnavailable(cause) || cause?.status === "unimplemented"
        ? cause
        : new MuonError("failed_precondition", messageOf(cause), { id: "muon.config", cause });
    });
  }

  async sources(): Promise<Readonly<Record<string, string>>> {
    await this.get();
    return this.#currentSettings!.sources;
  }

  async *watch(options: { readonly signal?: AbortSignal } = {}): AsyncGenerator<unknown, void> {
    checkOptionNames(options, { names: ["signal"], of: "config.watch" });
    const { signal } = options;
    let changeWaiter = Promise.withResolvers<void>();
    const wake = () => changeWaiter.resolve();
    await this.get();
    this.#watchers.add(wake);
    signal?.addEventListener("abort", wake);
    try {
      while (!signal?.aborted && !this.#closeController.signal.aborted) {
        if (this.#watchError !== undefined) throw this.#watchError;
        changeWaiter = Promise.withResolvers();
        yield this.#currentSettings!.value;
        await changeWaiter.promise;
      }
    } finally {
      this.#watchers.delete(wake);
      signal?.removeEventListener("abort", wake);
    }
  }

  /** For each source whose latest change is ignored, the reason. */
  get ignoredChanges(): ResourceFact[] {
    return this.#sourceStates.flatMap(({ source, refused, unreadable = refused }) =>
      unreadable === undefined ? [] : [{ name: IGNORED_FACT, value: unreadable, note: source.name }]
    );
  }

  /** Returns the changes that were ignored, then each setting with its source, then the store. */
  async report(): Promise<ResourceFact[]> {
    await this.get();
    const { value, sources } = this.#currentSettings!;
    const settings = [...leaves(value)].map(([path, setting]) => ({
      name: path,
      value: formatSetting(path, setting, this.#options.secrets),
      note: sources[path]!,
    }));
    const versions = this.#sourceStates.flatMap(({ source, version = 0 }) =>
      source.stored === undefined ? [] : [versionNote(source.stored().layer, version)]
    );
    const store = {
      name: STORE_FACT,
      value: this.#context.use(stores).of(CONFIG_BUCKET).url,
      note: versions.join(", "),
    };
    return [...this.ignoredChanges, ...settings, ...versions.length === 0 ? [] : [store]];
  }

  async #loadSettings(): Promise<unknown> {
    const layers = await Promise.all(this.#sources.map((source) => source.read()));
    const states: SourceState[] = this.#sources.map((source, index) => ({
      source,
      accepted: layers[index]!,
      latest: layers[index]!,
    }));
    this.#setCurrent(await this.#resolveLayers(layers).catch((error) => this.#fallBack(states, error)));
    this.#sourceStates = states;
    for (const state of this.#sourceStates) state.source.watch(() => this.#reloadSource(state));
    return this.#currentSettings!.value;
  }

  /**
   * Finds settings that fit the schema by leaving out the store's changes that do not fit. Tries each stored layer
   * alone first, and then all of them together. Throws `error` if nothing fits.
   */
  async #fallBack(states: readonly SourceState[], error: unknown): Promise<ResolvedSettings> {
    if (error instanceof SchemaTimeout) throw error;
    const historyBySource = new Map<SourceState, readonly Layer[]>();
    // Treat an unreadable history as empty, because the account may lack the right to read the audit log.
    for (const state of states.toReversed()) {
      historyBySource.set(state, await state.source.history?.().catch(() => []) ?? []);
    }
    const statesWithHistory = [...historyBySource.keys()].filter((state) =>
      historyBySource.get(state)!.length > 0
    );
    for (
      const suspectStates of [
        ...statesWithHistory.map((state) => [state]),
        ...statesWithHistory.length > 1 ? [statesWithHistory.toReversed()] : [],
      ]
    ) {
      const salvagedLayerBySource = new Map<SourceState, Layer | undefined>(
        suspectStates.map((state) => [state, { ...state.latest, values: {} }]),
      );
      const resolveWithSalvagedLayers = () =>
        this.#resolveLayers(states.map((state) => salvagedLayerBySource.get(state) ?? state.latest));
      for (const state of suspectStates) {
        const fitsSchema = (layer: Layer) => {
          salvagedLayerBySource.set(state, layer);
          return resolveWithSalvagedLayers().then(
            () => true,
            (cause) => cause instanceof SchemaTimeout && Promise.reject(cause),
          );
        };
        salvagedLayerBySource.set(state, await salvage(historyBySource.get(state)!, fitsSchema));
      }
      if ([...salvagedLayerBySource.values()].includes(undefined)) continue;
      for (
        const state of suspectStates.filter((state) =>
          !isEqual(salvagedLayerBySource.get(state)!.values, state.latest.values)
        )
      ) {
        state.accepted = salvagedLayerBySource.get(state)!;
        this.#logIgnored(state, state.refused = messageOf(error));
      }
      return await resolveWithSalvagedLayers();
    }
    throw error;
  }

  async #reloadSource(state: SourceState): Promise<void> {
    try {
      const version = state.source.stored?.().version;
      const layer = await state.source.read();
      state.unreadable = undefined;
      await (this.#lastQueuedChange = this.#lastQueuedChange.then(() => this.#applyLayer(state, layer)));
      state.version = version;
    } catch (error) {
      if (state.unreadable !== messageOf(error)) this.#logIgnored(state, state.unreadable = messageOf(error));
    }
  }

  async #applyLayer(state: SourceState, layer: Layer): Promise<void> {
    const previousLayer = state.latest;
    try {
      if (isEqual(layer, previousLayer)) return;
      state.latest = layer;
      // First try the latest layers of all sources, because a change that was refused earlier may fit together with
      // this change. If that fails, try this source alone, so that the refused change does not block it.
      await this.#acceptLatestLayers(this.#sourceStates).catch((error) => {
        if (this.#sourceStates.every((other) => other === state || other.refused === undefined)) throw error;
        return this.#acceptLatestLayers([state]);
      });
    } catch (error) {
      const wasRefused = state.refused !== undefined;
      state.refused = messageOf(error);
      if (
        wasRefused && state.source.history !== undefined && await this.#acceptChange(state, previousLayer)
      ) return;
      this.#logIgnored(state, state.refused);
    }
  }

  /**
   * Applies only the latest change of a source, without its earlier refused changes. Returns whether the result fits
   * the schema.
   */
  async #acceptChange(changed: SourceState, before: Layer): Promise<boolean> {
    try {
      const layer = withChange(changed.accepted, before, changed.latest);
      this.#setCurrent(
        await this.#resolveLayers(
          this.#sourceStates.map((state) => state === changed ? layer : state.accepted),
        ),
      );
      changed.accepted = layer;
      return true;
    } catch {
      return false;
    }
  }

  /** Switches the given sources to their latest layers. Throws if the result does not fit the schema. */
  async #acceptLatestLayers(states: readonly SourceState[]): Promise<void> {
    this.#setCurrent(
      await this.#resolveLayers(
        this.#sourceStates.map((state) => states.includes(state) ? state.latest : state.accepted),
      ),
    );
    for (const state of states) Object.assign(state, { accepted: state.latest, refused: undefined });
  }

  async #resolveLayers(layers: readonly Layer[]): Promise<ResolvedSettings> {
    const { system: { clock }, variables } = this.#context;
    using deadline = deadlineIn(clock, SCHEMA_TIMEOUT);
    return await untilAborted(resolveSettings(layers, { ...this.#options, variables }), deadline.signal)
      .catch(
        (error) => {
          throw deadline.signal.aborted
            ? new SchemaTimeout(
              `The schema of the config ${this.#options.name} took longer than ${SCHEMA_TIMEOUT} ms`,
            )
            : error;
        },
      );
  }

  #setCurrent(next: ResolvedSettings): void {
    const { log } = this.#context;
    const { name: config } = this.#options;
    const previousSettings = this.#currentSettings;
    const newUnknownSettings = next.unknown.filter((setting) => !previousSettings?.unknown.includes(setting));
    if (newUnknownSettings.length > 0) {
      log.warn("the schema has no such settings", { config, settings: newUnknownSettings.join(", ") });
    }
    const isSame = previousSettings !== undefined &&
      (isEqual(previousSettings.input, next.input) || isEqual(previousSettings.value, next.value));
    this.#currentSettings = isSame ? { ...next, value: previousSettings.value } : next;
    if (isSame) return;
    this.#settingsPromise = Promise.resolve(next.value);
    if (previousSettings !== undefined) log.info("settings changed", { config });
    for (const wake of this.#watchers) wake();
  }

  #logIgnored({ source }: SourceState, error: string): void {
    if (this.#closeController.signal.aborted) return;
    this.#context.log.error("a change of settings is ignored; the previous values stay in use", {
      config: this.#options.name,
      source: source.name,
      error,
    });
  }

  [Symbol.dispose](): void {
    this.#closeController.abort();
    for (const wake of this.#watchers) wake();
  }
}

/**
 * Matches names that are secret in settings, although they are not secret in log lines, where `key` means the key of a
 * store entry.
 */
const SECRET_SETTING = /(?:keys?|salt|dsn)$|webhook/i;

/** Formats a setting for display, with secrets hidden. The items of an array are treated as having the array's path. */
export function formatSetting(path: string, value: unknown, secrets: readonly string[] = []): string {
  const isHidden = secrets.some((secret) => isWithin(path, secret)) ||
    path.split(".").some((key) => isSecret(key) || SECRET_SETTING.test(key));
  if (isHidden) return REDACTED;
  if (Array.isArray(value)) return `[${value.map((item) => formatSetting(path, item, secrets)).join(", ")}]`;
  if (!isPlainObject(value)) {
    return typeof value === "string" ? JSON.stringify(redact(value)) : redact(textOf(value));
  }
  return `{ ${
    Object.entries(value).map(([key, inner]) => `${key}: ${formatSetting(`${path}.${key}`, inner, secrets)}`)
      .join(
        ", ",
      )
  } }`;
}

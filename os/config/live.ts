/**
 * Keeps the settings of one config current.
 *
 * @module
 */

import { messageOf, MuonError, textOf } from "../../runtime/model/errors.ts";
import type { ResourceContext, ResourceFact } from "../../runtime/model/resource.ts";
import type { StandardSchemaV1 } from "../../runtime/model/schema/schema.ts";
import { deadlineIn } from "../../runtime/mesh/phases.ts";
import { isSecret, redact, REDACTED } from "../../runtime/system/redact.ts";
import { untilAborted } from "../../runtime/util/async.ts";
import { warnOfNames } from "../../runtime/util/unknown_options.ts";
import { isPlainObject } from "../freeze.ts";
import { stores } from "../kv/stores.ts";
import { isUnavailable } from "../store/kv.ts";
import { resolve, type Resolved } from "./resolve.ts";
import { salvage, withChange } from "./salvage.ts";
import { type Layer, type Source, sourcesOf } from "./sources.ts";
import { BUCKET } from "./store.ts";
import { isEqual, isWithin, leaves } from "./tree.ts";

/** In a report, the name of the fact with the URL of the store. A setting may be named `store`. */
export const STORE_FACT = "config store";
/** In a report, the name of the facts that say why a change was ignored. */
export const IGNORED_FACT = "ignored change";

/** Names a stored config and the version that a node has read. The note of {@link STORE_FACT} lists these. */
export function versionNote(layer: string, version: number | ""): string {
  return `${layer} version ${version}`;
}

interface Options {
  readonly name: string;
  readonly schema: StandardSchemaV1;
  readonly secrets: readonly string[];
}

/** The state of a source. */
interface Slot {
  readonly source: Source;
  /** What the current settings are made of. */
  accepted: Layer;
  /** What it set when it was last read. It differs from `accepted` while the schema refuses it. */
  latest: Layer;
  /** The stored version that was last accepted or refused. @default {0} */
  version?: number | undefined;
  /** Why it cannot be read. */
  unreadable?: string | undefined;
  /** Why the schema refuses `latest`. */
  refused?: string | undefined;
}

/** How long an asynchronous schema may take, in ms. One that hangs must not block later changes. */
const SCHEMA_TIMEOUT = 5_000;

/** Trying other settings would take as long. */
class SchemaTimeout extends Error {}

/** Implements `Config`. */
export class LiveConfig implements Disposable {
  readonly #context: ResourceContext;
  readonly #options: Options;
  readonly #sources: readonly Source[];
  readonly #closing = new AbortController();
  readonly #watchers = new Set<() => void>();
  #slots: readonly Slot[] = [];
  #current: Resolved | undefined;
  #value: Promise<unknown> | undefined;
  /** Changes are applied one after the other. */
  #applying: Promise<void> = Promise.resolve();
  /** Why changes no longer arrive. */
  #failure: MuonError | undefined;

  constructor(context: ResourceContext, options: Options) {
    this.#context = context;
    this.#options = options;
    const failed = (error: unknown): void => {
      this.#failure = MuonError.from(error);
      for (const wake of this.#watchers) wake();
    };
    this.#sources = sourcesOf(context, { name: options.name, signal: this.#closing.signal, failed });
  }

  /** Resolves if the settings can be read, and fit the schema. */
  async ready(): Promise<void> {
    const store = this.#context.use(stores).of(BUCKET);
    await (store.defersChecks ? store.ready(BUCKET) : this.get());
  }

  get(): Promise<unknown> {
    return this.#value ??= this.#load().catch((cause) => {
      this.#value = undefined;
      throw isUnavailable(cause) || cause?.status === "unimplemented"
        ? cause
        : new MuonError("failed_precondition", messageOf(cause), { id: "muon.config", cause });
    });
  }

  async sources(): Promise<Readonly<Record<string, string>>> {
    await this.get();
    return this.#current!.sources;
  }

  async *watch({ signal, ...others }: { readonly signal?: AbortSignal } = {}): AsyncGenerator<unknown, void> {
    warnOfNames(others, { names: ["signal"], of: "config.watch" });
    let changed = Promise.withResolvers<void>();
    const wake = () => changed.resolve();
    await this.get();
    this.#watchers.add(wake);
    signal?.addEventListener("abort", wake);
    try {
      while (!signal?.aborted && !this.#closing.signal.aborted) {
        if (this.#failure !== undefined) throw this.#failure;
        changed = Promise.withResolvers();
        yield this.#current!.value;
        await changed.promise;
      }
    } finally {
      this.#watchers.delete(wake);
      signal?.removeEventListener("abort", wake);
    }
  }

  /** Why the last change of a source is not in use, for each such source. */
  get ignoredChanges(): ResourceFact[] {
    return this.#slots.flatMap(({ source, refused, unreadable = refused }) =>
      unreadable === undefined ? [] : [{ name: IGNORED_FACT, value: unreadable, note: source.name }]
    );
  }

  /** Returns the changes that were ignored, then each setting with its source, then the store. */
  async report(): Promise<ResourceFact[]> {
    await this.get();
    const { value, sources } = this.#current!;
    const settings = [...leaves(value)].map(([path, one]) => ({
      name: path,
      value: shown(path, one, this.#options.secrets),
      note: sources[path]!,
    }));
    const versions = this.#slots.flatMap(({ source, version = 0 }) =>
      source.stored === undefined ? [] : [versionNote(source.stored().layer, version)]
    );
    const store = {
      name: STORE_FACT,
      value: this.#context.use(stores).of(BUCKET).url,
      note: versions.join(", "),
    };
    return [...this.ignoredChanges, ...settings, store];
  }

  async #load(): Promise<unknown> {
    const layers = await Promise.all(this.#sources.map((source) => source.read()));
    const slots: Slot[] = this.#sources.map((source, at) => ({
      source,
      accepted: layers[at]!,
      latest: layers[at]!,
    }));
    this.#use(await this.#resolve(layers).catch((error) => this.#fallBack(slots, error)));
    this.#slots = slots;
    for (const slot of this.#slots) slot.source.watch(() => this.#check(slot));
    return this.#current!.value;
  }

  /** Leaves out the changes in the store that do not fit: of one of its layers if that is enough. Else throws the error. */
  async #fallBack(slots: readonly Slot[], error: unknown): Promise<Resolved> {
    if (error instanceof SchemaTimeout) throw error;
    const histories = new Map<Slot, readonly Layer[]>();
    // An account may lack the right to read the audit log.
    for (const slot of slots.toReversed()) {
      histories.set(slot, await slot.source.history?.().catch(() => []) ?? []);
    }
    const stored = [...histories.keys()].filter((slot) => histories.get(slot)!.length > 0);
    for (
      const suspects of [...stored.map((slot) => [slot]), ...stored.length > 1 ? [stored.toReversed()] : []]
    ) {
      const kept = new Map<Slot, Layer | undefined>(
        suspects.map((slot) => [slot, { ...slot.latest, values: {} }]),
      );
      const resolved = () => this.#resolve(slots.map((slot) => kept.get(slot) ?? slot.latest));
      for (const slot of suspects) {
        const fits = (layer: Layer) => {
          kept.set(slot, layer);
          return resolved().then(
            () => true,
            (cause) => cause instanceof SchemaTimeout && Promise.reject(cause),
          );
        };
        kept.set(slot, await salvage(histories.get(slot)!, fits));
      }
      if ([...kept.values()].includes(undefined)) continue;
      for (const slot of suspects.filter((slot) => !isEqual(kept.get(slot)!.values, slot.latest.values))) {
        slot.accepted = kept.get(slot)!;
        this.#logIgnored(slot, slot.refused = messageOf(error));
      }
      return await resolved();
    }
    throw error;
  }

  async #check(slot: Slot): Promise<void> {
    try {
      const version = slot.source.stored?.().version;
      const layer = await slot.source.read();
      slot.unreadable = undefined;
      await (this.#applying = this.#applying.then(() => this.#apply(slot, layer)));
      slot.version = version;
    } catch (error) {
      if (slot.unreadable !== messageOf(error)) this.#logIgnored(slot, slot.unreadable = messageOf(error));
    }
  }

  async #apply(slot: Slot, layer: Layer): Promise<void> {
    const before = slot.latest;
    try {
      if (isEqual(layer, before)) return;
      slot.latest = layer;
      // A change that was refused before may fit together with this one. If not, it must not block this one.
      await this.#accept(this.#slots).catch((error) => {
        if (this.#slots.every((other) => other === slot || other.refused === undefined)) throw error;
        return this.#accept([slot]);
      });
    } catch (error) {
      const wasRefused = slot.refused !== undefined;
      slot.refused = messageOf(error);
      if (wasRefused && slot.source.history !== undefined && await this.#acceptChange(slot, before)) return;
      this.#logIgnored(slot, slot.refused);
    }
  }

  /** Uses only the last change of a source, if it fits without those that were refused. */
  async #acceptChange(changed: Slot, before: Layer): Promise<boolean> {
    try {
      const layer = withChange(changed.accepted, before, changed.latest);
      this.#use(await this.#resolve(this.#slots.map((slot) => slot === changed ? layer : slot.accepted)));
      changed.accepted = layer;
      return true;
    } catch {
      return false;
    }
  }

  /** Uses the latest layers of some sources, if they fit the schema. */
  async #accept(slots: readonly Slot[]): Promise<void> {
    this.#use(
      await this.#resolve(this.#slots.map((slot) => slots.includes(slot) ? slot.latest : slot.accepted)),
    );
    for (const slot of slots) Object.assign(slot, { accepted: slot.latest, refused: undefined });
  }

  async #resolve(layers: readonly Layer[]): Promise<Resolved> {
    const { system: { clock }, variables } = this.#context;
    using deadline = deadlineIn(clock, SCHEMA_TIMEOUT);
    return await untilAborted(resolve(layers, { ...this.#options, variables }), deadline.signal).catch(
      (error) => {
        throw deadline.signal.aborted
          ? new SchemaTimeout(
            `The schema of the config ${this.#options.name} took longer than ${SCHEMA_TIMEOUT} ms`,
          )
          : error;
      },
    );
  }

  #use(next: Resolved): void {
    const { log } = this.#context;
    const { name: config } = this.#options;
    const old = this.#current;
    const unknown = next.unknown.filter((one) => !old?.unknown.includes(one));
    if (unknown.length > 0) {
      log.warn("the schema has no such settings", { config, settings: unknown.join(", ") });
    }
    const isSame = old !== undefined && (isEqual(old.input, next.input) || isEqual(old.value, next.value));
    this.#current = isSame ? { ...next, value: old.value } : next;
    if (isSame) return;
    this.#value = Promise.resolve(next.value);
    if (old !== undefined) log.info("settings changed", { config });
    for (const wake of this.#watchers) wake();
  }

  #logIgnored({ source }: Slot, error: string): void {
    if (this.#closing.signal.aborted) return;
    this.#context.log.error("a change of settings is ignored; the previous values stay in use", {
      config: this.#options.name,
      source: source.name,
      error,
    });
  }

  [Symbol.dispose](): void {
    this.#closing.abort();
    for (const wake of this.#watchers) wake();
  }
}

/** Names that are secrets in settings, but not in log lines, where a `key` is that of a store. */
const SECRET_SETTING = /(?:keys?|salt|dsn)$|webhook/i;

/** Returns a setting as text for people, without secrets. The items of an array have the array's path. */
export function shown(path: string, value: unknown, secrets: readonly string[] = []): string {
  const isHidden = secrets.some((secret) => isWithin(path, secret)) ||
    path.split(".").some((key) => isSecret(key) || SECRET_SETTING.test(key));
  if (isHidden) return REDACTED;
  if (Array.isArray(value)) return `[${value.map((item) => shown(path, item, secrets)).join(", ")}]`;
  if (!isPlainObject(value)) {
    return typeof value === "string" ? JSON.stringify(redact(value)) : redact(textOf(value));
  }
  return `{ ${
    Object.entries(value).map(([key, inner]) => `${key}: ${shown(`${path}.${key}`, inner, secrets)}`).join(
      ", ",
    )
  } }`;
}

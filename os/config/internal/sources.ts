/**
 * The sources of settings that can change: files, URLs and the store.
 *
 * @module
 */

import { type ConfigFile, configFiles, parseConfig } from "../../../runtime/config/config_formats.ts";
import { FLAGS } from "../../../runtime/config/settings.ts";
import type { ResourceContext } from "../../../runtime/base/model/resource.ts";
import { offlineError, processOf } from "../../../runtime/mesh/process.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { hasAt, utf8 } from "../../../runtime/base/util/bytes.ts";
import { fetcher, secureUrl, urlWithoutQuery } from "../../shared/fetch.ts";
import { isPlainObject } from "../../shared/freeze.ts";
import { Mirror } from "../../kv/mirror.ts";
import { stores } from "../../kv/stores.ts";
import { cachedOrRead, isolateCacheSlot } from "../../shared/recent.ts";
import { CONFIG_BUCKET, configStore, parseStoredConfig } from "../store.ts";
import type { Tree } from "../tree.ts";

/** The settings that one source provides. */
export interface Layer {
  /** The display name of the source. */
  readonly source: string;
  /** The settings. */
  readonly values: Tree;
  /**
   * The same settings as a person has written them, in a file or a variable. Only these may be converted to another
   * type. @default {none}
   */
  readonly written?: unknown;
  /** The whole file that has the settings, with all its sections. @default {the source is no file} */
  readonly file?: Tree;
  /** Who set each path. @default {not known} */
  readonly authors?: Readonly<Record<string, string>> | undefined;
  /** How to repair a wrong setting, for error messages. @default {no advice} */
  readonly advice?: string;
}

/** A source of settings. */
export interface Source {
  /** The source's display name. */
  readonly name: string;
  /** Returns the source's current settings. */
  read(): Promise<Layer>;
  /** Calls `check` whenever the source may have changed. */
  watch(check: () => Promise<void>): void;
  /**
   * Returns the name and the current version of the stored config that this source reads.
   * @default {the source is not a stored config}
   */
  stored?(): { readonly layer: string; readonly version: number };
  /** Returns the source's settings after each recent change, the newest first. @default {the source keeps no history} */
  history?(): Promise<readonly Layer[]>;
}

/**
 * The poll interval for each kind of source, in ms. Files are polled, because file events miss replaced symbolic links,
 * as in Kubernetes' volumes.
 */
const POLL_INTERVALS = { file: 1_000, overlay: 1_000, url: 30_000 };
/** How many of the store's latest changes are searched at the start for settings that fit the schema. */
const HISTORY_LIMIT = 100;

interface SourceOptions {
  readonly name: string;
  /** Ends the watches. */
  readonly signal: AbortSignal;
  /** Called if the current request on the edge can no longer watch the store. */
  readonly failed: (error: unknown) => void;
}

/**
 * Returns the sources of a config. A later source overrides an earlier source. The store is left out only where it
 * cannot have any settings: in a pod and on Deno Deploy, if none is named.
 */
export function sourcesOf(context: ResourceContext, options: SourceOptions): readonly Source[] {
  const environment = context.setting("environment", "");
  const files = configFiles(context.setting("config_file", ""), environment);
  return [
    ...files.map((file) => fileSource(file, context, options)),
    ...context.use(stores).lacksStoreFor(CONFIG_BUCKET) ? [] : storeSources(context, options, environment),
  ];
}

function fileSource(file: ConfigFile, context: ResourceContext, { name, signal }: SourceOptions): Source {
  const { system } = context;
  const url = file.kind === "url" ? secureUrl(file.path, "A URL in --config_file") : undefined;
  const path = url === undefined ? file.path : urlWithoutQuery(url);
  const sourceName = url === undefined ? `file ${path}` : path;
  const read = url === undefined ? () => system.platform.files?.read(path) : createDownloader(url, context);
  let cachedFile: { readonly bytes: Uint8Array; readonly layer: Layer } | undefined;
  return {
    name: sourceName,
    async read() {
      const bytes = await read();
      if (bytes === undefined && file.kind === "overlay") return { source: sourceName, values: {} };
      if (bytes === undefined) throw new Error(`Cannot read ${sourceName}: there is none`);
      if (cachedFile?.bytes.length === bytes.length && hasAt(bytes, 0, cachedFile.bytes, bytes.length)) {
        return cachedFile.layer;
      }
      // Ignore a file that has become empty: an editor empties a file before it writes it, and an empty file is valid
      // TOML and YAML.
      if (cachedFile !== undefined && bytes.length === 0) {
        throw new Error(`Cannot read ${sourceName}: it is empty`);
      }
      const content = await parseConfig(bytes, { path, what: sourceName });
      const flag = url && Object.keys(content).find(isFlag);
      if (flag !== undefined) {
        throw new Error(`${sourceName} sets the flag "${flag}", which only a local file can`);
      }
      const values = Object.hasOwn(content, name) && !isFlag(name) ? content[name] ?? {} : {};
      if (!isPlainObject(values)) throw new Error(`"${name}" in ${sourceName} must be an object of settings`);
      return (cachedFile = { bytes, layer: { source: sourceName, values, written: values, file: content } })
        .layer;
    },
    async watch(check) {
      const waitForNextPoll = () =>
        sleep(system.clock, POLL_INTERVALS[file.kind], { signal, background: true, routine: true }).then(
          () => true,
          () => false,
        );
      while (await waitForNextPoll()) await check();
    },
  };
}

function isFlag(name: string): boolean {
  return Object.hasOwn(FLAGS, name.replaceAll("-", "_"));
}

function createDownloader(url: URL, context: ResourceContext): () => Promise<Uint8Array> {
  const fetch = fetcher(context.system);
  const cacheSlot = isolateCacheSlot<Uint8Array>(context, `config ${url}`, POLL_INTERVALS.url);
  return () =>
    cachedOrRead(cacheSlot, async () => {
      if (processOf(context).isOffline) throw offlineError();
      const { status, body } = await fetch(url);
      if (status !== 200) throw new Error(`Cannot read ${urlWithoutQuery(url)}: HTTP ${status}`);
      return utf8(body);
    });
}

/**
 * Returns the sources in the store: the settings that all environments share, and then the settings of this
 * environment. One watch of the store serves both.
 */
function storeSources(
  context: ResourceContext,
  { name, signal, failed }: SourceOptions,
  environment: string,
): Source[] {
  const changeCallbacks: (() => unknown)[] = [];
  const mirror = new Mirror(context, {
    store: context.use(stores).toRead(CONFIG_BUCKET),
    prefix: `${CONFIG_BUCKET}/${name}`,
    parse: parseStoredConfig,
    changed: () => changeCallbacks.forEach((check) => check()),
    failed,
  });
  signal.addEventListener("abort", () => mirror[Symbol.dispose]());
  return (environment === "" ? [""] : ["", `@${environment}`]).map((suffix) => {
    const layer = name + suffix;
    const source = `kv ${CONFIG_BUCKET}/${layer}`;
    const commandArguments = suffix === "" && environment !== "" ? `${name} --shared` : layer;
    const advice =
      `To repair the store, run muon config set ${commandArguments} PATH=VALUE, or muon config rollback ${commandArguments} VERSION`;
    return {
      name: source,
      async read() {
        await mirror.load();
        const storedEntry = mirror.entries.get(suffix);
        return { source, values: storedEntry?.values ?? {}, authors: storedEntry?.authors, advice };
      },
      stored: () => ({ layer, version: mirror.entries.get(suffix)?.version ?? 0 }),
      watch(check) {
        changeCallbacks.push(check);
        // Check once right away, because the store may have changed while the other sources were read.
        void check();
      },
      async history() {
        const changes = await context.use(configStore).auditLog(layer, { limit: HISTORY_LIMIT });
        const layers: Layer[] = changes.at(-1)?.version === 1 ? [{ source, values: {} }] : [];
        let authors = {};
        for (const { values, paths, author } of changes.reverse()) {
          authors = { ...authors, ...Object.fromEntries(paths.map((path) => [path, author])) };
          layers.unshift({ source, values, authors, advice });
        }
        return layers;
      },
    };
  });
}

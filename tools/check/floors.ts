/**
 * The floors of the project: which files may import which. Imports point down the list, never up.
 *
 * | floor | where |
 * | --- | --- |
 * | 9 | `examples/`, `tests/`, `bench/`, `docs/`, `tools/`, `testing/conformance/`, every `*_test.ts`: not part of the package |
 * | 8 | `toolkit/` |
 * | 7 | `edge/` |
 * | 6 | `web/` |
 * | 5 | `os/`, and `edge/bridge/`, which runs in `muon os` |
 * | 4 | `mod.ts`, `preset.ts`, `assembler.ts`, `plugin.ts`, `testing.ts`: the entry files; `testing/` |
 * | 3 | `decorators/`, `interop/` |
 * | 2 | the folders of `runtime/` that make a mesh or a service from the concepts: {@link COMPOSITION} |
 * | 1 | `runtime/registry`, `selector`, `transport`, `broker`, `codec`, `plugin`: the concepts |
 * | 0 | `runtime/base/`, `engines/shared/` |
 * | leaf | `adapters/`: imported only by `preset.ts`, and `adapters/workers/` by `edge/mod.ts` |
 *
 * No folder imports the `internal/` of another. Tests, benchmarks and tools may.
 *
 * Floors 2 and 5 have layers of their own: {@link LAYERS}. So has floor 6: {@link WEB}.
 *
 * Each part of `engines/<server>/` stands where the code that it extends does: {@link ENGINE_PARTS}. No engine imports another.
 * Only {@link LAZY_TABLES} and {@link STATIC_ENGINES} import an engine.
 *
 * @module
 */

/** The place of a file in the project. */
export interface Place {
  /** Its floor, 0 to 9. `leaf`: an adapter. `none`: the file has no place yet. */
  readonly floor: number | "leaf" | "none";
  /** The concept of a file on floor 1, such as `registry`. */
  readonly concept?: string;
}

/** The layers of floor 2, from the lowest to the highest. */
const COMPOSITION: readonly (readonly string[])[] = [
  ["runtime/client", "runtime/config"],
  ["runtime/server"],
  ["runtime/events", "runtime/tracing"],
  ["runtime/mesh"],
  ["runtime/service"],
];
/** The layers of floor 5 that keep data, from the lowest to the highest. */
const STORAGE: readonly (readonly string[])[] = [
  ["os/store"],
  ["os/outbox"],
  ["os/kv"],
  ["os/db", "os/event"],
];
/** A folder may import the folders of lower layers. Of its own layer and higher ones, it may import only types. */
const LAYERS = [COMPOSITION, STORAGE];
/** The layers of floor 6, from the lowest to the highest. Here, the rule also holds for types. */
const WEB: readonly (readonly string[])[] = [
  ["web/client", "web/rest"],
  ["web/routing"],
  ["web/access", "web/static"],
  ["web/calls"],
  ["web/handlers", "web/openapi"],
  ["web/dispatch"],
  ["web/site"],
  ["web/gateway"],
];

/** The parts that an engine's folder can have, and the folder whose place each part takes. */
const ENGINE_PARTS: ReadonlyMap<string, string> = new Map([
  ["client", "runtime/base"],
  ["broker", "runtime/broker"],
  ["registry", "runtime/registry"],
  ["transport", "runtime/transport"],
  ["store", "os/store"],
  ["outbox", "os/outbox"],
  ["test_support", "tests/support"],
]);
/**
 * The files that choose an implementation by its name. With `import()` they may load an engine, or climb the floors, so that a
 * program loads only what it has chosen.
 */
const LAZY_TABLES: readonly string[] = [
  "preset.ts",
  "os/kv/kinds.ts",
  "os/db/databases.ts",
  "toolkit/cli/commands/sql.ts",
  "toolkit/inspect/backlog.ts",
];
/** The files and folders that import an engine without `import()`, each with what it may import. */
const STATIC_ENGINES: readonly (readonly [from: RegExp, to: RegExp])[] = [
  // `outbox()` takes the program's transactions at once.
  [/^os\/outbox\/(internal\/)?open_outbox\.ts$/, /^engines\/\w+\/outbox\//],
  // A virtual clock does not wait for an import.
  [/^testing\.ts$/, /^engines\/sqlite\/broker\//],
  // A Durable Object has an SQLite database.
  [/^edge\/cloudflare\//, /^engines\/sqlite\/store\//],
];
const IN_ENGINE = /^engines\/([^/]+)\/([^/]+)(?=\/)/;

/** The folders of floor 8 that may import nothing from {@link TOOLKIT_PROGRAM}, not even types. */
const TOOLKIT_LIBRARY = /^toolkit\/(?:serving|inspect)\//;
const TOOLKIT_PROGRAM = /^toolkit\/(?:cli|dashboard)\//;

const CONCEPTS = new Set(["plugin", "registry", "selector", "transport", "broker", "codec"]);
const ENTRIES = new Set(["mod.ts", "preset.ts", "plugin.ts", "testing.ts", "assembler.ts"]);
/** What every bundle for the edge has. */
const EDGE_CORE = /^edge\/(mod\.ts$|core\/)/;
const BESIDE = new Set(["examples", "tests", "bench", "docs", "tools"]);
const TOP = 9;
/** What stands on the top floor, but must keep to the faces of other folders. */
const IS_SHIPPED = /^(examples|testing)\/(?!.*_test\.ts$)/;

/** Packages that the floors may import without `import()`. */
const CORE_PACKAGES = /^(hono(\/.*)?|cbor-x\/encode)$/;

/**
 * Returns the place of a file.
 *
 * @param file Its path from the project's root, with `/`.
 *
 * @example
 * ```ts
 * placeOf("runtime/registry/file.ts"); // { floor: 1, concept: "registry" }
 * ```
 */
export function placeOf(file: string): Place {
  const [top = "", second = ""] = besideCore(file).split("/");
  if (BESIDE.has(top) || file.endsWith("_test.ts") || file.startsWith("testing/conformance/")) {
    return { floor: TOP };
  }
  if (ENTRIES.has(file) || top === "testing") return { floor: 4 };
  if (top === "adapters") return { floor: "leaf" };
  if (top === "engines" && second === "shared") return { floor: 0 };
  if (top === "decorators" || top === "interop") return { floor: 3 };
  if (top === "os") return { floor: 5 };
  if (top === "edge") return { floor: second === "bridge" ? 5 : 7 };
  if (top === "web" && (second === "inferred.ts" || WEB.flat().includes(`web/${second}`))) {
    return { floor: 6 };
  }
  if (top === "toolkit") return { floor: 8 };
  if (top === "runtime") {
    if (second === "base") return { floor: 0 };
    if (CONCEPTS.has(second)) return { floor: 1, concept: second };
    if (COMPOSITION.flat().includes(`runtime/${second}`)) return { floor: 2 };
  }
  return { floor: "none" };
}

/** Returns the path that an engine's file would have beside the code that it extends. Other paths stay as they are. */
function besideCore(file: string): string {
  return file.replace(IN_ENGINE, (folder, _server, part: string) => ENGINE_PARTS.get(part) ?? folder);
}

function engineOf(file: string): string | undefined {
  return IN_ENGINE.exec(file)?.[1];
}

/**
 * Whether clocks, random numbers and the platform must be passed to a file. True for the floors 0 to 5, and for what
 * else every Worker has, but not for their tests.
 *
 * @param file Its path from the project's root.
 */
export function isCore(file: string): boolean {
  const { floor } = placeOf(file);
  return typeof floor === "number" && floor < TOP && (floor <= 5 || /^(edge|web\/rest)\//.test(file));
}

/**
 * Checks whether one file of the project may import another.
 *
 * @param from The importing file, from the project's root.
 * @param to The imported file, from the project's root. It begins with `..` if it is outside.
 * @param options `lazy`: imported with `import()`. `type`: only types are imported.
 * @returns The problem, as a message for people. `undefined`: the import is allowed.
 *
 * @example
 * ```ts
 * climbs("runtime/base/model/errors.ts", "runtime/codec/codec.ts"); // "runtime/base/model/errors.ts (floor 0) may not import …"
 * ```
 */
export function climbs(
  from: string,
  to: string,
  options: { readonly lazy?: boolean; readonly type?: boolean } = {},
): string | undefined {
  const here = placeOf(from);
  const there = placeOf(to);
  const no = (why: string) => `${from} may not import ${to}: ${why}`;
  if (to.startsWith("..")) return no("it lies outside of the project");
  if (here.floor === "none") {
    return `${from} stands on no floor: move it, or give its folder a place in tools/check/floors.ts`;
  }
  const owner = /^(.*\/)internal\//.exec(to)?.[1];
  if (owner !== undefined && !from.startsWith(owner) && (here.floor !== TOP || IS_SHIPPED.test(from))) {
    return no(`only ${owner} imports its internal/: use a file at the top of that folder`);
  }
  if (here.floor === TOP) {
    return from.startsWith("examples/") && there.floor === "leaf"
      ? no("an example uses what a user has, mod.ts")
      : undefined;
  }
  if (there.floor === "none") return no("that file stands on no floor (tools/check/floors.ts)");
  const isChosen = options.lazy === true && LAZY_TABLES.includes(from);
  if (to.startsWith("engines/shared/") && !from.startsWith("engines/")) {
    return no("engines/shared/ is for engines alone");
  }
  if (engineOf(to) !== undefined && engineOf(to) !== engineOf(from)) {
    if (engineOf(from) !== undefined) {
      return no(
        "no engine imports another; what engines share belongs in engines/shared or beside their interface",
      );
    }
    if (!isChosen && !STATIC_ENGINES.some(([importer, engine]) => importer.test(from) && engine.test(to))) {
      return no(`an engine is loaded only with import(), by one of ${LAZY_TABLES.join(", ")}`);
    }
  }
  if (here.floor === "leaf") {
    return there.floor === "leaf" || there.floor === 0
      ? undefined
      : no("an adapter imports only adapters and runtime/base");
  }
  if (there.floor === "leaf") {
    if (from === "preset.ts" || (from === "edge/mod.ts" && to.startsWith("adapters/workers/"))) {
      return undefined;
    }
    return no("adapters/ is imported by preset.ts alone, and adapters/workers/ by edge/mod.ts");
  }
  if (there.floor === TOP) return no("tests, tools and examples stand outside of the floors");
  if (isChosen) return undefined;
  if (EDGE_CORE.test(from) && there.floor >= 4 && !EDGE_CORE.test(to) && to !== "edge/bridge/wire.ts") {
    // The default site is a part that a bundle may leave out.
    if (to === "web/site/define.ts" && options.lazy) return undefined;
    return no("every bundle for the edge has this file, so it imports only the floors 0 to 3");
  }
  if (there.floor > here.floor) {
    return no(`imports point down the floors, and this one climbs from ${here.floor} to ${there.floor}`);
  }
  if (here.floor === 1 && there.floor === 1 && here.concept !== there.concept) {
    const face = `runtime/${there.concept}/${there.concept}.ts`;
    if (to !== face) return no(`a concept sees of another one its interface file alone, ${face}`);
  }
  if (TOOLKIT_LIBRARY.test(from) && TOOLKIT_PROGRAM.test(to)) {
    return no(
      "serving/ and inspect/ are libraries, which know neither the command nor the dashboard",
    );
  }
  if (climbsLayers(from, to, options.type ? [WEB] : [WEB, ...LAYERS])) {
    return no("within a floor, a folder imports only the folders of lower layers (tools/check/floors.ts)");
  }
  return undefined;
}

function climbsLayers(from: string, to: string, floors: typeof LAYERS): boolean {
  const [importer, imported] = [folderOf(from), folderOf(to)];
  return importer !== imported && floors.some((layers) => {
    const importerLayer = layers.findIndex((folders) => folders.includes(importer));
    const importedLayer = layers.findIndex((folders) => folders.includes(imported));
    return importerLayer !== -1 && importedLayer >= importerLayer;
  });
}

function folderOf(file: string): string {
  return besideCore(file).split("/", 2).join("/");
}

/**
 * Checks an import that is not a relative path.
 *
 * @param from The importing file, from the project's root.
 * @param specifier The import, such as `hono` or `node:fs`.
 * @param options `lazy`: imported with `import()`. `type`: only types are imported.
 * @returns The problem, as a message for people. `undefined`: the import is allowed.
 */
export function strays(
  from: string,
  specifier: string,
  options: { readonly lazy?: boolean; readonly type?: boolean } = {},
): string | undefined {
  if (/^(npm|jsr|https?|file|data):|^[#/]/.test(specifier)) {
    return `"${specifier}": a file that another project imports by its path resolves relative paths and bare package names alone`;
  }
  if (/^cbor-x(\/|$)/.test(specifier) && specifier !== "cbor-x/encode") {
    return `"${specifier}" may load a native addon that ends Deno and Bun, or CommonJS: import "cbor-x/encode"`;
  }
  if (!isCore(from)) return undefined;
  if (/^(node|bun|deno|cloudflare):|^(ws|bun)(\/|$)/.test(specifier)) {
    return `"${specifier}" names a runtime, which adapters/ alone may: take what you need from Platform or Host (runtime/base/system/platform.ts, runtime/base/http/host.ts)`;
  }
  // Only programs with generated code import this folder, and that code imports the package, too.
  if (from.startsWith("interop/protobuf/") && /^@bufbuild\/protobuf(\/|$)/.test(specifier)) return undefined;
  if (!options.lazy && !options.type && !CORE_PACKAGES.test(specifier)) {
    return `"${specifier}" is not a dependency of the core: load it with import(), with an error that names the package, and let it be injected`;
  }
  return undefined;
}

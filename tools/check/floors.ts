/**
 * The floors of the project: which files may import which. Imports point down the list, never up.
 *
 * | floor | where |
 * | --- | --- |
 * | 8 | `examples/`, `tests/`, `bench/`, `docs/`, `tools/`, `testing/conformance/`, every `*_test.ts`: not part of the package |
 * | 7 | `toolkit/` |
 * | 6 | `web/` |
 * | 5 | `os/`, `protobuf/` |
 * | 4 | `mod.ts`, `preset.ts`, `assembler.ts`, `plugin.ts`, `edge.ts`, `testing.ts`: the entry files; `testing/` |
 * | 3 | `decorators/` |
 * | 2 | the folders of `runtime/` that make a mesh or a service from the concepts: {@link COMPOSITION} |
 * | 1 | `runtime/registry`, `selector`, `transport`, `broker`, `codec`, `plugin`: the concepts |
 * | 0 | `runtime/model`, `runtime/system`, `runtime/util`, `runtime/http2`, `runtime/engine_support` |
 * | leaf | `adapters/`: imported only by `preset.ts`, and `adapters/workers/` by `edge.ts` |
 *
 * Floors 2 and 5 have layers of their own: {@link LAYERS}. So has floor 6: {@link WEB}.
 *
 * Each part of `engines/<server>/` stands where the code that it extends does: {@link ENGINE_PARTS}. No engine imports another,
 * and only {@link ENGINE_TABLES} and {@link OUTBOX_TABLE} import an engine.
 *
 * @module
 */

/** The place of a file in the project. */
export interface Place {
  /** Its floor, 0 to 8. `leaf`: an adapter. `none`: the file has no place yet. */
  readonly floor: number | "leaf" | "none";
  /** The concept of a file on floor 1, such as `registry`. */
  readonly concept?: string;
}

/** The layers of floor 2, from the lowest to the highest. */
const COMPOSITION: readonly (readonly string[])[] = [
  ["runtime/client", "runtime/config", "runtime/protobuf", "runtime/rest"],
  ["runtime/server"],
  ["runtime/events", "runtime/tracing"],
  ["runtime/mesh"],
  ["runtime/edge", "runtime/service"],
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
  ["web/client"],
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
  ["client", "runtime/engine_support"],
  ["broker", "runtime/broker"],
  ["registry", "runtime/registry"],
  ["transport", "runtime/transport"],
  ["store", "os/store"],
  ["outbox", "os/outbox"],
  ["test_support", "tests/support"],
]);
/** The files that choose an engine by its name. They use `import()`, so that a program loads only what it has chosen. */
const ENGINE_TABLES: readonly string[] = [
  "preset.ts",
  "os/kv/kinds.ts",
  "os/db/databases.ts",
  "toolkit/cli/commands/sql.ts",
];
/** Imports the outboxes of engines without `import()`, because `outbox()` takes the program's transactions at once. */
const OUTBOX_TABLE = "os/outbox/open_outbox.ts";
const IN_ENGINE = /^engines\/([^/]+)\/([^/]+)(?=\/)/;

/** The folders of floor 7 that may import nothing from {@link TOOLKIT_PROGRAM}, not even types. */
const TOOLKIT_LIBRARY = /^toolkit\/(?:serving|inspect)\//;
const TOOLKIT_PROGRAM = /^toolkit\/(?:cli|dashboard)\//;

const CONCEPTS = new Set(["plugin", "registry", "selector", "transport", "broker", "codec"]);
const SHARED = new Set(["model", "system", "util", "http2", "engine_support"]);
const ENTRIES = new Set([
  "mod.ts",
  "preset.ts",
  "plugin.ts",
  "edge.ts",
  "testing.ts",
  "assembler.ts",
]);
const BESIDE = new Set(["examples", "tests", "bench", "docs", "tools"]);
const TOP = 8;

/** Packages that the floors may import without `import()`. */
const CORE_PACKAGES = /^(hono(\/.*)?|@exodus\/bytes\/.*|cbor-x\/encode)$/;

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
  const [top = "", second = "", ...rest] = besideCore(file).split("/");
  if (BESIDE.has(top) || file.endsWith("_test.ts") || file.startsWith("testing/conformance/")) {
    return { floor: TOP };
  }
  if (ENTRIES.has(file) || top === "testing") return { floor: 4 };
  if (top === "adapters") return { floor: "leaf" };
  if (top === "decorators") return { floor: 3 };
  if (top === "os" || top === "protobuf") return { floor: 5 };
  if (top === "web" && (second === "inferred.ts" || WEB.flat().includes(`web/${second}`))) {
    return { floor: 6 };
  }
  if (top === "toolkit") return { floor: 7 };
  if (top === "runtime") {
    if (rest.length > 0 && SHARED.has(second)) return { floor: 0 };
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
 * Whether clocks, random numbers and the platform must be passed to a file. True for `runtime/`, `engines/`,
 * `decorators/`, `os/` and the entry files, but not for their tests.
 *
 * @param file Its path from the project's root.
 */
export function isCore(file: string): boolean {
  const { floor } = placeOf(file);
  return typeof floor === "number" && floor <= 5;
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
 * climbs("runtime/model/errors.ts", "runtime/codec/codec.ts"); // "runtime/model/errors.ts (floor 0) may not import …"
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
  if (here.floor === TOP) {
    return from.startsWith("examples/") && there.floor === "leaf"
      ? no("an example uses what a user has, mod.ts")
      : undefined;
  }
  if (there.floor === "none") return no("that file stands on no floor (tools/check/floors.ts)");
  if (engineOf(to) !== undefined && engineOf(to) !== engineOf(from)) {
    if (engineOf(from) !== undefined) {
      return no(
        "no engine imports another; what engines share belongs in runtime/engine_support or beside their interface",
      );
    }
    const isOutbox = from === OUTBOX_TABLE && folderOf(to) === "os/outbox";
    if (!isOutbox && (!options.lazy || !ENGINE_TABLES.includes(from))) {
      return no(`an engine is loaded only with import(), by one of ${ENGINE_TABLES.join(", ")}`);
    }
  }
  if (here.floor === "leaf") {
    return there.floor === "leaf" || there.floor === 0
      ? undefined
      : no("an adapter imports only adapters and floor 0: runtime/model, runtime/system and runtime/util");
  }
  if (there.floor === "leaf") {
    if (from === "preset.ts" || (from === "edge.ts" && to.startsWith("adapters/workers/"))) return undefined;
    return no("adapters/ is imported by preset.ts alone, and adapters/workers/ by edge.ts");
  }
  if (there.floor === TOP) return no("tests, tools and examples stand outside of the floors");
  if (from === "edge.ts" && there.floor === 4) {
    return no("edge.ts is the face without node:* and ws, which the other entry files bring along");
  }
  // The edge's default site is a part that a bundle may leave out.
  if (from === "edge.ts" && to === "web/site/define.ts" && options.lazy) return undefined;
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
    return `"${specifier}" names a runtime, which adapters/ alone may: take what you need from Platform or Host (runtime/system/platform.ts, runtime/system/host.ts)`;
  }
  // Only programs with generated code import this folder, and that code imports the package, too.
  if (from.startsWith("protobuf/") && /^@bufbuild\/protobuf(\/|$)/.test(specifier)) return undefined;
  if (!options.lazy && !options.type && !CORE_PACKAGES.test(specifier)) {
    return `"${specifier}" is not a dependency of the core: load it with import(), with an error that names the package, and let it be injected`;
  }
  return undefined;
}

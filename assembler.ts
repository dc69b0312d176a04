/**
 * Hands the preset and the decorators to the core, for `connect`, `createService` and `run`. This module is separate
 * from the preset, so that a tool that only reads the registry does not load the client code.
 *
 * @module
 */

import { scan } from "./decorators/scan.ts";
import { checkUnusedDecorators } from "./decorators/unused_decorators.ts";
import { BUILT_IN, OPTIONAL_PARTS, system } from "./preset.ts";
import type { BuiltIn, PluginLoader } from "./runtime/config/plugin_catalog.ts";
import type { PluginDefinition } from "./runtime/plugin/plugin.ts";
import file from "./runtime/registry/file/file.ts";
import { assembleComponents } from "./runtime/mesh/assemble.ts";
import type { Assembler } from "./runtime/mesh/components.ts";
import grpc from "./interop/grpc/grpc.ts";
import http from "./runtime/transport/http/http.ts";
import mucp from "./interop/go_micro/mucp/mucp.ts";
import ws from "./runtime/transport/ws/ws.ts";

const loaderOf = (plugin: PluginDefinition): PluginLoader => () => Promise.resolve({ default: plugin });

/**
 * The built-in plugins. Those that nearly every process uses are imported statically, because each dynamic `import()`
 * would make the start wait for one more file.
 */
const builtIn: BuiltIn = {
  ...BUILT_IN,
  plugins: {
    ...BUILT_IN.plugins,
    registry: { ...BUILT_IN.plugins.registry, file: loaderOf(file) },
    transport: {
      ...BUILT_IN.plugins.transport,
      grpc: loaderOf(grpc),
      http: loaderOf(http),
      mucp: loaderOf(mucp),
      ws: loaderOf(ws),
    },
  },
};

/** The default assembler. It creates each component on first use, so importing muon opens no connection and no port. */
export const assembler: Assembler = {
  builtIn,
  optional: OPTIONAL_PARTS,
  system,
  assemble: (options, context) =>
    assembleComponents(options, { ...context, builtIn, optional: OPTIONAL_PARTS }),
  scan,
  checkUnusedDecorators,
};

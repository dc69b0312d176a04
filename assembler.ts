/**
 * Creates what the preset has chosen, for `connect`, `createService` and `run`. It is apart from the preset, so that a tool
 * which only reads the registry loads no client.
 *
 * @module
 */

import { scan } from "./decorators/scan.ts";
import { checkUnusedDecorators } from "./decorators/unused_decorators.ts";
import { BUILT_IN, system } from "./preset.ts";
import type { BuiltIn, PluginLoader } from "./runtime/config/plugin_catalog.ts";
import type { PluginDefinition } from "./runtime/plugin/plugin.ts";
import file from "./runtime/registry/file/file.ts";
import { assemble } from "./runtime/mesh/assemble.ts";
import type { Assembler } from "./runtime/mesh/components.ts";
import grpc from "./runtime/transport/grpc/grpc.ts";
import http from "./runtime/transport/http/http.ts";
import mucp from "./runtime/transport/mucp/mucp.ts";
import ws from "./runtime/transport/ws/ws.ts";

const loaded = (plugin: PluginDefinition): PluginLoader => () => Promise.resolve({ default: plugin });

/** Nearly every process uses these plugins. An `import()` would make its start wait for one more file for each. */
const builtIn: BuiltIn = {
  ...BUILT_IN,
  plugins: {
    ...BUILT_IN.plugins,
    registry: { ...BUILT_IN.plugins.registry, file: loaded(file) },
    transport: {
      ...BUILT_IN.plugins.transport,
      grpc: loaded(grpc),
      http: loaded(http),
      mucp: loaded(mucp),
      ws: loaded(ws),
    },
  },
};

/** Parts are created when they are first used: importing muon opens nothing and listens nowhere. */
export const assembler: Assembler = {
  builtIn,
  system,
  assemble: (options, context) => assemble(options, { ...context, builtIn }),
  scan,
  checkUnusedDecorators,
};

/**
 * The package's second build, which the export conditions `workerd` and `browser` choose. It has the same exports, without
 * the modules that need a process: a bundler follows each `import()`, and would fail on `node:net`.
 *
 * @module
 */

import type { Plugin } from "esbuild";
import { extname, join, relative, resolve } from "node:path";

/** The folder of this build in `dist/`. */
export const EDGE_FOLDER = "workerd";

/** The exports that it has. They share its chunks, so that a bundle has their code once. */
export const EDGE_EXPORTS =
  /^\.(\/(edge|web|cloudflare|plugin|os|protobuf|registry\/muon|broker\/(jetstream|nats)|transport\/ws))?$/;

/** Modules that get chunks of their own, so that a bundler can leave out what a program does not import. */
export const EDGE_CHUNKS: readonly string[] = [
  "os/auth/allow.js",
  "os/config/config.js",
  "os/db/table.js",
  "os/kv/bucket.js",
  "os/sync/every.js",
  "os/workflow/workflow.js",
  "web/openapi/docs_page.js",
  "web/openapi/openapi.js",
  "web/static/static_files.js",
  "web/routing/value_schema.js",
];

/**
 * What bundles have: that of `leanEdge`, and those with parts of `edge`. Each part is listed, so that the chunks which it
 * needs are not merged with the chunk that imports it. That cycle would keep an `import()`: see `static_imports.ts`.
 */
export const EDGE_STARTS: readonly (readonly string[])[] = [
  ["edge/mod.js"],
  ["edge/core/internal/system_client.js"],
  ["edge/core/internal/push.js", "edge/core/internal/system_broker.js", "runtime/registry/muon/muon.js"],
  ["edge/core/internal/jobs.js"],
  ["runtime/tracing/recorder.js"],
  ["web/site/define.js"],
  ["interop/grpc/services/protobuf_services.js"],
];

const PROCESS = /^(assembler|runtime\/service\/(service_core|connect))$/;
const STORE_TABLES = /^os\/(kv\/kinds|db\/databases)$/;
const EDGE_STORES = /\/(memory|deno|etcd|consul|service)$/;
const NODE_PACKAGES = /^@nats-io\/transport-node$/;

/**
 * Returns the esbuild plugin that replaces what needs a process.
 *
 * @param root The folder with the sources, or with the files of tsc.
 */
export function forEdge(root: string): Plugin {
  const nameOf = (path: string): string => relative(root, path).replaceAll("\\", "/").replace(/\.[jt]s$/, "");
  return {
    name: "edge",
    setup({ onResolve, onLoad }) {
      onResolve({ filter: /^\.\.?\/.*\.[jt]s$/ }, ({ path, importer, resolveDir, kind }) => {
        const file = resolve(resolveDir, path);
        const [from, to] = [nameOf(importer), nameOf(file)];
        if (kind === "entry-point" || /^\.\.|^(node_modules|tests|examples)\//.test(to)) return undefined;
        const instead = from === "mod" && PROCESS.test(to)
          ? "adapters/workers/no_process"
          : kind === "dynamic-import" && STORE_TABLES.test(from) && !EDGE_STORES.test(to)
          ? "os/store/drivers/not_on_edge"
          : to;
        return { path: join(root, instead + extname(file)), sideEffects: false };
      });
      onResolve({ filter: NODE_PACKAGES }, ({ path }) => ({ path, namespace: "absent" }));
      onLoad(
        { filter: /./, namespace: "absent" },
        () => ({ contents: `throw new Error("the edge has no TCP: use ws:// or wss://")` }),
      );
    },
  };
}

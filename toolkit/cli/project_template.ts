/**
 * The manifests and entry files of a project that `muon new` creates, for each runtime.
 *
 * @module
 */

import type { OwnPackage } from "./own_package.ts";
import { PROJECT_FILE } from "./project.ts";
import { type Files, json, namesOf, withBraces } from "./project_sources.ts";
import { VERSION } from "./version.ts";

/** How a runtime installs a project and runs `muon` in it. */
export interface Template {
  readonly install: string;
  readonly muon: string;
  readonly test: string;
  /** Returns the files that name the project's dependencies and scripts. */
  manifests(name: string, muon: OwnPackage): Files;
}

const ZOD = "^4.0.0";
const NODE_TYPES = { "@types/node": "^24.0.0" };

const NODE_TEST = 'tsx --test "*[._]test.ts" "src/**/*[._]test.ts"';
const IGNORED = "node_modules\n.env\n.env.*\n!.env.example\n";

const TSCONFIG = json({
  compilerOptions: {
    // With `lib` in its place, Deno would lack its own types.
    target: "esnext",
    module: "nodenext",
    types: ["node"],
    strict: true,
    noEmit: true,
    allowImportingTsExtensions: true,
    resolveJsonModule: true,
    skipLibCheck: true,
  },
  include: ["*.ts", "src"],
});

/** The templates, by runtime. */
export const TEMPLATES: Readonly<Record<string, Template>> = {
  node: {
    install: "npm install",
    muon: "npx muon",
    test: "npm test",
    manifests: (name, muon) => ({
      "package.json": json({
        // Node runs TypeScript, but no decorators.
        ...packageOf(name, muon, { tsx: "^4.23.0" }),
        devDependencies: NODE_TYPES,
        scripts: { start: "tsx main.ts", test: NODE_TEST },
      }),
      ".npmrc":
        "# Copy muon into node_modules, where it finds the packages of this project.\ninstall-links=true\n",
      "tsconfig.json": TSCONFIG,
      ".gitignore": IGNORED,
    }),
  },
  bun: {
    install: "bun install",
    muon: "bunx --bun muon",
    test: "bun run test",
    manifests: (name, muon) => ({
      "package.json": json({
        ...packageOf(name, muon),
        devDependencies: NODE_TYPES,
        scripts: {
          start: "bun main.ts",
          test: "bun test '--path-ignore-patterns=vendor/**'",
          // Bytecode spares the binary most of its start. Without --format=esm, it would have no top-level await.
          // The binary contains the source maps, which Bun also writes beside it.
          build:
            `bun build --compile --bytecode --splitting --format=esm --sourcemap main.ts --outfile dist/${name} && rm dist/*.map`,
          // Bun does not build a folder that it installs.
          ...(muon.isClone ? { postinstall: "bun run --cwd node_modules/@muon/muon prepare" } : {}),
        },
      }),
      "tsconfig.json": TSCONFIG,
      ".gitignore": `${IGNORED}/dist\n`,
    }),
  },
  deno: {
    install: "deno install",
    muon: "deno task muon",
    test: "deno task test",
    manifests: (_, muon) => ({
      "deno.json": json(denoConfigOf(muon)),
      ".gitignore": IGNORED,
    }),
  },
};

/** The parts of a `deno.json` that a template extends. */
type DenoConfig = Readonly<Record<string, unknown> & Record<"imports" | "tasks", object>>;

function denoConfigOf({ path, isClone }: OwnPackage): DenoConfig {
  return {
    links: [path],
    imports: {
      ...(isClone ? {} : {
        "@muon/muon": `npm:@muon/muon@${VERSION}`,
        "@types/node": `npm:@types/node@${NODE_TYPES["@types/node"]}`,
      }),
      zod: `npm:zod@${ZOD}`,
    },
    // With "auto", each process copies a linked package anew, while the other processes read that copy.
    nodeModulesDir: isClone ? "auto" : "manual",
    exclude: ["vendor"],
    // "kv" is for the registry denokv and the store deno, also in the muon command. Without the other entry, Deno warns
    // when the signal of a request is read.
    unstable: ["kv", "no-legacy-abort"],
    tasks: {
      start: "deno run -A main.ts",
      test: "deno test -A",
      muon: `deno run -A ${isClone ? `--config deno.json "${path}/toolkit/cli/muon.ts"` : "@muon/muon"}`,
    },
  };
}

/** A template of `--edge`. */
export interface EdgeTemplate extends Template {
  /** The command that serves the site on this machine. */
  readonly dev: string;
  /** The port of that site. */
  readonly port: number;
}

const DENO_DEPLOY: EdgeTemplate = {
  ...TEMPLATES.deno!,
  dev: "deno task start",
  port: 8000,
  manifests(name, muon) {
    const config = denoConfigOf(muon);
    return {
      "deploy.ts": `import { denoDeploy } from "@muon/muon/deno";
import { ${namesOf(name).type} } from "./main.ts";
import project from "./${PROJECT_FILE}" with { type: "json" };
import web from "./web.ts";

// Strangers reach only what \`web\` serves. On Deno Deploy, assign a PostgreSQL database to the app.
${withBraces(`await denoDeploy([${namesOf(name).type}], `, ["namespace: project.namespace", "web"], ");")}
`,
      ...TEMPLATES.deno!.manifests(name, muon),
      "deno.json": json({
        ...config,
        // The platform runs Deno 2.5, which links only packages that are also on npm.
        ...!muon.isClone && { links: undefined, workspace: [muon.path], nodeModulesDir: "auto" },
        // Deno cannot read the range of Hono's versions in the manifest of a workspace's member.
        imports: {
          ...config.imports,
          ...!muon.isClone && { hono: "npm:hono@^5.0.0" },
          postgres: "npm:postgres@^4.0.0",
        },
        // Only these tools leave out the project's copy of muon, which the platform needs.
        exclude: undefined,
        fmt: { exclude: config.exclude },
        lint: { exclude: config.exclude },
        test: { exclude: config.exclude },
        unstable: ["kv", "no-legacy-abort", "cron"],
        tasks: {
          ...config.tasks,
          start: "deno run -A deploy.ts",
          check: 'deno check *.ts "src/**/*.ts"',
          ...!muon.isClone && { muon: `deno run -A ${muon.path}/dist/bin/muon.mjs` },
        },
        deploy: { install: "deno install", runtime: { type: "dynamic", entrypoint: "./deploy.ts" } },
      }),
    };
  },
};

const CLOUDFLARE: EdgeTemplate = {
  ...TEMPLATES.node!,
  dev: "npm run dev",
  port: 8787,
  manifests: (name, muon) => ({
    "worker.ts": `import { cloudflare } from "@muon/muon/cloudflare";
import { fromEnv } from "@muon/muon/edge";
import { ${namesOf(name).type} } from "./main.ts";
import web from "./web.ts";

// Env has the variables and bindings of wrangler.jsonc. \`npm run check\` generates this type.
const service = fromEnv(${namesOf(name).type}, (env: Cloudflare.Env) => new ${
      namesOf(name).type
    }(env.GREETING));

// Strangers reach only what \`web\` serves. Other Workers reach all methods, through \`internal\`.
const app = cloudflare(service, { web });

export default app;
export const { internal, MuonObject } = app;
`,
    "wrangler.jsonc": wranglerOf(name),
    ...TEMPLATES.node!.manifests(name, muon),
    "package.json": json({
      ...packageOf(name, muon),
      devDependencies: {
        ...NODE_TYPES,
        tsx: "^4.23.0",
        typescript: "^7.0.0",
        wrangler: "^4.170.0",
      },
      scripts: {
        dev: "wrangler dev",
        deploy: "wrangler deploy",
        check: "wrangler types --strict-vars=false && tsc",
        test: NODE_TEST,
      },
    }),
    ".gitignore": `${IGNORED}.wrangler\n.dev.vars*\nworker-configuration.d.ts\n`,
  }),
};

/** The templates of `--edge`, by runtime. wrangler needs Node. */
export const EDGE_TEMPLATES: Readonly<Record<string, EdgeTemplate>> = { node: CLOUDFLARE, deno: DENO_DEPLOY };

function wranglerOf(name: string): string {
  // A Worker and its queue have names of up to 63 letters, digits and dashes.
  const worker = name.toLowerCase().replaceAll(/[._]/g, "-").slice(0, 56).replace(/-+$/, "");
  return `{
  "name": "${worker}",
  "main": "worker.ts",
  "compatibility_date": "2026-07-01",
  "compatibility_flags": ["nodejs_compat"],
  "minify": true,
  "upload_source_maps": true,
  // After a change of variables or bindings, "npm run check" writes their type Env anew.
  "vars": { "GREETING": "Hello" },
  // main.ts starts a server only in a process.
  "define": { "import.meta.main": "false" },
  // For kv, table, lock and @Every.
  "durable_objects": { "bindings": [{ "name": "MUON", "class_name": "MuonObject" }] },
  "migrations": [{ "tag": "muon", "new_sqlite_classes": ["MuonObject"] }],
  // For publish and @Subscribe. Before the first deployment: npx wrangler queues create ${worker}-events
  "queues": {
    "producers": [{ "binding": "MUON_QUEUE", "queue": "${worker}-events" }],
    "consumers": [{
      "queue": "${worker}-events",
      "max_batch_timeout": 0,
      // If the Worker crashes, an event is retried for 8 hours, and then moves to a queue that Cloudflare creates.
      "max_retries": 100,
      "retry_delay": 300,
      "dead_letter_queue": "${worker}-dead"
    }]
  }
}
`;
}

function packageOf(name: string, { path }: OwnPackage, more: Readonly<Record<string, string>> = {}): object {
  const dependencies = { "@muon/muon": `file:${path}`, ...more, zod: ZOD };
  return { name: name.toLowerCase(), version: "0.1.0", private: true, type: "module", dependencies };
}

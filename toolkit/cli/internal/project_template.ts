/**
 * The manifests and entry files of a project that `muon new` creates, for each runtime.
 *
 * @module
 */

import type { OwnPackage } from "./own_package.ts";
import { PROJECT_FILE } from "../../../runtime/service/project_namespace.ts";
import { classNamesOf, formatBracedList, jsonFileText, type ProjectFiles } from "./project_sources.ts";
import { VERSION } from "../version.ts";

/**
 * The project template for a runtime: the commands that install the project, run `muon` and run the tests, and the
 * project's manifests.
 */
export interface ProjectTemplate {
  readonly installCommand: string;
  readonly muonCommand: string;
  readonly testCommand: string;
  /** Returns the files that list the project's dependencies and scripts. */
  manifests(serviceName: string, muonPackage: OwnPackage): ProjectFiles;
}

const ZOD_VERSION = "^4.2.0";
const NODE_TYPES_DEPENDENCY = { "@types/node": "^26.0.0" };

const NODE_TEST_COMMAND = 'tsx --test "*[._]test.ts" "src/**/*[._]test.ts"';
const GITIGNORE = "node_modules\n.env\n.env.*\n!.env.example\n";

const TSCONFIG = jsonFileText({
  compilerOptions: {
    // Set `target` instead of `lib`, because with `lib` Deno would lack its own types.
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
export const TEMPLATES: Readonly<Record<string, ProjectTemplate>> = {
  node: {
    installCommand: "npm install",
    muonCommand: "npx muon",
    testCommand: "npm test",
    manifests: (serviceName, muonPackage) => ({
      "package.json": jsonFileText({
        // Add tsx, because Node runs TypeScript, but not decorators.
        ...packageJsonOf(serviceName, muonPackage, { tsx: "^4.23.0" }),
        devDependencies: NODE_TYPES_DEPENDENCY,
        // Start Node itself, because the command `tsx` kills a busy service at a signal.
        scripts: { start: "node --import tsx main.ts", test: NODE_TEST_COMMAND },
      }),
      ...muonPackage.path !== undefined &&
        {
          ".npmrc":
            "# Copy muon into node_modules, where it finds the packages of this project.\ninstall-links=true\n",
        },
      "tsconfig.json": TSCONFIG,
      ".gitignore": GITIGNORE,
    }),
  },
  bun: {
    installCommand: "bun install",
    muonCommand: "bunx --bun muon",
    testCommand: "bun run test",
    manifests: (serviceName, muonPackage) => ({
      "package.json": jsonFileText({
        ...packageJsonOf(serviceName, muonPackage),
        devDependencies: NODE_TYPES_DEPENDENCY,
        scripts: {
          start: "bun main.ts",
          test: "bun test '--path-ignore-patterns=vendor/**'",
          // `--bytecode` removes most of the binary's startup time. `--format=esm` is needed for top-level await. The
          // `.map` files that Bun writes are deleted, because the binary contains the source maps.
          build:
            `bun build --compile --bytecode --splitting --format=esm --sourcemap main.ts --outfile dist/${serviceName} && rm dist/*.map`,
          // Build a clone of muon after the installation, because Bun does not build a dependency that it installs from
          // a folder.
          ...(muonPackage.isClone ? { postinstall: "bun run --cwd node_modules/@muon/muon prepare" } : {}),
        },
      }),
      "tsconfig.json": TSCONFIG,
      ".gitignore": `${GITIGNORE}/dist\n`,
    }),
  },
  deno: {
    installCommand: "deno install",
    muonCommand: "deno task muon",
    testCommand: "deno task test",
    manifests: (_, muonPackage) => ({
      "deno.json": jsonFileText(denoConfigOf(muonPackage)),
      ".gitignore": GITIGNORE,
    }),
  },
};

/** The parts of a `deno.json` that a template extends. */
type DenoConfig = Readonly<Record<string, unknown> & Record<"imports" | "tasks", object>>;

function denoConfigOf({ path: muonPackagePath, isClone }: OwnPackage): DenoConfig {
  return {
    links: muonPackagePath === undefined ? undefined : [muonPackagePath],
    imports: {
      ...(isClone ? {} : {
        "@muon/muon": `npm:@muon/muon@${muonPackagePath === undefined ? "^" : ""}${VERSION}`,
        "@types/node": `npm:@types/node@${NODE_TYPES_DEPENDENCY["@types/node"]}`,
      }),
      zod: `npm:zod@${ZOD_VERSION}`,
    },
    // Use "auto" only for a clone. With "auto", each process copies a linked package again, while other processes are
    // reading that copy.
    nodeModulesDir: isClone ? "auto" : "manual",
    exclude: ["vendor"],
    // "kv" is needed by the registry `denokv` and the store `deno`, also in the `muon` command. Without
    // "no-legacy-abort", Deno warns when the signal of a request is read.
    unstable: ["kv", "no-legacy-abort"],
    tasks: {
      start: "deno run -A main.ts",
      test: "deno test -A",
      muon: `deno run -A ${
        isClone ? `--config deno.json "${muonPackagePath}/toolkit/cli/muon.ts"` : "@muon/muon"
      }`,
    },
  };
}

/** A project template for `muon new --edge`. */
export interface EdgeTemplate extends ProjectTemplate {
  /** The command that serves the site on this machine. */
  readonly devCommand: string;
  /** The port on which `devCommand` serves the site. */
  readonly port: number;
}

const DENO_DEPLOY_TEMPLATE: EdgeTemplate = {
  ...TEMPLATES.deno!,
  devCommand: "deno task start",
  port: 8000,
  manifests(serviceName, muonPackage) {
    const denoConfig = denoConfigOf(muonPackage);
    const isCopied = !muonPackage.isClone && muonPackage.path !== undefined;
    return {
      "deploy.ts": `import { denoDeploy } from "@muon/muon/deno";
import { ${classNamesOf(serviceName).type} } from "./main.ts";
import project from "./${PROJECT_FILE}" with { type: "json" };
import web from "./web.ts";

// Strangers reach only what \`web\` serves. On Deno Deploy, assign a PostgreSQL database to the app.
${
        formatBracedList(
          `await denoDeploy([${classNamesOf(serviceName).type}], `,
          ["namespace: project.namespace", "web"],
          ");",
        )
      }
`,
      ...TEMPLATES.deno!.manifests(serviceName, muonPackage),
      "deno.json": jsonFileText({
        ...denoConfig,
        // Use a workspace instead of `links`, because Deno Deploy runs Deno 2.5, which links only packages that are
        // also on npm.
        ...isCopied &&
          { links: undefined, workspace: [muonPackage.path], nodeModulesDir: "auto" },
        // List Hono here, because Deno cannot read its version range in the manifest of a workspace member.
        imports: {
          ...denoConfig.imports,
          ...!muonPackage.isClone && { hono: "npm:hono@^5.0.0" },
          postgres: "npm:postgres@^4.0.0",
        },
        // Exclude the project's copy of muon only for `fmt`, `lint` and `test`, because Deno Deploy needs that copy.
        exclude: undefined,
        fmt: { exclude: denoConfig.exclude },
        lint: { exclude: denoConfig.exclude },
        test: { exclude: denoConfig.exclude },
        unstable: ["kv", "no-legacy-abort", "cron"],
        tasks: {
          ...denoConfig.tasks,
          start: "deno run -A deploy.ts",
          check: 'deno check *.ts "src/**/*.ts"',
          ...isCopied && { muon: `deno run -A ${muonPackage.path}/dist/bin/muon.mjs` },
        },
        deploy: { install: "deno install", runtime: { type: "dynamic", entrypoint: "./deploy.ts" } },
      }),
    };
  },
};

const CLOUDFLARE_TEMPLATE: EdgeTemplate = {
  ...TEMPLATES.node!,
  devCommand: "npm run dev",
  port: 8787,
  manifests: (serviceName, muonPackage) => ({
    "worker.ts": `import { cloudflare } from "@muon/muon/cloudflare";
import { fromEnv } from "@muon/muon/edge";
import { ${classNamesOf(serviceName).type} } from "./main.ts";
import web from "./web.ts";

// Env has the variables and bindings of wrangler.jsonc. \`npm run check\` generates this type.
const service = fromEnv(${classNamesOf(serviceName).type}, (env: Cloudflare.Env) => new ${
      classNamesOf(serviceName).type
    }(env.GREETING));

// Strangers reach only what \`web\` serves. Other Workers reach all methods, through \`internal\`.
const app = cloudflare(service, { web });

export default app;
export const { internal, MuonObject } = app;
`,
    "wrangler.jsonc": wranglerConfigOf(serviceName),
    ...TEMPLATES.node!.manifests(serviceName, muonPackage),
    "package.json": jsonFileText({
      ...packageJsonOf(serviceName, muonPackage),
      devDependencies: {
        ...NODE_TYPES_DEPENDENCY,
        tsx: "^4.23.0",
        typescript: "^7.0.0",
        wrangler: "^4.170.0",
      },
      scripts: {
        dev: "wrangler dev",
        deploy: "wrangler deploy",
        check: "wrangler types --strict-vars=false && tsc",
        test: NODE_TEST_COMMAND,
      },
    }),
    ".gitignore": `${GITIGNORE}.wrangler\n.dev.vars*\nworker-configuration.d.ts\n`,
  }),
};

/** The templates for `--edge`, by runtime. Cloudflare is listed under `node`, because wrangler needs Node. */
export const EDGE_TEMPLATES: Readonly<Record<string, EdgeTemplate>> = {
  node: CLOUDFLARE_TEMPLATE,
  deno: DENO_DEPLOY_TEMPLATE,
};

function wranglerConfigOf(serviceName: string): string {
  // Shorten and clean the name, because the names of a Worker and its queues may have only up to 63 letters, digits and
  // dashes.
  const workerName = serviceName.toLowerCase().replaceAll(/[._]/g, "-").slice(0, 56).replace(/-+$/, "");
  return `{
  "name": "${workerName}",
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
  // For publish and @Subscribe. Before the first deployment: npx wrangler queues create ${workerName}-events
  "queues": {
    "producers": [{ "binding": "MUON_QUEUE", "queue": "${workerName}-events" }],
    "consumers": [{
      "queue": "${workerName}-events",
      "max_batch_timeout": 0,
      // If the Worker crashes, an event is retried for 8 hours, and then moves to a queue that Cloudflare creates.
      "max_retries": 100,
      "retry_delay": 300,
      "dead_letter_queue": "${workerName}-dead"
    }]
  }
}
`;
}

function packageJsonOf(
  serviceName: string,
  { path: muonPackagePath }: OwnPackage,
  extraDependencies: Readonly<Record<string, string>> = {},
): object {
  const dependencies = {
    "@muon/muon": muonPackagePath === undefined ? `^${VERSION}` : `file:${muonPackagePath}`,
    ...extraDependencies,
    zod: ZOD_VERSION,
  };
  return { name: serviceName.toLowerCase(), version: "0.1.0", private: true, type: "module", dependencies };
}

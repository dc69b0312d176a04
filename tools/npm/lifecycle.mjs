/**
 * The lifecycle scripts of package.json, and the build for `tools/new.ts`. Plain JavaScript without packages, as package
 * managers run it on any Node or Bun, also before anything is installed.
 *
 * @module
 */

import { spawnSync } from "node:child_process";
import {
  cpSync,
  existsSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";

const ROOT = realpathSync(fileURLToPath(new URL("../..", import.meta.url)));
const MANIFEST = join(ROOT, "package.json");
/** Where the checkout's package.json is while the package is packed. */
const SET_ASIDE = `${MANIFEST}.checkout`;
/** What the build needs, besides the packages that the sources import. */
const BUILD_TOOLS = /^(?:typescript|esbuild|tsx|preact|htm|@types\/.*)$/;
/** npm passes its flags on in variables, so those of the outer command must be undone. */
const NPM_INSTALL = [
  "install",
  "--include=dev",
  "--include=optional",
  "--no-global",
  "--no-dry-run",
  "--no-save",
  "--prefer-offline",
  "--no-audit",
  "--no-fund",
  "--loglevel=error",
];

const { env } = process;
const bun = env.npm_config_user_agent?.startsWith("bun/")
  ? env.npm_execpath
  : process.versions.bun && process.execPath;

try {
  ({ prepare, prepack, postpack, prepublishOnly, build })[process.argv[2]]();
} catch (error) {
  console.error(`muon: ${error.message}`);
  process.exitCode = 1;
}

/** Completes `npm ci` in a checkout, and builds the package when another project installs it. */
function prepare() {
  // npm would link its temporary clone into the global folder, delete the clone, and often report success.
  if (
    env.npm_config_global === "true" && env._PACOTE_NO_PREPARE_ && env.npm_config_install_links !== "true"
  ) {
    throw new Error("for a global install from git, add --install-links");
  }
  const ownCommand = realpathSync(env.npm_config_local_prefix ?? ROOT) === ROOT ? env.npm_command : undefined;
  if (ownCommand === "ci") {
    configureExamples();
    return installPrograms();
  }
  // For a git URL, npm first runs `npm install` in its clone, and then this script again.
  const runsAgain = ownCommand === "install" && env._PACOTE_NO_PREPARE_ !== undefined;
  if (!runsAgain && !existsSync(SET_ASIDE)) build();
}

/**
 * Builds the package, and removes the dependencies that the build contains. Installing cbor-x brings a native addon that
 * muon never loads, and whose install script makes pnpm fail.
 */
function prepack() {
  postpack(); // The last pack may have been interrupted.
  build();
  const packed = readManifest();
  delete packed.dependencies["cbor-x"];
  // `muon new` reads the mark. A registry's package needs no script, and npm would warn about them.
  const fields = env.PUBLISH_MUON === "true" ? { published: true, scripts: undefined } : {};
  renameSync(MANIFEST, SET_ASIDE);
  writeFileSync(MANIFEST, `${JSON.stringify({ ...packed, ...fields }, null, 2)}\n`);
}

/** Refuses `npm publish` of the folder, which would give the registry the checkout's package.json. */
function prepublishOnly() {
  throw new Error("publish with the task: deno task publish");
}

/** Puts the checkout's package.json back. */
function postpack() {
  if (existsSync(SET_ASIDE)) renameSync(SET_ASIDE, MANIFEST);
}

/** Lets Deno run the examples on the installed packages. Without this file, `examples/deno.jsonc` downloads them. */
function configureExamples() {
  const { hono, zod } = readManifest().devDependencies;
  const config = {
    links: [".."],
    imports: { zod: `npm:zod@${zod}` },
    // A linked clone asks for Hono 4.
    scopes: Object.fromEntries(
      ["../runtime/", "../web/", "../edge/"].map((folder) => [folder, { hono: `npm:hono@${hono}` }]),
    ),
    nodeModulesDir: "manual",
    lock: false,
    fmt: { lineWidth: 110 },
    workspace: ["./legacy"],
  };
  writeFileSync(join(ROOT, "examples", "deno.json"), `${JSON.stringify(config, null, 2)}\n`);
}

/** The runtimes and other large programs are no dev dependencies, as npm downloads those for each install from git. */
function installPrograms() {
  const programs = Object.entries(readManifest().devPrograms).map(([name, version]) => `${name}@${version}`);
  run(ROOT, "npm", [...NPM_INSTALL, ...programs]);
}

/** Builds `dist/` and `llms.txt`. A fresh clone and a git install by Bun lack the tools, so they build in a copy that gets them. */
function build() {
  if (existsSync(join(ROOT, "node_modules", "typescript"))) return buildFrom(ROOT);
  const copy = mkdtempSync(join(tmpdir(), "muon-build-"));
  try {
    const filter = (/** @type {string} */ path) => !/^(?:\.git|node_modules)$/.test(basename(path));
    cpSync(ROOT, copy, { recursive: true, filter });
    const manifest = readManifest();
    const devDependencies = Object.fromEntries(
      Object.entries(manifest.devDependencies).filter(([name]) =>
        BUILD_TOOLS.test(name) || name in manifest.peerDependencies
      ),
    );
    writeFileSync(join(copy, "package.json"), JSON.stringify({ ...manifest, devDependencies, scripts: {} }));
    if (bun === undefined) run(copy, "npm", [...NPM_INSTALL, "--ignore-scripts"]);
    else run(copy, bun, ["install", "--ignore-scripts"]);
    buildFrom(copy);
  } finally {
    rmSync(copy, { recursive: true, force: true });
  }
}

/** @param {string} folder Has the sources and the tools. */
function buildFrom(folder) {
  const loader = bun === undefined ? ["--import", "tsx"] : [];
  run(folder, bun ?? process.execPath, [...loader, "tools/build/main.ts", join(ROOT, "dist")]);
  run(folder, bun ?? process.execPath, [...loader, "tools/site/write_llms.ts", join(ROOT, "llms.txt")]);
}

/** @returns {Record<string, Record<string, string>>} */
function readManifest() {
  return JSON.parse(readFileSync(MANIFEST, "utf8"));
}

/**
 * Runs a program. Its output goes to stderr, as `npm pack` prints the name of the file to stdout.
 *
 * @param {string} cwd
 * @param {string} program
 * @param {string[]} args
 */
function run(cwd, program, args) {
  const shell = program === "npm" && process.platform === "win32";
  const { status, error } = spawnSync(program, args, { cwd, shell, stdio: ["ignore", 2, 2] });
  if (status !== 0) throw new Error(`${program} ${args.join(" ")} failed: ${error?.message ?? "see above"}`);
}

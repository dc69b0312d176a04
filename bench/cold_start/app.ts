/**
 * Makes the apps that are started: each a folder of its own with its packages, as npm would have installed them.
 *
 * @module
 */
import { build, stop, transform } from "esbuild";
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { cp, mkdir, readFile, symlink, writeFile } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { promisify } from "node:util";
import { binaryOf, ROOT, type Runtime } from "../../tools/runtimes.ts";
import { settings } from "../load.ts";
import { install } from "../install.ts";

const exec = promisify(execFile);

/**
 * How an app is shipped. `package`: a file beside its `node_modules`. `bundle`: one minified file. `binary`: one file with Bun
 * and bytecode, as the `build` script of `muon new` makes it. `plain`: a binary without bytecode.
 */
export type Form = "package" | "bundle" | "binary" | "plain";

const BUN_FLAGS: Readonly<Partial<Record<Form, readonly string[]>>> = {
  bundle: ["--minify"],
  binary: ["--compile", "--bytecode", "--splitting", "--format=esm"],
  plain: ["--compile"],
};

const own = (name: string): string => `node_modules/${name}`;
const ofPeers = (name: string): string => `bench/peers/node_modules/${name}`;

/** What each app takes from where. */
const PACKAGES: Readonly<Record<string, readonly string[]>> = {
  muon: ["hono", "cbor-x", "ws", "zod"].map(own),
  hono: [own("zod"), ...["hono", "@hono/node-server"].map(ofPeers)],
  nest: [own("zod"), ...["@nestjs/common", "@nestjs/core", "@nestjs/microservices"].map(ofPeers)],
  moleculer: [ofPeers("moleculer")],
};

/**
 * Makes an app, muon as `tools/build/main.ts` makes it for npm.
 *
 * @param name A file of `apps/`, without its ending.
 * @param options `form`; `directory`: where, an empty folder; `runtime`: what it is for; `source`: generated
 * TypeScript in place of that file.
 * @returns The file to start. It is JavaScript, or compiled already, so that no runtime compiles TypeScript.
 */
export async function makeApp(
  name: string,
  { form, directory, runtime, source }: {
    readonly form: Form;
    readonly directory: string;
    readonly runtime: Runtime;
    readonly source?: string | undefined;
  },
): Promise<string> {
  const modules = join(directory, "node_modules");
  if (name !== "muon") await install("peers");
  for (const from of PACKAGES[name]!) {
    const to = join(modules, from.slice(from.lastIndexOf("node_modules/") + "node_modules/".length));
    await mkdir(dirname(to), { recursive: true });
    await symlink(join(ROOT, from), to);
  }
  if (name === "muon") await installMuon(modules);
  await writeFile(join(directory, "package.json"), `{ "type": "module" }`);

  const file = join(directory, "main.js");
  const text = source ?? await readFile(join(ROOT, "bench", "cold_start", "apps", `${name}.ts`), "utf8");
  try {
    if (form === "package") {
      const { code } = await transform(text, { loader: "ts", format: "esm", target: "node26" });
      await writeFile(file, code);
    } else {
      const entry = join(directory, `${name}.ts`);
      await writeFile(entry, text);
      await bundle(entry, { file, form, runtime, whole: name === "muon" });
    }
  } finally {
    await stop();
  }
  return file;
}

/** Where the checkout has the tool that builds the package, and where an earlier commit may have it. */
const BUILD_TOOLS = ["tools/build/main.ts", "tools/build.ts"];

/** Copies the built package into a folder `node_modules`. The first variant of a question builds the package. */
export async function installMuon(modules: string): Promise<void> {
  const home = join(modules, "@muon", "muon");
  // With `--against`, the variants come from two trees.
  const built = join(settings().shared, `dist-${basename(ROOT)}`);
  if (!existsSync(built)) {
    const tool = BUILD_TOOLS.map((path) => join(ROOT, path)).find((path) => existsSync(path))!;
    await exec(binaryOf("deno"), ["run", "-A", "--no-check", "--quiet", tool, built]);
  }
  await cp(built, join(home, "dist"), { recursive: true });
  await cp(join(ROOT, "package.json"), join(home, "package.json"));
}

/** Puts an app into one file as docs/guides/single_file.md says: Deno's as Node's, Bun's by Bun itself. */
async function bundle(
  entry: string,
  { file, form, runtime, whole }: {
    readonly file: string;
    readonly form: Form;
    readonly runtime: Runtime;
    readonly whole: boolean;
  },
): Promise<void> {
  // Elsewhere Hono serves by itself: its adapter for Node would only make the start slower.
  // nsqjs has a native addon.
  const external = whole || runtime === "node" ? ["nsqjs"] : ["nsqjs", "@hono/node-server"];
  if (runtime === "bun") {
    const outside = external.map((one) => `--external=${one}`);
    const script = ["build", "--target=bun", ...BUN_FLAGS[form]!, ...outside, entry, "--outfile", file];
    await exec(binaryOf("bun"), script);
    return;
  }
  const require =
    `const require = globalThis.process.getBuiltinModule("module").createRequire(import.meta.url);`;
  await build({
    entryPoints: [entry],
    outfile: file,
    bundle: true,
    minify: true,
    platform: "node",
    format: "esm",
    target: "node26",
    external,
    // `ws` is CommonJS, and asks for Node's modules by `require`.
    banner: whole ? { js: require } : {},
    logLevel: "silent",
  });
}

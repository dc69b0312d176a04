/**
 * A user's project outside of the checkout, in which tests type the commands of the docs.
 *
 * @module
 */

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { cp, mkdir, mkdtemp, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { delimiter, dirname, join } from "node:path";
import process from "node:process";
import { binaryOf, ROOT, RUNTIMES } from "../../tools/runtimes.ts";
import { type Spawned, type SpawnOptions, spawnProgram } from "./processes.ts";
import { builtPackage } from "./package.ts";
import { blocksOf } from "./snippets.ts";

/** Returns the first code block of a page that contains a text. */
export async function blockWith(page: string, text: string): Promise<string> {
  const block = blocksOf(await readFile(join(ROOT, page), "utf8")).find(({ code }) => code.includes(text));
  assert.ok(block, `${page} has no block with "${text}"`);
  return block.code;
}

/** A folder with its own registry and data. The pinned runtimes and pnpm are on its PATH. */
export class Project implements AsyncDisposable {
  /** Contains the project's folder. */
  readonly parent: string;
  readonly folder: string;

  constructor(parent: string) {
    this.parent = parent;
    this.folder = join(parent, "app");
  }

  /** Creates a project with the files of an example, and with an empty package.json unless it has a `denoJson`. */
  static async of(example: string, denoJson?: string): Promise<Project> {
    const project = new Project(await mkdtemp(join(tmpdir(), "muon-project-")));
    const bin = join(project.parent, "path");
    await mkdir(bin);
    for (const runtime of RUNTIMES) await symlink(binaryOf(runtime), join(bin, runtime));
    for (const name of ["bunx", "pnpm", "esbuild"]) {
      await symlink(join(ROOT, "node_modules", ".bin", name), join(bin, name));
    }
    await cp(join(ROOT, "examples", example), project.folder, { recursive: true });
    await project.write(
      denoJson === undefined ? "package.json" : "deno.json",
      denoJson ?? `{ "type": "module" }`,
    );
    return project;
  }

  /** Puts the built package into `node_modules`, and links packages of the checkout there unless it has them. */
  async link(packages: readonly string[]): Promise<void> {
    const modules = join(this.folder, "node_modules");
    await cp((await builtPackage()).home, join(modules, "@muon", "muon"), { recursive: true });
    for (const name of ["hono", "ws", ...packages].filter((name) => !existsSync(join(modules, name)))) {
      await mkdir(dirname(join(modules, name)), { recursive: true });
      await symlink(join(ROOT, "node_modules", name), join(modules, name), "junction");
    }
  }

  /** Installs Kafka's client with npm. A link would not do: Bun applies `paths` only to files inside the project. */
  async installKafka(): Promise<void> {
    const { devDependencies } = JSON.parse(await readFile(join(ROOT, "package.json"), "utf8"));
    await this.sh(`npm install @platformatic/kafka@${devDependencies["@platformatic/kafka"]}`);
    await this.write("tsconfig.json", await blockWith("docs/guides/single_file.md", "wasm-utils"));
  }

  write(name: string, text: string): Promise<void> {
    return writeFile(join(this.folder, name), text);
  }

  /** Runs commands, which must succeed, and returns what they printed. */
  async sh(script: string, options?: SpawnOptions): Promise<string> {
    await using shell = this.#shell(script, options);
    assert.equal(await shell.exited, 0, `${script}\n${shell.stdout}${shell.stderr}`);
    return shell.stdout;
  }

  /** Starts one program. */
  start(command: string, options?: SpawnOptions): Spawned {
    return this.#shell(`exec ${command}`, options);
  }

  /** Runs the greeter's service and client. `run`: the command before the file's name. */
  async assertGreets(run: string): Promise<void> {
    await using service = this.start(`${run} main.ts`);
    await service.ready(/muon: greeter 1\.0\.0/);
    assert.equal(await this.sh(`${run} client.ts`), "Hello John\n1\n2\n3\npublished, accepted by 1\n");
  }

  /** Runs `muon new` and the next steps that it prints, up to `muon dev`, then the new project's test. */
  async assertCreates(muon: string, runtime: string): Promise<void> {
    // Beside this project, so that the new one cannot use its packages.
    const printed = await this.sh(`${muon} new ${runtime} --runtime ${runtime}`, { cwd: this.parent });
    const [, steps] = /^Next: +(.*) dev$/m.exec(printed)!;
    const test = { node: "npm test", bun: "bun run test", deno: "deno check && deno task test" }[runtime];
    const cwd = join(this.parent, runtime);
    const inner = 'import { test } from "node:test"; test("a", () => console.log("a test in src"));';
    await this.sh(`grep -qx .env .gitignore && mkdir -p src/a && echo '${inner}' > src/a/a.test.ts`, { cwd });
    const output = await this.sh(`${steps} openapi main.ts && ${test} && grep ' check ' README.md | sh -e`, {
      cwd: this.parent,
    });
    assert.match(output, /Greets by name[^]*a test in src[^]*breaks no caller/);
    const tsc = `"${join(ROOT, "node_modules", ".bin", "tsc")}" -p . --listFiles`;
    if (runtime !== "deno") assert.match(await this.sh(tsc, { cwd }), /a\.test\.ts/);
    if (runtime !== "bun") return;
    await this.sh("bun run build", { cwd });
    await using binary = this.#shell(`exec dist/${runtime}`, { cwd });
    await binary.ready(/muon: bun 0\.1\.0/);
    assert.match(await this.sh("bunx --bun muon call bun hello name=John", { cwd }), /Hello John/);
  }

  #shell(script: string, { cwd = this.folder, env }: SpawnOptions = {}): Spawned {
    return spawnProgram("sh", {
      args: ["-ec", `unset TSX_TSCONFIG_PATH\n${script}`],
      cwd,
      env: {
        PATH: [join(this.parent, "path"), process.env.PATH].join(delimiter),
        TMPDIR: this.parent,
        XDG_RUNTIME_DIR: this.parent,
        XDG_STATE_HOME: join(this.parent, "state"),
        npm_config_prefer_offline: "true",
        npm_config_audit: "false",
        ...env,
      },
    });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return rm(this.parent, { recursive: true, force: true });
  }
}

/**
 * A machine that has one runtime, git and a shell.
 *
 * @module
 */

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, readdir, realpath, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import process from "node:process";
import { which } from "../../tools/programs.ts";
import { binaryOf, type Runtime } from "../../tools/runtimes.ts";
import { Spawned } from "./processes.ts";

/** The variables with which the npx that starts the tests would tell Bun of a Node. */
const OF_NPX = /^(?:NODE|npm_node_execpath|npm_execpath|npm_command|npm_config_(?:user_agent|local_prefix))$/;

/** Runs commands in a folder of its own, with its own registry, data and cache of Deno. */
export class OneRuntime implements AsyncDisposable {
  readonly #root: string;
  /** The working directory. */
  readonly folder: string;

  constructor(root: string) {
    this.#root = root;
    this.folder = join(root, "work");
  }

  static async of(runtime: Runtime): Promise<OneRuntime> {
    const machine = new OneRuntime(await mkdtemp(join(tmpdir(), "muon-one-runtime-")));
    const bin = join(machine.#root, "bin");
    for (const folder of [bin, machine.folder]) await mkdir(folder);
    await symlink(binaryOf(runtime), join(bin, runtime));
    if (runtime === "bun") await symlink(binaryOf(runtime), join(bin, "bunx"));
    // npm belongs to Node. It starts through env, and clones with `git submodule`, whose script needs the other three.
    const ofNpm = ["npm", "npx", "env", "basename", "sed", "uname"];
    for (const name of ["git", "sh", ...runtime === "node" ? ofNpm : []]) {
      await symlink(await realpath(which(name, process.env.PATH!.split(delimiter))!), join(bin, name));
    }
    return machine;
  }

  /** Runs commands, and returns what they have printed on stdout. */
  async sh(script: string, { code = 0, cwd = this.folder } = {}): Promise<string> {
    await using shell = this.#shell(script, { cwd });
    assert.equal(await shell.exited, code, `${script}\n${shell.stdout}${shell.stderr}`);
    return shell.stdout;
  }

  /** Starts a server. Disposing it signals its whole process group, as Ctrl-C does, because `npx` passes no signal on. */
  start(command: string, { cwd = this.folder } = {}): Spawned {
    const server = this.#shell(command, { cwd });
    const stop = async (): Promise<void> => {
      try {
        process.kill(-server.pid, "SIGTERM");
      } catch {
        // It has ended by itself.
      }
      await server.exited;
    };
    return Object.assign(server, { [Symbol.asyncDispose]: stop });
  }

  #shell(script: string, { cwd }: { readonly cwd: string }): Spawned {
    const root = this.#root;
    const env = {
      ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !OF_NPX.test(name))),
      PATH: join(root, "bin"),
      DENO_DIR: join(root, "deno"),
      DENO_NO_UPDATE_CHECK: "1",
      DO_NOT_TRACK: "1",
      MUON_LOG_FORMAT: "text",
      NO_COLOR: "1",
      TMPDIR: root,
      TSX_TSCONFIG_PATH: undefined,
      XDG_RUNTIME_DIR: root,
      XDG_STATE_HOME: join(root, "state"),
      npm_config_prefer_offline: "true",
      npm_config_audit: "false",
    };
    return new Spawned(script, spawn(join(root, "bin", "sh"), ["-ec", script], { cwd, env, detached: true }));
  }

  /** Returns the packages that Deno has downloaded, with their versions. */
  async denoPackages(): Promise<string[]> {
    const cache = join(this.#root, "deno", "npm");
    const files = existsSync(cache) ? await readdir(cache, { recursive: true }) : [];
    return files.flatMap((file) =>
      /^[^/]+\/((?:@[^/]+\/)?[^/]+\/\d[^/]*)\/package\.json$/.exec(file)?.[1] ?? []
    );
  }

  [Symbol.asyncDispose](): Promise<void> {
    return rm(this.#root, { recursive: true, force: true });
  }
}

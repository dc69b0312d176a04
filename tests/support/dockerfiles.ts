/**
 * The Dockerfile of `muon new`, without Docker. An image is a folder that stands for the root of its file system.
 *
 * @module
 */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { chmod, cp, mkdir, mkdtemp, readFile, symlink, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import process from "node:process";
import { binaryOf, type Runtime } from "../../tools/runtimes.ts";
import { type Spawned, spawnProgram } from "./processes.ts";
import type { Project } from "./project.ts";

/** How to start a container. */
export interface ContainerOptions {
  /** Replace the image's `CMD`. @default {that line applies} */
  readonly args?: readonly string[];
  /** Replaces its `ENTRYPOINT` and `CMD`, as `exec` does. @default {those lines apply} */
  readonly command?: readonly string[];
  /** Added to its `ENV`. @default {none} */
  readonly env?: Readonly<Record<string, string>>;
  /** A command that runs as root, and starts the container. @default {none} */
  readonly within?: readonly string[];
}

/** A built image. */
export interface Image {
  /** The folder that stands for `/`. */
  readonly root: string;
  /** Starts a container as the image's `USER`, who can write only to `/state` and `/tmp`. */
  run(options?: ContainerOptions): Spawned;
}

/** Runs the steps of the Dockerfile in a folder. The runtime of its `FROM` is the only program of the image. */
export async function buildImage(project: Project, context: string): Promise<Image> {
  const root = await mkdtemp(join(project.parent, "image-"));
  const [cwd, bin, tmp] = [join(root, "app"), join(root, "bin"), join(root, "tmp")];
  for (const folder of [cwd, bin, tmp]) await mkdir(folder);
  for (const folder of [project.parent, root]) await chmod(folder, 0o755);
  await chmod(tmp, 0o1777);
  // Deno's image has this variable.
  const variables: Record<string, string> = { DENO_DIR: join(root, "deno-dir"), DENO_NO_UPDATE_CHECK: "1" };
  const settings: Record<string, string> = {};
  const dockerfile = await readFile(join(context, "Dockerfile"), "utf8");
  for (const line of dockerfile.split("\n").filter((line) => /^[^#]/.test(line))) {
    const [, step, rest] = /^(\w+) (.*)$/.exec(line.replaceAll("/state", join(root, "state")))!;
    if (step === "FROM") {
      const runtime = /node|bun|deno/.exec(rest!)![0] as Runtime;
      await cp(binaryOf(runtime), join(bin, runtime), { dereference: true });
      if (runtime === "bun") await symlink("bun", join(bin, "bunx"));
    } else if (step === "RUN") {
      assert.equal(settings.USER, undefined, "only root's steps are supported");
      await project.sh(process.getuid!() === 0 ? rest! : rest!.replace(/ && chown .*/, ""), {
        cwd,
        env: variables,
      });
    } else if (step === "ENV") variables[rest!.split("=")[0]!] = rest!.split("=")[1]!;
    else if (line === "COPY . .") await copyContext(context, cwd);
    else if (line !== "WORKDIR /app") {
      assert.match(step!, /^(USER|ENTRYPOINT|CMD)$/);
      settings[step!] = rest!;
    }
  }
  await writeFile(join(root, "config.json"), JSON.stringify({ settings, variables }));
  return imageAt(root);
}

/** Returns an image that {@link buildImage} has built, also in another process. */
export function imageAt(root: string): Image {
  const [cwd, bin, tmp] = [join(root, "app"), join(root, "bin"), join(root, "tmp")];
  const { settings, variables } = JSON.parse(readFileSync(join(root, "config.json"), "utf8"));
  const [user, group] = settings.USER!.split(":");
  assert.ok(Number(user) > 0, "Kubernetes can check only a numeric user");
  const asUser = process.getuid!() === 0
    ? ["setpriv", `--reuid=${user}`, `--regid=${group}`, "--clear-groups"]
    : [];
  return {
    root,
    run({ args = JSON.parse(settings.CMD!), command, env, within = [] } = {}) {
      const all = {
        PATH: bin,
        HOME: "/",
        TMPDIR: tmp,
        NO_COLOR: "1",
        DO_NOT_TRACK: "1",
        ...variables,
        ...env,
      };
      const [file, ...words] = [
        ...[...within, ...asUser, "env", "-i", ...Object.entries(all).map((pair) => pair.join("="))],
        ...command ?? [...JSON.parse(settings.ENTRYPOINT!), ...args],
      ];
      return spawnProgram(file, { args: words, cwd });
    },
  };
}

/** Copies what `.dockerignore` does not name. Its patterns are taken to match at every depth. */
async function copyContext(context: string, to: string): Promise<void> {
  const lines = (await readFile(join(context, ".dockerignore"), "utf8")).match(/^[^#\n].*/gm)!;
  const patterns = lines.map((line) => line.replace("**/", "").replaceAll(".", "\\.").replaceAll("*", ".*"));
  const ignored = new RegExp(`^(?:${patterns.join("|")})$`);
  await cp(context, to, { recursive: true, filter: (path) => !ignored.test(basename(path)) });
}

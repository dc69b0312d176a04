/**
 * Installs servers and tools that Debian does not have, into a cache outside of the tree: `$XDG_CACHE_HOME/muon`.
 *
 * @module
 */

import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { buildGo } from "../../tests/interop/go.ts";
import { lockFile } from "../../tests/support/claim.ts";
import { findProgram, pathOf, type ProgramName, PROGRAMS } from "../programs.ts";
import type { Program } from "./servers.ts";

/**
 * Returns the path of a program, and installs it first if it has a `source`.
 *
 * @throws {Error} If it is missing and cannot be installed.
 */
export function installed(name: ProgramName): string {
  const { program, source }: Program = PROGRAMS[name];
  if (source === undefined || findProgram(name) !== undefined) return pathOf(name);
  if ("go" in source) return buildGo(source.go, source.main);
  if ("crate" in source) return join(fromCrate(source.crate), "bin", program);
  return "conda" in source ? join(fromConda(source.conda), "bin", program) : fromMaven(source.maven);
}

/**
 * Installs a package of conda-forge, such as `consul=1.7.3`. Returns its prefix.
 *
 * @param platform For example `win-64`. @default {that of this machine}
 */
export function fromConda(spec: string, platform?: string): string {
  return cached(`conda-${spec}${platform ?? ""}`, (folder) => {
    run(pathOf("micromamba"), [
      "create",
      "-qy",
      "-p",
      folder,
      "--override-channels",
      "-c",
      "conda-forge",
      ...platform === undefined ? [] : ["--platform", platform],
      spec,
    ]);
  });
}

/**
 * Downloads artifacts, each as `group:name:version`, and all that they need. One with a further `:classifier` is a jar
 * that has all it needs. Returns the folder of the jars.
 */
export function fromMaven(artifacts: readonly string[]): string {
  return cached(`maven-${artifacts.join("+")}`, (folder) => {
    const dependencies = artifacts.map((artifact) => `<dependency>${coordinates(artifact)}</dependency>`);
    mkdirSync(folder);
    writeFileSync(
      join(folder, "pom.xml"),
      `<project><modelVersion>4.0.0</modelVersion>${coordinates("muon:server:1")}` +
        `<dependencies>${dependencies.join("")}</dependencies></project>`,
    );
    run(pathOf("maven"), [
      "--batch-mode",
      "--quiet",
      "-f",
      folder,
      "dependency:copy-dependencies",
      `-DoutputDirectory=${folder}`,
    ]);
  });
}

/** Builds a crate, such as `denokv@0.14.0`, without optimizations, which would take much longer. Returns its prefix. */
function fromCrate(spec: string): string {
  return cached(`crate-${spec}`, (folder) => {
    run(pathOf("cargo"), ["install", "--quiet", "--locked", "--debug", "--root", folder, spec]);
  });
}

/** Installs a package of npm, such as `semver@7.8.6`, without its scripts. Returns the `node_modules` that has it. */
export function fromNpm(spec: string): string {
  const prefix = cached(`npm-${spec}`, (folder) => {
    console.error(`Installing ${spec} into ${folder}.`);
    run("npm", ["install", `--prefix=${folder}`, "--ignore-scripts", "--no-audit", "--no-fund", spec]);
  });
  return join(prefix, "node_modules");
}

/** Installs packages of PyPI, such as `pika==1.5.2`. Returns their folder, for `PYTHONPATH`. */
export function fromPypi(specs: readonly string[]): string {
  return cached(`pypi-${specs.join("+")}`, (folder) => {
    const flags = ["--quiet", "--disable-pip-version-check", "--only-binary=:all:", `--target=${folder}`];
    run(pathOf("python"), ["-m", "pip", "install", ...flags, ...specs]);
  });
}

/** Unpacks a package of npm alone, also one for another system. Returns its folder. */
export function unpackedFromNpm(spec: string): string {
  return cached(`npm-unpacked-${spec}`, (folder) => {
    mkdirSync(folder);
    run("npm", ["pack", "--pack-destination", folder, spec]);
    const archive = join(folder, readdirSync(folder)[0]!);
    run("tar", ["xf", archive, "-C", folder, "--strip-components=1"]);
    rmSync(archive);
  });
}

/** Installs several packages of npm side by side, without their scripts. Returns the folder that has their `node_modules`. */
export function npmProject(dependencies: Readonly<Record<string, string>>): string {
  const manifest = JSON.stringify({ type: "module", dependencies });
  return cached(
    `npm-project-${createHash("sha256").update(manifest).digest("hex").slice(0, 12)}`,
    (folder) => {
      mkdirSync(folder);
      writeFileSync(join(folder, "package.json"), manifest);
      run("npm", [
        "install",
        `--prefix=${folder}`,
        "--ignore-scripts",
        "--legacy-peer-deps",
        "--no-audit",
        "--no-fund",
      ]);
    },
  );
}

function coordinates(artifact: string): string {
  const [group, name, version, classifier] = artifact.split(":");
  const alone = `<classifier>${classifier}</classifier>` +
    "<exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>";
  return `<groupId>${group}</groupId><artifactId>${name}</artifactId><version>${version}</version>` +
    (classifier === undefined ? "" : alone);
}

/** A prefix of conda cannot be moved, so a folder is filled in place, and marked when it is complete. */
function cached(name: string, fill: (folder: string) => void): string {
  const cache = join(process.env.XDG_CACHE_HOME || join(homedir(), ".cache"), "muon");
  const folder = join(cache, name.replace(/[^\w.+-]/g, "-"));
  const complete = join(folder, ".complete");
  if (existsSync(complete)) return folder;
  mkdirSync(cache, { recursive: true });
  // On a fresh machine, several programs ask at once. Each would delete what another is still filling.
  using _ = lockFile(join(cache, "install.lock"));
  if (existsSync(complete)) return folder;
  rmSync(folder, { recursive: true, force: true });
  fill(folder);
  writeFileSync(complete, "");
  return folder;
}

function run(program: string, args: readonly string[]): void {
  try {
    execFileSync(program, args, { encoding: "utf8", stdio: ["ignore", "pipe", "pipe"] });
  } catch (error) {
    const { stdout, stderr } = error as { readonly stdout?: string; readonly stderr?: string };
    throw new Error(`${[program, ...args].join(" ")} failed: ${`${stdout ?? ""}${stderr ?? ""}` || error}`);
  }
}

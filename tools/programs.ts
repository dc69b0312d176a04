/**
 * The programs that tests need besides Node and npm, and how a test says so.
 *
 * ```ts
 * test("installs from a git URL", { skip: without("git") }, async () => { … });
 * ```
 *
 * @module
 */

import { spawnSync } from "node:child_process";
import { appendFileSync, existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import process from "node:process";
import { type Program, SERVERS } from "./servers/servers.ts";
import "./test/without_runner.ts";

/** All programs, by the name that tests use. */
export const PROGRAMS = {
  ...SERVERS,
  bash: { program: "bash", debian: "bash" },
  cargo: { program: "cargo", hint: "Rust, from rustup.rs" },
  chromium: { program: "chromium", debian: "chromium" },
  curl: { program: "curl", debian: "curl" },
  fish: { program: "fish", debian: "fish" },
  git: { program: "git", debian: "git" },
  go: {
    program: "go",
    hint: "Go 1.27 or later, from go.dev/dl",
    works: (path) => Number(/go1\.(\d+)/.exec(outputOf(path, "env", "GOVERSION") ?? "")?.[1]) >= 24,
  },
  java: { program: "java", debian: "default-jre-headless" },
  maven: { program: "mvn", hint: "Maven, and Java 25 or later" },
  micromamba: { program: "micromamba", hint: "micromamba, from conda-forge" },
  namespaces: {
    program: "unshare",
    debian: "iproute2 util-linux",
    hint: "root on Linux, with the right to create network namespaces",
    works: (path) => outputOf(path, "-n", "sh", "-c", "ip link set lo up && nsenter -V") !== undefined,
  },
  nginx: { program: "nginx", debian: "nginx-light" },
  pgbouncer: { program: "pgbouncer", debian: "pgbouncer" },
  python: { program: "python3", debian: "python3" },
  script: {
    program: "script",
    debian: "bsdutils",
    works: (path) => outputOf(path, "--version")?.includes("util-linux") ?? false,
  },
  // Only long tests use these two, so they name no package for `.ci/setup` to install.
  wine: { program: "wine", hint: "Debian: apt-get install --no-install-recommends wine wine64" },
  mingw: { program: "x86_64-w64-mingw32-ld", hint: "Debian: apt-get install binutils-mingw-w64-x86-64" },
  zsh: { program: "zsh", debian: "zsh" },
} satisfies Readonly<Record<string, Program>>;

/** The name of a program or server. */
export type ProgramName = keyof typeof PROGRAMS;

/** Whether the runner hides all programs, also those outside of `PATH`. */
const BARE = process.env.MUON_TEST_BARE === "true";

/** Whether a missing program makes its tests fail. */
const REQUIRED = !BARE && [process.env.CI, process.env.MUON_REQUIRE_BACKENDS]
  .some((value) => !["", "0", "false", undefined].includes(value));

/**
 * For the `skip` of a test: which of its programs are missing, or `false`. If `CI` or `MUON_REQUIRE_BACKENDS` is set,
 * it is always `false`, so that the test fails.
 */
export function without(...names: readonly ProgramName[]): string | false {
  const { MUON_TEST_PATH, MUON_TEST_MISSING } = process.env;
  // In CI, the runner holds back the machine's PATH until a file asks for a program.
  if (MUON_TEST_PATH !== undefined) process.env.PATH = MUON_TEST_PATH;
  const missing = REQUIRED ? [] : names.flatMap(missingFor);
  if (MUON_TEST_MISSING !== undefined) appendFileSync(MUON_TEST_MISSING, `${missing.join("\n")}\n`);
  return missing.length > 0 && missing.map(explainMissing).join("; ");
}

/**
 * Returns the path of a program.
 *
 * @throws {Error} If it is missing. The message says how to install it.
 */
export function pathOf(name: ProgramName): string {
  const path = findProgram(name);
  if (path === undefined) throw new Error(explainMissing(name));
  return path;
}

/** Returns the path of a program, or `undefined` if tests cannot use it. */
export function findProgram(name: ProgramName): string | undefined {
  const { program, folders, works }: Program = PROGRAMS[name];
  const { PATH = "", MUON_TEST_PATH = PATH } = process.env;
  if (BARE || PATH !== MUON_TEST_PATH) return undefined;
  // The folders first: what PATH has may be a link, and a server may need what is beside its program.
  // Debian has some servers in /usr/sbin, which is only in root's PATH.
  const path = which(program, [...folders?.() ?? [], ...PATH.split(delimiter), "/usr/sbin"]);
  return path !== undefined && (works?.(path) ?? true) ? path : undefined;
}

/** Returns the path of a file in the first of the folders that has it. */
export function which(file: string, folders: readonly string[]): string | undefined {
  const name = process.platform === "win32" ? `${file}.exe` : file;
  return folders.map((folder) => join(folder, name)).find((path) => existsSync(path));
}

/** Returns the Debian packages that have these programs. */
export function debianPackages(names: readonly ProgramName[]): string[] {
  return [...new Set(names.flatMap((name) => (PROGRAMS[name] as Program).debian?.split(" ") ?? []))];
}

/** Returns what is missing: the program, or the one that would install it. */
function missingFor(name: ProgramName): ProgramName[] {
  if (findProgram(name) !== undefined) return [];
  const { source }: Program = PROGRAMS[name];
  if (source === undefined) return [name];
  if ("crate" in source) return missingFor("cargo");
  return missingFor("go" in source ? "go" : "conda" in source ? "micromamba" : "maven");
}

function explainMissing(name: ProgramName): string {
  const { debian, hint }: Program = PROGRAMS[name];
  const advice = [hint, debian && `Debian: apt-get install --no-install-recommends ${debian}`];
  return `missing: ${name} (${advice.filter(Boolean).join("; ")})`;
}

/** What a program prints, or `undefined` if it fails. */
function outputOf(file: string, ...args: string[]): string | undefined {
  const { status, stdout } = spawnSync(file, args, { encoding: "utf8" });
  return status === 0 ? stdout : undefined;
}

/**
 * Generates a project, checks all of it with the compiler, and then edits it with the language server.
 *
 *   load.ts classes|contracts|trpc|orpc|plain
 */
import { execFile } from "node:child_process";
import { mkdir, symlink, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import process from "node:process";
import { promisify } from "node:util";
import { ROOT } from "../../tools/runtimes.ts";
import { installMuon } from "../cold_start/app.ts";
import { measure, settings } from "../load.ts";
import { median } from "../report.ts";
import { usageOf } from "../server_cpu.ts";
import { Editor } from "./editor.ts";
import { type Library, memberOf, projectOf, servicesFor } from "./project.ts";

/** The native compiler itself, without the script that starts it. */
const COMPILER = join(
  ROOT,
  `node_modules/@typescript/typescript-${process.platform}-${process.arch}/lib`,
  process.platform === "win32" ? "tsc.exe" : "tsc",
);
/** How often each edit is made. The first time loads the project, and does not count. */
const EDITS = 4;

const library = process.argv[2] as Library;
const { calls: methods, directory: root } = settings();
const files = projectOf(library, methods);
for (const [path, text] of files) {
  await mkdir(dirname(join(root, path)), { recursive: true });
  await writeFile(join(root, path), text);
}
await install(join(root, "node_modules"));
await measure(async () => ({ ...await check(), ...await edit() }));

async function install(modules: string): Promise<void> {
  await mkdir(modules);
  for (const name of ["zod", "hono", "@types"]) {
    await symlink(join(ROOT, "node_modules", name), join(modules, name));
  }
  if (library === "classes" || library === "contracts") await installMuon(modules);
  else if (library !== "plain") {
    await symlink(join(ROOT, "bench/peers/node_modules", `@${library}`), join(modules, `@${library}`));
  }
}

async function check(): Promise<Record<string, number>> {
  const before = usageOf(process).cpu;
  const { stdout } = await promisify(execFile)(COMPILER, [
    "--checkers",
    "1",
    "-p",
    root,
    "--extendedDiagnostics",
  ])
    .catch((error) => Promise.reject(new Error(`The project does not compile: ${error.stdout || error}`)));
  return {
    check: (usageOf(process).cpu - before) / 1_000_000,
    instantiations: Number(/Instantiations: +(\d+)/.exec(stdout)![1]),
  };
}

/** Edits the last service, which depends on the longest chain of others. */
async function edit(): Promise<Record<string, number>> {
  const s = servicesFor(methods) - 1;
  const [caller, service, schemas] = [
    `app/use${s}.ts`,
    `services/s${s}/service.ts`,
    `services/s${s}/schemas.ts`,
  ];
  using editor = await Editor.open(COMPILER, root);
  const write = (path: string, change = (text: string) => text) =>
    editor.write(join(root, path), change(files.get(path)!));
  const times: Record<string, number[]> = {};
  const time = async (name: string, expected: string, ask: () => Promise<unknown>) => {
    const before = editor.cpu;
    const answer = JSON.stringify(await ask());
    (times[name] ??= []).push(editor.cpu - before);
    if (!answer.includes(expected)) throw new Error(`${name}: ${expected} is not in ${answer.slice(0, 400)}`);
  };
  for (const path of [caller, service, schemas]) write(path);
  for (let n = 0; n < EDITS; n++) {
    await time("completion", `key${s}_${3 * n}`, () => {
      const typed = `await ${memberOf(library, `c${s}`, 3 * n)}({ `;
      write(caller, (text) => `${text}${typed} });\n`);
      const line = files.get(caller)!.split("\n").length - 1;
      return editor.complete(join(root, caller), { line, character: typed.length });
    });
    await time("service", `typo${n}`, () => {
      write(service, (text) => text.replace("input.note", `input.typo${n}`));
      return editor.errors(join(root, service));
    });
    await time("caller", `added${n}`, () => {
      write(schemas, (text) => text.replace(`key${s}_${n}:`, `added${n}: z.string(), key${s}_${n}:`));
      return editor.errors(join(root, caller));
    });
  }
  return Object.fromEntries(Object.entries(times).map(([name, all]) => [name, median(all.slice(1))]));
}

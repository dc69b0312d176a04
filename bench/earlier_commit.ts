/**
 * Measures the muon of an earlier commit by turns with the checkout's: `--against COMMIT`.
 *
 * @module
 */
import { cpSync, mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { addMovedEntries, addMovedModules, hasCommit, linkPackages, unpack } from "../tools/releases.ts";
import { ROOT } from "../tools/runtimes.ts";
import type { Question, Variant } from "./question.ts";

/** What the benchmarks share with the tests, and an earlier commit may lack. */
const HELPERS = [
  "engines/postgres/test_support/growth.ts",
  "tests/support/snippets.ts",
  "tests/support/tutorial_shop.ts",
  "tools/servers/denokv.ts",
];
/** Starts the server of an engine, which an earlier commit may not know. It runs no muon. */
const ENGINE_SERVER = "writers/server.ts";

/** A temporary tree with the sources of a commit, and with the benchmarks and packages of the checkout. */
export class EarlierCommit implements Disposable {
  readonly #commit: string;
  readonly #root: string;

  /** @throws {RangeError} If git does not have the commit. */
  constructor(commit: string) {
    if (!hasCommit(commit)) throw new RangeError(`--against=${commit}: git has no such commit`);
    this.#commit = commit;
    this.#root = mkdtempSync(join(tmpdir(), "muon-bench-"));
    unpack(commit, this.#root);
    addMovedEntries(this.#root);
    addMovedModules(commit, this.#root);
    linkPackages(this.#root);
    const bench = join(this.#root, "bench");
    rmSync(bench, { recursive: true, force: true });
    cpSync(join(ROOT, "bench"), bench, {
      recursive: true,
      filter: (path) => basename(path) !== "node_modules",
    });
    for (const path of HELPERS) cpSync(join(ROOT, path), join(this.#root, path));
    for (const path of ["bench/documents/node_modules", "bench/peers/node_modules"]) {
      symlinkSync(join(ROOT, path), join(this.#root, path), "junction");
    }
  }

  /** Returns the question with a copy of each of muon's variants that runs on this commit, which becomes the baseline. */
  addTo(question: Question): Question {
    const root = this.#root;
    const earlier = question.variants.filter(({ kind }) => kind === "muon").map((variant): Variant => ({
      ...variant,
      name: `${variant.name} at ${this.#commit}`,
      kind: "earlier",
      server: variant.server && { ...variant.server, ...variant.server.script !== ENGINE_SERVER && { root } },
      load: { ...variant.load, root },
    }));
    return { ...question, variants: [...earlier, ...question.variants], baseline: { kind: "earlier" } };
  }

  [Symbol.dispose](): void {
    rmSync(this.#root, { recursive: true, force: true });
  }
}

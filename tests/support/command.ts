/**
 * Runs commands of `muon` in this process, with real ports and files.
 *
 * @module
 */

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { type MeshOptions, system } from "../../mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { main } from "../../toolkit/cli/main.ts";
import { ROOT } from "../../tools/runtimes.ts";

/** Options of {@link startMuon}. */
export interface MuonOptions {
  /** Options for what no flag sets. */
  readonly code?: MeshOptions;
  /** Variables that only the command sees. */
  readonly env?: Readonly<Record<string, string>>;
  /** Its stdin. A promise lets the test act before it responds to a question. */
  readonly stdin?: string | Promise<string>;
}

/** A running command. Disposing it is Ctrl-C. */
export interface RunningMuon extends AsyncDisposable {
  /** Its stdout and stderr so far. */
  readonly output: string;
  /** Its exit code. */
  readonly exited: Promise<number>;
  /** Waits for output. Returns the pattern's first group, or the whole match. */
  printed(pattern: RegExp): Promise<string>;
}

/** Splits a command line at spaces outside of single quotes. */
export function argumentsOf(line: string): string[] {
  return [...line.matchAll(/'([^']*)'|(\S+)/g)].map(([, quoted, bare]) => quoted ?? bare!);
}

/** Starts a command, as on a terminal. */
export function startMuon(line: string, { code = {}, env = {}, stdin = "" }: MuonOptions = {}): RunningMuon {
  const interrupt = new AbortController();
  let output = "";
  let ended = false;
  const write = (text: string) => void (output += text);
  const exited = Promise.resolve(code.system ?? system()).then((real) => {
    const platform = new Proxy(real.platform, {
      get(target, key) {
        const value = key === "env"
          ? (name: string) => env[name] ?? target.env(name)
          : Reflect.get(target, key);
        return typeof value === "function" ? value.bind(target) : value;
      },
    });
    return main(argumentsOf(line), {
      out: write,
      err: write,
      json: false,
      terminal: true,
      width: 100,
      colour: false,
      signal: interrupt.signal,
      async *input() {
        yield new TextEncoder().encode(await stdin);
      },
    }, { code, system: { ...real, platform } });
  }).finally(() => ended = true);
  return {
    exited,
    get output() {
      return output;
    },
    async printed(pattern) {
      await until(() => ended || pattern.test(output)).catch(() => {});
      const found = pattern.exec(output);
      assert.ok(found, `muon ${line} did not print ${pattern}:\n${output}`);
      return found[1] ?? found[0];
    },
    async [Symbol.asyncDispose]() {
      interrupt.abort(new Error("interrupted"));
      await exited;
    },
  };
}

/** Runs a command to its end. Returns its output, followed by `exit N` unless the exit code is 0. */
export async function runMuon(line: string, options?: MuonOptions): Promise<string> {
  const muon = startMuon(line, options);
  const code = await muon.exited;
  return muon.output + (code === 0 ? "" : `exit ${code}\n`);
}

/** Compares a text with a file in `toolkit/cli/golden/`. With `WRITE_GOLDEN=1`, it writes the file first. */
export function assertGolden(name: string, text: string): void {
  const file = join(ROOT, "toolkit", "cli", "golden", `${name}.txt`);
  if (process.env.WRITE_GOLDEN === "1") writeFileSync(file, text);
  assert.equal(text, readFileSync(file, "utf8"));
}

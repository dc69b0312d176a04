/**
 * Runs a command line of a golden file, and records what a terminal shows.
 *
 * @module
 */

import assert from "node:assert/strict";
import { realLimit, until } from "../../../testing/conformance/real_time.ts";
import type { Io } from "../../../toolkit/cli/command.ts";
import { main } from "../../../toolkit/cli/main.ts";
import { argumentsOf } from "../command.ts";
import type { Shop } from "./shop.ts";

/** What differs between runs or runtimes, and its replacement. */
const VARYING: readonly (readonly [RegExp, string])[] = [
  [/eyJ[\w-]+\.[\w-]+\.[\w-]+/g, "TOKEN"],
  [/(?<="peer":"127\.0\.0\.1:)\d+/g, "PORT"],
  [/(?<=^ready .* in )\d+/gm, "177"],
  [/"id":"[\w-]+","pid":\d+,"ms":\d+/g, '"id":"ID","pid":1234,"ms":177'],
];

/** One run of a command. A situation changes its fields before it starts. */
export class Run {
  /** The services around it. */
  readonly shop: Shop;
  /** Its machine and options. The seed is fixed, so that a new case does not change the ids in others. */
  options: ReturnType<Shop["options"]>;
  /** Its stdin. */
  stdin: string;
  /** Columns of its terminal. */
  width = 100;
  /** Replaces the global `fetch`. */
  fetch: (request: Request) => Response | Promise<Response> = (request) => this.shop.network.fetch(request);
  /** Runs while the command does. */
  meanwhile: () => Promise<unknown> = () => Promise.resolve();
  /** Runs after the command. */
  cleanUp: () => unknown = () => {};
  /** The words after `muon`. */
  readonly args: readonly string[];
  readonly #terminal: boolean;
  readonly #interrupt = new AbortController();
  #output = "";

  /** @param line `ARGUMENTS [<<< 'STDIN'] [| cat]` */
  constructor(shop: Shop, line: string) {
    const [, args = "", stdin = "", pipe] = /^(.*?)(?: <<< '(.*)')?( \| cat)?$/.exec(line)!;
    this.shop = shop;
    this.options = shop.options({ seed: 99 });
    this.stdin = stdin.replaceAll("\\n", "\n");
    this.args = argumentsOf(args);
    this.#terminal = pipe === undefined;
  }

  /** Its stdout and stderr so far. Lines of stderr begin with `2> `. */
  get output(): string {
    return this.#output;
  }

  /** Waits for output. `step` is the virtual time that passes between two checks, in ms. */
  async printed(pattern: RegExp, step = 0): Promise<void> {
    await until(async () => {
      if (step > 0) await this.shop.clock.advance(step);
      return pattern.test(this.#output);
    }).catch(() => assert.fail(`muon ${this.args.join(" ")} did not print ${pattern}:\n${this.#output}`));
  }

  /** Presses Ctrl-C. */
  interrupt(): void {
    this.#interrupt.abort(new Error("interrupted"));
  }

  /** Runs it. Returns its output, followed by `exit N` unless the exit code is 0. */
  async transcript(): Promise<string> {
    const { system, ...code } = this.options;
    const io = this.#io();
    // Log lines go to stderr, too.
    system.platform.writeError = io.err;
    const { fetch } = globalThis;
    Object.assign(globalThis, {
      fetch: async (url: string, init: RequestInit) => await this.fetch(new Request(url, init)),
    });
    // A command that hangs fails with its output so far.
    const timer = setTimeout(() => this.interrupt(), realLimit(60_000));
    try {
      const [exit] = await Promise.all([main(this.args, io, { system, code }), this.meanwhile()]);
      const text = VARYING.reduce((text, [pattern, fixed]) => text.replace(pattern, fixed), this.#output);
      return exit === 0 ? text : `${text}exit ${exit}\n`;
    } finally {
      clearTimeout(timer);
      this.interrupt();
      globalThis.fetch = fetch;
      await this.cleanUp();
    }
  }

  #io(): Io {
    const { stdin } = this;
    return {
      out: (text) => void (this.#output += text.replace("\x1b[H\x1b[2J", "(clears the screen)\n")),
      err: (text) => void (this.#output += text.replaceAll(/^(?=.)/gm, "2> ")),
      json: false,
      terminal: this.#terminal,
      width: this.#terminal ? this.width : Infinity,
      colour: false,
      signal: this.#interrupt.signal,
      async *input() {
        yield new TextEncoder().encode(stdin);
      },
    };
  }
}

/**
 * Starts the site program, and holds conversations with its sites.
 *
 * @module
 */

import type { Socket } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { currentRuntime } from "../../../tools/runtimes.ts";
import { type Spawned, spawnOn } from "../../support/processes.ts";
import { socketTo } from "../../support/raw_http.ts";
import { Changes, Client, type Handlers, type Script } from "./client.ts";
import type { Journal } from "./program/journal.ts";

/** The folder of the program, from the root of a checkout. */
export const PROGRAM = "tests/releases/sites/program";

/** How a site is served: at the public port, there with `server: "native"`, by `muon api`, or by `fetchHandler` on the runtime's own server. */
export type Form = "port" | "native" | "api" | "fetchHandler";

/** What a conversation has shown. */
export interface Outcome {
  /** What the client has done. */
  readonly steps: readonly string[];
  /** The responses, the state of the connection, and the events of the journal. */
  readonly lines: readonly string[];
  /** The waits that were in vain. */
  readonly failures: readonly string[];
}

type Events = Journal["events"];

/** The site program in a process. */
export class Program implements Handlers, AsyncDisposable {
  isWaiting = false;
  readonly changes = new Changes();
  readonly #process: Spawned;
  readonly #messages: unknown[] = [];
  #control!: Socket;
  #addresses!: Record<string, string>;

  /** @param options `cwd`: a folder for the program's files. */
  constructor(root: string, { form, cwd }: { readonly form: Form; readonly cwd: string }) {
    this.#process = spawnOn(currentRuntime(), join(root, PROGRAM, "main.ts"), { args: [form], cwd });
  }

  /** Waits until the sites are served. */
  async ready(): Promise<void> {
    const [, address] = await this.#process.ready(/control port (\S+)\./, 500_000);
    this.#control = socketTo(address!).setNoDelay();
    createInterface(this.#control).on("error", () => {}).on("line", (line) => {
      if (line === '"waiting"') this.isWaiting = true;
      else this.#messages.push(JSON.parse(line));
      this.changes.notify();
    });
    this.#control.on("close", () => this.changes.notify());
    this.#addresses = await this.#message<Record<string, string>>("the addresses of the sites");
  }

  /** The messages of all errors that muon has logged. An error may come after its conversation, so none has a position. */
  get loggedErrors(): string[] {
    return [...new Set(this.#process.stdout.match(/^logged .*/gm)?.map(normalized))].sort();
  }

  resume(): void {
    this.#control.write("resume\n");
  }

  /** Runs a script on a new connection to a site. */
  async converse(site: string, script: Script): Promise<Outcome> {
    using client = new Client(this.#addresses[site]!, this);
    const failures: string[] = [];
    const miss = (error: Error) => void failures.push(error.message);
    await script(client).then(() => client.finish()).catch(miss);
    this.#control.write("settle\n");
    const events = await this.#message<Events>(
      "the end of all handlers, whose events may now appear in later cases",
    ).catch((error) => {
      miss(error);
      this.#control.write("abandon\n");
      return this.#message<Events>("the events");
    });
    this.isWaiting = false;
    const seen = Object.keys(events).sort().flatMap((tag) =>
      events[tag]!.map((event) => `[${tag}] ${event}`)
    );
    return { steps: client.steps, lines: [...client.lines, ...seen].map(normalized), failures };
  }

  async #message<T>(what: string): Promise<T> {
    await this.changes.until(what, () => this.#messages.length > 0 || this.#control.destroyed);
    if (this.#messages.length > 0) return this.#messages.shift() as T;
    await this.#process.exited;
    throw new Error(`The program has ended: ${this.#process.stderr.slice(-2_000)}`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#control?.destroy();
    await this.#process[Symbol.asyncDispose]();
  }
}

/** Replaces what is random by nature. */
function normalized(line: string): string {
  return line
    .replace(/(?<=(?:127\.0\.0\.1|localhost):)\d{4,5}/g, "<port>")
    .replace(/\b[\da-f]{32}(-[\da-f]{16})?\b/g, "<trace>")
    .replace(/\bshop-[\da-f-]{36}/g, "<node>");
}

/**
 * Runs `muon api --api_web FILE` for `muon dev`. The site is code of the project, and only a new process loads changed
 * modules.
 *
 * @module
 */

import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import process from "node:process";
import { createInterface } from "node:readline";
import type { RecordedRequest } from "../../../runtime/model/span.ts";
import { API_FLAGS } from "../api/flags.ts";
import type { ApiLine } from "../api/serve.ts";
import { ServiceProcess } from "./service_process.ts";
import type { DevEvent } from "./supervisor.ts";
import { isInstalled } from "./paths.ts";
import { findPackage } from "./program.ts";
import { type GatewayNews, HANDOVER, NEWS_MARK, WITH_REQUESTS } from "../api/handover.ts";

/** Options of {@link SiteProcess}. */
export interface SiteProcessOptions {
  /** The flags of the gateway, with a fixed port. */
  readonly flags: ApiLine["flags"];
  /** Variables beside those of this process. */
  readonly env: Readonly<Record<string, string>>;
  /** Arguments of the runtime, as the services get them. */
  readonly runtimeArgs: readonly string[];
  /** Gets what the site itself prints. */
  readonly write: (text: string) => void;
  /** Gets each request that the gateway has responded to. */
  readonly record: (request: RecordedRequest) => void;
  /** Called when a start has succeeded or failed, and when the process ends by itself. */
  readonly report: (event: DevEvent) => void;
}

/** How long the calls of a gateway may go on when it is replaced, in ms. A page's live stream would never end. */
const LAST_CALLS = 300;
/** Unsets the variables of `muon api`, which may have the settings of production. */
const UNSET: Readonly<Record<string, string>> = Object.fromEntries(
  Object.keys(API_FLAGS).flatMap((name) =>
    ["MUON_", "MICRO_"].map((prefix) => [prefix + name.toUpperCase(), ""])
  ),
);

/** The gateway of a site, in a process of its own. Disposing it ends the process. */
export class SiteProcess implements AsyncDisposable {
  /** The file that exports the site. */
  readonly file: string;
  /** What the gateway has served at its last start. */
  paths: readonly string[] = [];
  readonly #options: SiteProcessOptions;
  /** The processes that run: the gateway that serves, and those that start. */
  readonly #processes = new Set<ServiceProcess>();
  #serving: ServiceProcess | undefined;

  constructor(file: string, options: SiteProcessOptions) {
    this.file = file;
    this.#options = options;
  }

  /** Starts a gateway, which replaces the running gateway once its site has loaded. Resolves when it listens, or has failed. */
  async start(): Promise<void> {
    const { file } = this;
    const { flags, env, runtimeArgs, write, report, record } = this.#options;
    void this.#endAllBut(this.#serving);
    const given = Object.entries(flags).filter(([name, value]) => name in API_FLAGS && value !== undefined);
    const started = new ServiceProcess(commandFor(file), {
      env: { ...UNSET, ...env, [HANDOVER]: WITH_REQUESTS },
      args: ["api", ...given.map(([name, value]) => `--${name}=${value}`)],
      runtimeArgs: forCommand(runtimeArgs),
      output: "pipe",
    });
    this.#processes.add(started);
    await new Promise<void>((resolve) => {
      createInterface({ input: started.stdout! }).on("line", (line) => {
        const mark = line.indexOf(NEWS_MARK);
        if (mark < 0) return write(`${line}\n`);
        // The site has written a text without a line break.
        if (mark > 0) write(line.slice(0, mark));
        if (started.isStopping) return;
        const news: GatewayNews = JSON.parse(line.slice(mark + NEWS_MARK.length));
        if (news.state === "request") return record(news.request);
        if (news.state === "loaded") {
          this.#serving = started;
          return void this.#endAllBut(started);
        }
        this.paths = news.paths;
        const ms = Math.round(performance.now() - started.startedAt);
        report({ event: "ready", file, id: started.id, pid: started.pid, ms });
        resolve();
      });
      void started.ended.then((detail) => {
        this.#processes.delete(started);
        if (this.#serving === started) this.#serving = undefined;
        if (!started.isStopping) {
          report({ event: "failed", file, detail, running: this.#serving !== undefined });
        }
        resolve();
      });
    });
  }

  async #endAllBut(kept: ServiceProcess | undefined): Promise<void> {
    await Promise.all(
      [...this.#processes].filter((one) => one !== kept).map((one) => one.endWithin(LAST_CALLS)),
    );
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#endAllBut(undefined);
  }
}

/** Returns the file of the command. The site needs the copy of muon that it imports, even if a global `muon` runs. */
function commandFor(site: string): string {
  const { Deno: deno } = globalThis as { readonly Deno?: { readonly mainModule: string } };
  if (deno !== undefined) return deno.mainModule;
  const manifest = findPackage("@muon/muon/package.json", site);
  if (manifest === undefined || !isInstalled(manifest)) return process.argv[1]!;
  return join(manifest, "..", createRequire(site)(manifest).bin.muon);
}

/** A debugger's port belongs to a service. Deno would look for its configuration beside muon, and not in the project. */
function forCommand(runtimeArgs: readonly string[]): readonly string[] {
  const needsConfig = "Deno" in globalThis && !runtimeArgs.some((one) => /^(?:-c|--config)\b/.test(one));
  const config = needsConfig ? ["deno.json", "deno.jsonc"].find((name) => existsSync(name)) : undefined;
  return [
    ...runtimeArgs.filter((one) => !one.startsWith("--inspect")),
    ...config ? [`--config=${config}`] : [],
  ];
}

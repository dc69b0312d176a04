/**
 * Runs `muon api --api_web FILE` for `muon dev`. The site is code of the project, and only a new process loads changed
 * modules.
 *
 * @module
 */

import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { hostAndPort } from "../../../runtime/engine_support/address.ts";
import { messageOf } from "../../../runtime/model/errors.ts";
import type { RecordedRequest } from "../../../runtime/model/span.ts";
import { API_FLAGS } from "../api/flags.ts";
import type { ApiLine } from "../api/serve.ts";
import { type ProcessOptions, ServiceProcess } from "./service_process.ts";
import { SitePort } from "./site_port.ts";
import type { DevEvent } from "./supervisor.ts";
import { commandArguments, commandFor } from "./own_command.ts";
import type { FileRuntimes } from "./file_runtime.ts";
import { OWN_RUNTIME, type Runtime, runtimeHint } from "./program.ts";
import { type GatewayNews, HANDOVER, NEWS_MARK, WITH_REQUESTS } from "../api/handover.ts";

/** Options of {@link SiteProcess}. */
export interface SiteProcessOptions extends Pick<ProcessOptions, "env" | "runtimeArgs"> {
  /** Chooses the runtime of the site. */
  readonly runtimes: FileRuntimes;
  /** The flags of the gateway, with a fixed port. */
  readonly flags: ApiLine["flags"];
  /** Gets what the site itself prints. */
  readonly write: (text: string) => void;
  /** Gets each request that the gateway has responded to. */
  readonly record: (request: RecordedRequest) => void;
  /** Called when a start has succeeded or failed, and when the process ends by itself. */
  readonly report: (event: DevEvent) => void;
}

/** How long the calls of a gateway may go on, in ms: when it is replaced, and after Ctrl-C. */
const LAST_CALLS = { replaced: 12_000, interrupted: 300 };
/** How long the connections that were passed to a gateway may need to arrive there, in ms. */
const ARRIVAL = 150;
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
  readonly #port: SitePort;
  #serving: ServiceProcess | undefined;
  #latestStart: symbol | undefined;

  constructor(file: string, options: SiteProcessOptions) {
    this.file = file;
    this.#options = options;
    this.#port = new SitePort(options.flags.api_address);
  }

  /** Starts a gateway, which replaces the running gateway once it listens. Resolves then, or when it has failed. */
  async start(): Promise<void> {
    const start = this.#latestStart = Symbol();
    for (const one of this.#processes) if (one !== this.#serving) void one.endWithin(LAST_CALLS.replaced);
    try {
      const runtime = await this.#options.runtimes.choose(this.file);
      const port = await this.#port.freePort();
      if (this.#latestStart === start) await this.#run(port, runtime);
    } catch (error) {
      const running = this.#serving !== undefined;
      this.#options.report({ event: "failed", file: this.file, detail: messageOf(error), running });
    }
  }

  async #run(port: number, runtime: Runtime): Promise<void> {
    const { file } = this;
    const { env, runtimeArgs, write, report, record } = this.#options;
    const flags = { ...this.#options.flags, api_address: hostAndPort({ host: this.#port.hostname, port }) };
    const given = Object.entries(flags).filter(([name, value]) => name in API_FLAGS && value !== undefined);
    const started = new ServiceProcess(commandFor(file, runtime), {
      env: { ...UNSET, ...env, [HANDOVER]: WITH_REQUESTS },
      args: ["api", ...given.map(([name, value]) => `--${name}=${value}`)],
      runtime,
      runtimeArgs: commandArguments(file, { runtime, runtimeArgs }),
      output: "pipe",
    });
    this.#processes.add(started);
    await new Promise<void>((resolve, reject) => {
      createInterface({ input: started.stdout! }).on("line", (line) => {
        const mark = line.indexOf(NEWS_MARK);
        if (mark < 0) return write(`${line}\n`);
        // The site has written a text without a line break.
        if (mark > 0) write(line.slice(0, mark));
        const news: GatewayNews = JSON.parse(line.slice(mark + NEWS_MARK.length));
        if (news.state === "request") return record(news.request);
        if (news.state !== "ready" || started.isStopping) return;
        this.paths = news.paths;
        const ms = Math.round(performance.now() - started.startedAt);
        this.#serve(started, port).then(() => {
          report({
            event: "ready",
            file,
            id: started.id,
            pid: started.pid,
            ms,
            ...runtime !== OWN_RUNTIME && { runtime: runtime.name },
          });
          resolve();
        }, reject);
      });
      void started.ended.then(async (detail) => {
        this.#processes.delete(started);
        if (this.#serving === started) this.#serving = this.#port.target = undefined;
        const latest = this.#latestStart;
        if (!started.isStopping) {
          const hasMoved = await this.#options.runtimes.moveOn(file, runtime);
          if (hasMoved && latest !== undefined && this.#latestStart === latest) return resolve(this.start());
          const hint = runtimeHint(file, runtime);
          report({ event: "failed", file, detail, running: this.#serving !== undefined, hint });
        }
        resolve();
      });
    });
  }

  async #serve(next: ServiceProcess, port: number): Promise<void> {
    const old = this.#serving;
    this.#serving = next;
    this.#port.target = port;
    await this.#port.open();
    if (old === undefined) return;
    await delay(ARRIVAL);
    void old.endWithin(LAST_CALLS.replaced);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#latestStart = undefined;
    await Promise.all([...this.#processes].map((one) => one.endWithin(LAST_CALLS.interrupted)));
    this.#port[Symbol.dispose]();
  }
}

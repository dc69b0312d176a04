/**
 * Starts real servers, such as Redis, for tests and for trying things out.
 *
 * ```ts
 * test("keeps values", { skip: without("redis") }, async () => {
 *   await using redis = await startServer("redis");
 *   const client = new Redis(redis.url);
 *   await redis.kill(); // as if the machine had failed
 *   await redis.restart(); // on the same port, with the same data
 * });
 * ```
 *
 * @module
 */

import { type ChildProcess, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { closeSync, openSync, readFileSync } from "node:fs";
import { mkdtemp } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { realLimit, until } from "../../testing/conformance/real_time.ts";
import { installed } from "./install.ts";
import { listens } from "./probes.ts";
import { type ServerKind, type ServerName, SERVERS, type Setup } from "./servers.ts";

/** How long a server may take to start, in ms. Cold disks and busy machines are slow. */
const START = 120_000;
/** How long a server may take to stop, in ms, before it is killed. */
const STOP = 5_000;

/**
 * Ends the last process that its standard input names, and removes the folder, as soon as that input ends. The input
 * ends with the process that started the server, however that one ends.
 */
const WATCHER = `while read -r line; do pid=$line; done
[ -z "$pid" ] || kill -9 "$pid"
for try in 1 2 3 4 5 6 7 8 9; do rm -rf "$1" && exit; sleep 0.1; done`;

/** Options of {@link startServer}. */
export interface StartOptions {
  /** More arguments for the server, such as `["--requirepass", "secret"]`. @default {[]} */
  readonly args?: readonly string[];
  /** Path of another build of the server. @default {the one that is installed} */
  readonly program?: string;
  /** Its ports, if others must know them before it starts. @default {free ones} */
  readonly ports?: readonly number[];
  /** Replaces parts of how such a server is started. @default {none} */
  readonly kind?: Partial<ServerKind>;
}

/**
 * Starts a server and waits until it responds.
 *
 * @throws {Error} If it is not installed, or does not start. The message has the server's output.
 */
export async function startServer(name: ServerName, options: StartOptions = {}): Promise<Server> {
  const kind: ServerKind = { ...SERVERS[name], ...options.kind };
  const program = options.program ?? installed(name);
  for (let tries = 1;; tries++) {
    const folder = await mkdtemp(join(tmpdir(), `muon-${name}-`));
    const server = new Server(
      name,
      { program, folder, ports: options.ports ?? await freePorts(kind.ports) },
      { kind, args: options.args ?? [] },
    );
    try {
      kind.prepare?.(server.setup);
      await server.restart();
      return server;
    } catch (error) {
      await server[Symbol.asyncDispose]();
      // Another process may have taken one of the ports.
      if (tries === 3) throw error;
    }
  }
}

/** A server that {@link startServer} started. Dispose it to stop it and to remove its data. */
export class Server implements AsyncDisposable {
  /** Where it runs. */
  readonly setup: Setup;
  readonly #name: ServerName;
  readonly #kind: ServerKind;
  readonly #args: readonly string[];
  readonly #watcher: ChildProcess;
  #child: ChildProcess | undefined;

  constructor(
    name: ServerName,
    setup: Setup,
    { kind, args }: { readonly kind: ServerKind; readonly args: readonly string[] },
  ) {
    this.setup = setup;
    this.#name = name;
    this.#kind = kind;
    this.#args = args;
    // In a process group of its own: who ends the group of the test does not end the watcher.
    this.#watcher = spawn("sh", ["-c", WATCHER, "sh", setup.folder], {
      stdio: ["pipe", "ignore", "ignore"],
      detached: true,
    });
  }

  /** The port for clients, on 127.0.0.1. */
  get port(): number {
    return this.setup.ports[0]!;
  }

  /** `127.0.0.1:port`. */
  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  /** The address for clients, such as `redis://127.0.0.1:4711`. */
  get url(): string {
    return this.#kind.url(this.port, this.setup.folder);
  }

  /** A command for people that connects to the server. */
  get attempt(): string {
    return this.#kind.attempt(this.port);
  }

  /** Id of the process, or `undefined` if it does not run. */
  get pid(): number | undefined {
    return this.#child?.pid;
  }

  /** All that the server has printed. */
  get output(): string {
    return readFileSync(join(this.setup.folder, "output"), "utf8");
  }

  /** Kills the server with `SIGKILL` and waits until it is gone. Its data stay. */
  async kill(): Promise<void> {
    await this.#end("SIGKILL");
    // A process that it has just forked, as PostgreSQL does for each connection, still has its socket for a moment.
    // Another program may take the port and keep it, which is no failure of this one.
    await until(async () => !await listens(this.port), { limit: STOP }).catch(() => {});
  }

  /** Freezes the server until the result is disposed: its connections stay open, and it responds to nothing. */
  freeze(): Disposable {
    const child = this.#child;
    // After one `child.kill`, Deno takes the process for ended, and sends it no further signal.
    const send = (signal: NodeJS.Signals) => {
      if (child !== undefined && !hasEnded(child)) process.kill(child.pid!, signal);
    };
    send("SIGSTOP");
    return { [Symbol.dispose]: () => send("SIGCONT") };
  }

  /** Stops the server in an orderly way. Its data stay. */
  async stop(): Promise<void> {
    await this.#end(this.#kind.stop ?? "SIGTERM");
  }

  /** Starts the server again, on the same ports with the same data. Stops it first if it runs. */
  async restart(): Promise<void> {
    await this.stop();
    let child = await this.#spawn();
    await until(async () => {
      if (await this.#kind.ready(this.setup)) return true;
      if (hasEnded(child) && this.#kind.tooEarly?.(this.output, child.pid!)) child = await this.#spawn();
      if (hasEnded(child)) throw new Error(`${this.#name} ended. Its output:\n${this.output}`);
      return false;
    }, { what: `${this.#name} to respond`, state: () => this.output, limit: START });
  }

  async #spawn(): Promise<ChildProcess> {
    const [file, ...args] = this.#kind.command(this.setup);
    const output = openSync(join(this.setup.folder, "output"), "a");
    const child = spawn(file!, [...args, ...this.#args], {
      cwd: this.setup.folder,
      stdio: ["ignore", output, output],
    });
    closeSync(output);
    await once(child, "spawn");
    this.#child = child;
    this.#watcher.stdin!.write(`${child.pid}\n`);
    return child;
  }

  async #end(signal: NodeJS.Signals): Promise<void> {
    const child = this.#child;
    if (child === undefined) return;
    if (!hasEnded(child)) {
      const ended = once(child, "exit");
      child.kill(signal);
      // Deno would not send a second `child.kill`.
      const timer = setTimeout(() => process.kill(child.pid!, "SIGKILL"), realLimit(STOP));
      await ended;
      clearTimeout(timer);
    }
    this.#child = undefined;
    this.#watcher.stdin!.write("\n");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
    const ended = once(this.#watcher, "exit");
    this.#watcher.stdin!.end();
    await ended;
  }
}

function hasEnded(child: ChildProcess): boolean {
  return child.exitCode !== null || child.signalCode !== null;
}

/** Below the ports that systems choose for the port 0, so that no such listener takes one before it is used. */
const PORTS = { first: 12_000, count: 20_000 };
/** Each process begins somewhere else, and hands out no port twice. */
let portsTried = randomInt(PORTS.count);

/** Ports of 127.0.0.1 that no process uses. */
export async function freePorts(count = 1): Promise<number[]> {
  const ports: number[] = [];
  while (ports.length < count) {
    const port = PORTS.first + portsTried++ % PORTS.count;
    const server = createServer().listen(port, "127.0.0.1");
    try {
      await once(server, "listening");
    } catch (error) {
      if (["EADDRINUSE", "EACCES"].includes(Object(error).code)) continue;
      throw error;
    }
    await new Promise((resolve) => server.close(resolve));
    ports.push(port);
  }
  return ports;
}

/**
 * Runs copies of a Worker in one process of workerd. Each copy is an isolate with a port of its own.
 *
 * @module
 */
import { spawn } from "node:child_process";
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { mkdtemp, writeFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { join } from "node:path";
import { createInterface } from "node:readline";

/** Options of {@link startIsolates}. */
export interface IsolatesOptions {
  /** The bundle of the Worker. */
  readonly code: string;
  /** The number of copies. */
  readonly count: number;
  /** Whether the Worker exports `MuonObject`. All copies use the objects of the first copy. */
  readonly hasObject: boolean;
  /** Whether the Worker needs the binding of a queue. Nothing consumes that queue. */
  readonly hasQueue: boolean;
  /** A folder for the configuration and the objects' files. */
  readonly directory: string;
}

/** A running workerd. */
export interface Isolates extends AsyncDisposable {
  /** The URL of each copy. */
  readonly urls: readonly string[];
  /** Returns the CPU time so far of the thread that runs the isolates and objects, in µs. It needs Linux. */
  cpu(): number;
}

/** Starts workerd, and returns when each copy has run its global scope. */
export async function startIsolates(options: IsolatesOptions): Promise<Isolates> {
  const folder = await mkdtemp(join(options.directory, "workerd-"));
  await writeFile(join(folder, "worker.js"), options.code);
  await writeFile(join(folder, "config.capnp"), configurationOf(options));
  const { default: binary } = createRequire(import.meta.url)("workerd") as { default: string };
  const child = spawn(binary, ["serve", "config.capnp", "--control-fd=1"], {
    cwd: folder,
    stdio: ["ignore", "pipe", "inherit"],
  });
  const exited = once(child, "exit");
  const urls: string[] = [];
  let listening = 0;
  for await (const line of createInterface({ input: child.stdout })) {
    const { socket, port } = JSON.parse(line) as { socket: string; port: number };
    urls[Number(socket)] = `http://127.0.0.1:${port}`;
    if (++listening === options.count) break;
  }
  if (listening < options.count) throw new Error("workerd has ended before it listened");
  return {
    urls,
    cpu: () => Number.parseInt(readFileSync(`/proc/${child.pid}/schedstat`, "utf8")) / 1_000,
    async [Symbol.asyncDispose]() {
      child.kill("SIGKILL");
      await exited;
    },
  };
}

function configurationOf({ count, hasObject, hasQueue }: IsolatesOptions): string {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  const bindings = Object.entries({ PUBLIC_KEY: publicKey, PRIVATE_KEY: privateKey }).map(([name, key]) =>
    `(name = "${name}", text = ${JSON.stringify(JSON.stringify(key.export({ format: "jwk" })))})`
  );
  if (hasObject) {
    bindings.push('(name = "MUON", durableObjectNamespace = (className = "MuonObject", serviceName = "0"))');
  }
  if (hasQueue) bindings.push('(name = "MUON_QUEUE", queue = "0")');
  const objects = `durableObjectStorage = (localDisk = "disk"),
    durableObjectNamespaces = [(className = "MuonObject", uniqueKey = "objects", enableSql = true)],`;
  const copies = Array.from({ length: count }, (_, n) => n);
  const services = copies.map((n) =>
    `(name = "${n}", worker = (
      modules = [(name = "worker.js", esModule = embed "worker.js")],
      compatibilityDate = "2026-07-01",
      compatibilityFlags = ["nodejs_compat"],
      bindings = [${bindings.join(", ")}],
      ${hasObject && n === 0 ? objects : ""}
    ))`
  );
  const sockets = copies.map((n) => `(name = "${n}", address = "127.0.0.1:0", http = (), service = "${n}")`);
  return `using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (
  services = [(name = "disk", disk = (path = ".", writable = true)), ${services.join(", ")}],
  sockets = [${sockets.join(", ")}],
);
`;
}

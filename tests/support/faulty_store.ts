/**
 * Real stores that a test can cut off, kill, empty, and set back to an earlier state.
 *
 * @module
 */

import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, renameSync, rmSync } from "node:fs";
import { type AddressInfo, createConnection, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { openSqlite } from "../../adapters/machine/sqlite.ts";
import { type Server, startServer } from "../../tools/servers/server.ts";

/** The stores whose faults are tested. */
export const FAULTY = ["sqlite", "redis", "postgres"] as const;

/** A store and its faults. */
export interface FaultyStore extends AsyncDisposable {
  /** The value of `--kv`. */
  readonly url: string;
  /** Its server; SQLite has none. */
  readonly server?: Server;
  /**
   * Cuts it off until the result is disposed. An SQLite file is locked by another connection.
   *
   * @param how `reset`: connections are closed. `silent`: they lose all data from now on, even after the cut.
   */
  cut(how: "reset" | "silent"): Disposable;
  /** Leads new connections to another server. */
  redirect?(server: Server): void;
  /** Copies its files. Returns a function that puts the copy in their place. */
  backup(): Promise<() => Promise<void>>;
}

/** Starts an empty store. */
export async function faultyStore(name: typeof FAULTY[number] | "mariadb" | "mysql"): Promise<FaultyStore> {
  if (name === "sqlite") return sqlite();
  const server = await startServer(name);
  const sockets = new Set<Socket>();
  let port = server.port;
  let state: "open" | "reset" | "silent" = "open";
  const proxy = createServer({ noDelay: true }, (client) => {
    if (state === "reset") return void client.destroy();
    const upstream = createConnection({ host: "127.0.0.1", port, noDelay: true });
    let lost = false;
    for (const [from, to] of [[client, upstream], [upstream, client]] as const) {
      sockets.add(from);
      from.on("data", (data) => (lost ||= state === "silent") || to.write(data)).on("error", () => {});
      from.on("close", () => sockets.delete(from) && to.destroy());
    }
  }).listen(0, "127.0.0.1");
  await once(proxy, "listening");
  const reset = () => sockets.forEach((socket) => socket.destroy());
  const stopped = async <T>(work: () => T) => {
    await server.stop();
    const result = work();
    await server.restart();
    return result;
  };
  return {
    server,
    url: server.url.replace(`:${server.port}`, `:${(proxy.address() as AddressInfo).port}`),
    cut(how) {
      state = how;
      if (how === "reset") reset();
      return { [Symbol.dispose]: () => void (state = "open") };
    },
    redirect: (other) => void (port = other.port),
    async backup() {
      const restore = await stopped(() =>
        copy(join(server.setup.folder, name === "redis" ? "appendonlydir" : "data"))
      );
      return () => stopped(restore);
    },
    async [Symbol.asyncDispose]() {
      proxy.close();
      reset();
      await server[Symbol.asyncDispose]();
    },
  };
}

function sqlite(): FaultyStore {
  const root = mkdtempSync(join(tmpdir(), "muon-faults-"));
  const folder = mkdtempSync(join(root, "data-"));
  return {
    url: `sqlite:${folder}/kv.db`,
    cut() {
      const other = openSqlite(`${folder}/kv.db`);
      other.exec("PRAGMA busy_timeout=5000; BEGIN IMMEDIATE");
      return { [Symbol.dispose]: () => other.close() };
    },
    backup() {
      const restore = copy(folder);
      return Promise.resolve(() => Promise.resolve(restore()));
    },
    [Symbol.asyncDispose]: () => Promise.resolve(rmSync(root, { recursive: true })),
  };
}

let copies = 0;

/** Copies in another process: closing a file in this one would drop SQLite's locks. */
function copy(folder: string): () => void {
  const saved = `${folder}-${copies++}`;
  execFileSync("cp", ["-a", folder, saved]);
  return () => {
    rmSync(folder, { recursive: true });
    renameSync(saved, folder);
  };
}

/** Repeats an operation while its store is unavailable, 100 times at most. */
export async function recovered<T>(work: () => Promise<T>): Promise<T> {
  for (let tries = 1;; tries++) {
    try {
      return await work();
    } catch (error) {
      if (!/unavailable|resource_exhausted/.test(Object(error).status) || tries === 100) throw error;
      await new Promise((resolve) => setTimeout(resolve, 100));
    }
  }
}

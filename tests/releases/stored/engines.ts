/**
 * Reads and writes all data of a server or a file with that engine's own means, not with muon's.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import { execFileSync } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect as connectNats, headers } from "@nats-io/transport-node";
import { Redis } from "ioredis";
import { createConnection } from "mysql2/promise";
import postgres from "postgres";
import { system } from "../../../mod.ts";
import { startServer } from "../../../tools/servers/server.ts";

/** An empty server or file. */
export interface Engine extends AsyncDisposable {
  /** Its address for muon. */
  readonly url: string;
  /** Returns everything in it, as values of JSON. */
  dump(): Promise<unknown[]>;
  /** Writes what `dump` has returned, or records of the same form. */
  // deno-lint-ignore no-explicit-any -- each engine has its own records
  restore(records: readonly any[]): Promise<void>;
  /** Makes a server empty again, which is quicker than a start. A file lacks this method. */
  clear?(): Promise<unknown>;
}

/** The fields of etcd's responses that a dump needs. */
interface EtcdResponse {
  readonly kvs: readonly {
    readonly key: string;
    readonly mod_revision: string;
    readonly value?: string;
    readonly lease?: string;
  }[];
  readonly ID: string;
  readonly grantedTTL: string;
}

const { platform } = await system();
/** One character for each byte, so that texts stay readable in a fixture. */
const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString("latin1");
const bytesOf = (text: string): Buffer => Buffer.from(text, "latin1");

/** Starts each engine. */
export const ENGINES = {
  async sqlite(): Promise<Engine> {
    const { DatabaseSync } = await import("node:sqlite");
    const folder = await mkdtemp(join(tmpdir(), "muon-stored-"));
    const database = new DatabaseSync(`${folder}/data.db`);
    const column = (sql: string): string[] =>
      database.prepare(sql).all().map((row) => String(Object.values(row)[0]));
    const rows = (table: string): string[] => {
      const values = column(`SELECT name FROM pragma_table_info('${table}')`).map((name) =>
        `quote("${name}")`
      );
      return column(`SELECT ${values.join(" || ',' || ")} FROM "${table}"`).map((row) =>
        `INSERT INTO "${table}" VALUES (${row})`
      );
    };
    const own = "FROM sqlite_master WHERE name NOT LIKE 'sqlite%'";
    return {
      url: `sqlite://${folder}/data.db`,
      dump: () =>
        Promise.resolve([
          ...["user_version", "journal_mode"].map((name) => `PRAGMA ${name} = ${column(`PRAGMA ${name}`)}`),
          ...column(`SELECT sql ${own} AND type != 'trigger'`),
          ...column(`SELECT name ${own} AND type = 'table'`).flatMap(rows),
          // After the rows, or a restore would run them.
          ...column(`SELECT sql ${own} AND type = 'trigger'`),
        ]),
      restore: (statements) =>
        Promise.resolve(database.exec(`PRAGMA synchronous = OFF; ${statements.join(";")}`)),
      async [Symbol.asyncDispose]() {
        database.close();
        await rm(folder, { recursive: true });
      },
    };
  },

  async deno(): Promise<Engine> {
    const folder = await mkdtemp(join(tmpdir(), "muon-stored-"));
    const kv = await platform.openDenoKv!(`${folder}/data.db`);
    return {
      url: `deno:${folder}/data.db`,
      dump: () =>
        Array.fromAsync(kv.list({ prefix: [] }), ({ key, value }) => [key, textOf(value as Uint8Array)]),
      async restore(entries) {
        for (const [key, value] of entries) await kv.set(key, new Uint8Array(bytesOf(value)));
      },
      async [Symbol.asyncDispose]() {
        kv.close();
        await rm(folder, { recursive: true });
      },
    };
  },

  async postgres(): Promise<Engine> {
    const server = await startServer("postgres");
    const run = async (script: string): Promise<void> => {
      const sql = postgres(server.url, { max: 1, onnotice() {} });
      await sql.unsafe(script).finally(() => sql.end());
    };
    return {
      url: server.url,
      dump() {
        const script = execFileSync(join(server.setup.program, "..", "pg_dump"), [
          "--inserts",
          "--no-owner",
          server.url,
        ]);
        return Promise.resolve(
          String(script).split("\n").filter((line) => !/^(--|\\|SET (?!check_function)|$)/.test(line)),
        );
      },
      restore: (lines) => run(lines.join("\n")),
      clear: () => run("DROP SCHEMA IF EXISTS public, muon CASCADE; CREATE SCHEMA public"),
      [Symbol.asyncDispose]: () => server[Symbol.asyncDispose](),
    };
  },

  async mariadb(): Promise<Engine> {
    const server = await startServer("mariadb");
    const client = await createConnection({ uri: server.url, rowsAsArray: true });
    const rows = async (sql: string): Promise<string[][]> => (await client.query(sql))[0] as never;
    return {
      url: server.url,
      async dump() {
        const statements: string[] = [];
        for (const [name, type] of (await rows("SHOW FULL TABLES")).sort()) {
          statements.push((await rows(`SHOW CREATE TABLE ${name}`))[0]![1]!.replace(/ DEFINER=\S+/, ""));
          if (type === "VIEW") continue;
          const columns = (await rows(`SHOW COLUMNS FROM ${name}`))
            .flatMap(([column, , , , , extra]) => /GENERATED/.test(extra!) ? [] : [`\`${column}\``]);
          for (const row of await rows(`SELECT ${columns} FROM ${name}`)) {
            statements.push(`INSERT INTO ${name} (${columns}) VALUES (${client.escape(row)})`);
          }
        }
        for (const [name] of await rows("SHOW TRIGGERS")) {
          statements.push((await rows(`SHOW CREATE TRIGGER ${name}`))[0]![2]!.replace(/ DEFINER=\S+/, ""));
        }
        return statements;
      },
      async restore(statements) {
        for (const statement of statements) await client.query(statement);
      },
      async clear() {
        for (const action of ["DROP DATABASE", "CREATE DATABASE", "USE"]) {
          await client.query(`${action} test`);
        }
      },
      [Symbol.asyncDispose]: () => client.end().then(() => server[Symbol.asyncDispose]()),
    };
  },

  async redis(): Promise<Engine> {
    const server = await startServer("redis");
    const redis = new Redis(server.url);
    return {
      url: server.url,
      dump: async () =>
        await Array.fromAsync(
          (await redis.keys("*")).sort(),
          async (key) => {
            const expires = String(Math.max(0, await redis.pexpiretime(key)));
            return [
              "RESTORE",
              textOf(Buffer.from(key)),
              expires,
              textOf(await redis.dumpBuffer(key)),
              "ABSTTL",
            ];
          },
        ),
      async restore(commands) {
        for (const [command, ...args] of commands) await redis.call(command, ...args.map(bytesOf));
      },
      clear: () => Promise.all([redis.flushall(), redis.script("FLUSH")]),
      [Symbol.asyncDispose]: () => redis.quit().then(() => server[Symbol.asyncDispose]()),
    };
  },

  async etcd(): Promise<Engine> {
    const server = await startServer("etcd", { args: ["--heartbeat-interval=10", "--election-timeout=50"] });
    const ask = async (method: string, body: object): Promise<EtcdResponse> =>
      await (await fetch(`${server.url}/v3/${method}`, { method: "POST", body: JSON.stringify(body) }))
        .json();
    return {
      url: `etcd://${server.address}`,
      async dump() {
        const { kvs } = await ask("kv/range", { key: "AA==", range_end: "AA==" });
        // The keys of one commit must keep their order, which etcd's own sorting by revision does not do.
        const sorted = kvs.toSorted((a, b) => Number(a.mod_revision) - Number(b.mod_revision));
        return await Array.fromAsync(sorted, async ({ key, value = "", lease }) => {
          const seconds = lease ? [(await ask("lease/timetolive", { ID: lease })).grantedTTL] : [];
          return [atob(key), atob(value), ...seconds];
        });
      },
      async restore(entries) {
        for (const [key, value, seconds] of entries) {
          const lease = seconds && (await ask("lease/grant", { TTL: seconds })).ID;
          await ask("kv/put", { key: btoa(key), value: btoa(value), lease });
        }
      },
      clear: () => ask("kv/deleterange", { key: "AA==", range_end: "AA==" }),
      [Symbol.asyncDispose]: () => server[Symbol.asyncDispose](),
    };
  },

  async consul(): Promise<Engine> {
    const server = await startServer("consul");
    return {
      url: `consul://${server.address}`,
      async dump() {
        const pairs: { Key: string; Value: string | null }[] =
          await (await fetch(`${server.url}/v1/kv/?recurse`)).json();
        return pairs.map(({ Key, Value }) => [Key, atob(Value ?? "")]);
      },
      async restore(entries) {
        for (const [key, value] of entries) {
          await (await fetch(`${server.url}/v1/kv/${key}`, {
            method: "PUT",
            body: new Uint8Array(bytesOf(value)),
          })).text();
        }
      },
      clear: async () => await (await fetch(`${server.url}/v1/kv/?recurse`, { method: "DELETE" })).text(),
      [Symbol.asyncDispose]: () => server[Symbol.asyncDispose](),
    };
  },

  async nats(options?: Parameters<typeof startServer>[1]): Promise<Engine> {
    const server = await startServer("nats", options);
    const connection = await connectNats({ servers: server.address });
    const manager = await jetstreamManager(connection);
    return {
      url: server.url,
      async dump() {
        const records: unknown[] = [];
        for await (const { config: stream, state } of manager.streams.list()) {
          records.push({ stream });
          for await (const { config } of manager.consumers.list(stream.name)) {
            if (config.durable_name) records.push({ of: stream.name, consumer: config });
          }
          for (let seq = 1; seq <= state.last_seq; seq++) {
            const found = await manager.streams.getMessage(stream.name, { seq });
            if (found === null) continue;
            const operation = found.header.get("KV-Operation");
            records.push({ subject: found.subject, seq, operation, data: textOf(found.data) });
          }
        }
        return records;
      },
      async restore(records) {
        for (const { stream, of, consumer, subject, seq, operation, data } of records) {
          if (stream) await manager.streams.add(stream);
          else if (consumer) await manager.consumers.add(of, consumer);
          else {
            const options = { headers: headers() };
            if (operation) options.headers.set("KV-Operation", operation);
            // A bucket keeps the last write of a key, so repeating it restores its sequence number.
            while ((await manager.jetstream().publish(subject, bytesOf(data), options)).seq < seq);
          }
        }
      },
      async clear() {
        for (const name of await Array.fromAsync(manager.streams.names())) await manager.streams.delete(name);
      },
      [Symbol.asyncDispose]: () => connection.close().then(() => server[Symbol.asyncDispose]()),
    };
  },
};

/** The conformance suites, for the stores with a server that Debian has. */
import { after } from "node:test";
import { testDb } from "../../testing/conformance/db.ts";
import type { KvSuite } from "../../testing/conformance/kv.ts";
import { emptied, harnessOf, manualWall, testStore } from "../../tests/support/stores.ts";
import { type Server, startServer, withoutServer } from "../../tools/servers/server.ts";
import type { ServerName } from "../../tools/servers/servers.ts";

const servers = new Map<ServerName, Server>();
after(() => Promise.all([...servers.values()].map((server) => server[Symbol.asyncDispose]())));

function suiteOf(name: ServerName, args: readonly string[] = []): KvSuite {
  return {
    name,
    skip: withoutServer(name),
    ttl: name === "nats" ? 1 : 400,
    async create() {
      if (!servers.has(name)) servers.set(name, await startServer(name, { args }));
      const kv = servers.get(name)!.url.replace(/^http/, name);
      return await emptied(await harnessOf({ kv }, name === "nats" ? { time: manualWall() } : {}));
    },
  };
}

testStore(suiteOf("postgres"));
testDb({ ...suiteOf("postgres"), ttl: 20 });
testStore(suiteOf("nats"));
testStore(suiteOf("redis"));
// With a short election, the shortest lease is one second.
testStore(suiteOf("etcd", ["--heartbeat-interval=10", "--election-timeout=50"]));

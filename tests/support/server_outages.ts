/**
 * Tests that a store or a broker that is down at the start only makes a node not ready, and that a refused login fails
 * the start.
 *
 * @module
 */

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { createService, type Service, SILENT } from "../../mod.ts";
import { kv } from "../../os/mod.ts";
import { realLimit, until } from "../../testing/conformance/real_time.ts";
import { without } from "../../tools/programs.ts";
import { type Server, type StartOptions, startServer } from "../../tools/servers/server.ts";
import type { ServerName } from "../../tools/servers/servers.ts";
import { runningSystem } from "./running_clock.ts";

/** A store or a broker on a server. */
export interface OutageRow {
  /** The server. */
  readonly server: ServerName;
  /** How to start the server. @default {as usual} */
  readonly start?: StartOptions;
  /** Runs once after the server has started. @default {nothing} */
  readonly prepare?: (server: Server) => unknown;
  /** Returns the URLs of the store and of each broker, by the name of their test. */
  readonly urls: (server: Server) => Readonly<Record<string, string>>;
  /** The names in `urls`. `store` is the store, and all others are brokers. */
  readonly parts: readonly string[];
  /** Turns a URL into one whose login the server refuses. @default {the server has no logins} */
  readonly withWrongLogin?: (url: string, server: Server) => string;
}

const orders = kv("orders", z.string());
const limit = realLimit(90_000);

async function serviceWith(part: string, url: string, received: unknown[] = []): Promise<Service> {
  const options = { name: "shop", registry: "memory", address: "127.0.0.1:0", log: SILENT };
  if (part === "store") {
    return createService({
      ...options,
      system: await runningSystem(),
      uses: [orders],
      settings: { kv: url },
    });
  }
  return createService({ ...options, system: await runningSystem(), broker: url })
    .subscribe("placed", (event) => void received.push(event), { queue: "mails", durable: false });
}

const readinessOf = async ({ address }: Service): Promise<string> => {
  const response = await fetch(`http://${address}/readyz`);
  return `${response.status} ${await response.text()}`;
};

/** Defines the tests for each row. */
export function testOutages(rows: readonly OutageRow[]): void {
  for (const row of rows) {
    describe(`${row.server}: ${row.parts.join(", ")}`, { skip: without(row.server) }, () => {
      test("an outage only makes a node not ready, and a refused login fails the start", {
        timeout: 3 * limit,
      }, async () => {
        await using server = await startServer(row.server, row.start);
        await row.prepare?.(server);
        const urls = row.urls(server);
        for (const part of row.withWrongLogin === undefined ? [] : row.parts) {
          await using refused = await serviceWith(part, row.withWrongLogin!(urls[part]!, server));
          await assert.rejects(refused.start(), { name: "StartError", message: /cannot be used/ }, part);
        }

        await server.stop();
        await using services = new AsyncDisposableStack();
        const nodes = await Promise.all(row.parts.map(async (part) => {
          const received: unknown[] = [];
          const service = services.use(await serviceWith(part, urls[part]!, received));
          await service.start();
          assert.match(await readinessOf(service), part === "store" ? /^503 .*orders/ : /^503 .*"broker"/);
          return { part, service, received };
        }));

        await server.restart();
        for (const { part, service, received } of nodes) {
          await until(async () => (await readinessOf(service)).startsWith("200"), { limit, what: part });
          if (part === "store") {
            await service.use(orders).set("1", "tea");
            assert.equal(await service.use(orders).get("1"), "tea");
          } else {
            await service.publish("placed", part);
            await until(() => received.includes(part), { limit, what: `the event of ${part}` });
          }
        }
      });
    });
  }
}

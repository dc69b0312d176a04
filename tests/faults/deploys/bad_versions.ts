/**
 * Three bad versions, deployed one after the other beside a good node.
 *
 * @module
 */

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import postgres from "postgres";
import { realLimit } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { SERVERS } from "../../../tools/servers/servers.ts";
import { Deployment, type Engines, misspelt, untilWorking } from "./deployment.ts";

/** Time after the loss of a database from which no call may fail, in ms. */
const LIMIT = 5_000;

/** Tests a wrong database name, a crash at the start, and a node that loses its database. */
export function testBadVersions(name: string, engines: Engines, skip: string | false = false): void {
  test(`${name}: three bad versions beside a good node`, {
    skip: skip || without("postgres"),
    timeout: realLimit(240_000),
  }, async () => {
    await using server = await startServer("postgres");
    const database = SERVERS.postgres.url(server.port);
    const admin = postgres(database);
    await using _ = { [Symbol.asyncDispose]: () => admin.end() };
    await using system = new Deployment(engines);
    const good = await system.deploy("good", database);
    await system.load();

    const wrong = await system.deploy("wrong", misspelt(database));
    await system.handled(200);
    const health = system.muon(["health"]);
    assert.equal(await health.exited, 1);
    assert.match(health.stdout, /billing wron\w* is not ready: database: database "shpo" does not exist/);
    assert.equal(await wrong.stop(), 0);
    assert.doesNotMatch(wrong.stdout, /began/);

    const crashing = system.spawn("crashing", database, { env: { CRASH: "1" } });
    assert.notEqual(await crashing.exited, 0);
    assert.equal(await system.handled(50), 0);
    assert.deepEqual(system.failures.slice(), []);

    await admin`CREATE ROLE third LOGIN PASSWORD 'secret'`;
    const login = { username: "third", password: "secret" };
    const losing = await system.deploy("losing", Object.assign(new URL(database), login).href);
    await untilWorking(losing);
    await admin`ALTER ROLE third NOLOGIN`;
    await admin`SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'third'`;
    const lost = Date.now();
    await sleep(LIMIT);
    const before = losing.stdout.length;
    await system.handled(100);
    assert.equal(losing.stdout.slice(before), "");
    assert.deepEqual(system.failures.filter(({ sent }) => sent > lost + LIMIT), []);

    // Without a ready node, the work goes to the node that is left, also while the registry lists the dead node.
    await good.stop("SIGKILL");
    await untilWorking(losing, ["began call", "began event", "began job"]);
    await admin`ALTER ROLE third LOGIN`;
    await losing.ready(/this node is ready/);
    await system.handled(50);
  });
}

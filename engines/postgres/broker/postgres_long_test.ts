import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import {
  messageOf,
  testBroker,
  testBrokerBacklog,
  testBrokerOutages,
} from "../../../testing/conformance/broker.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../../../tests/fixtures/tls.ts";
import { breakableLink } from "../../../tests/support/fakes/breakable_link.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { without } from "../../../tools/programs.ts";
import { startCluster } from "../../../tools/servers/clusters.ts";
import { enableTls, psql } from "../../../tools/servers/postgres.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { open, postgresHarness } from "../test_support/brokers.ts";
import { machineClock } from "../../../adapters/machine/clock.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { timeUntilPollTick } from "../../../runtime/base/system/poll_tick.ts";
import { FALLBACK_POLL_INTERVAL } from "./server.ts";

const { skip, url } = await serverOrSkip("postgres");
const suite = { name: "postgres", skip, create: (settings) => postgresHarness(url, settings) };

// On a busy machine, the usual short lease of tests would end, and events would rightly be delivered twice.
testBrokerBacklog(
  { ...suite, create: (settings) => postgresHarness(url, { ...settings, lease: 30_000 }) },
  100_000,
);
testBrokerOutages(suite);

const withoutPooler = without("postgres", "pgbouncer");
const pooler = withoutPooler ? undefined : await startCluster("postgres-pgbouncer");
after(() => pooler?.[Symbol.asyncDispose]());
testBroker({
  name: "postgres with a namespace behind PgBouncer",
  skip: withoutPooler,
  bounded: false,
  create: (settings) => postgresHarness(pooler.url, { ...settings, namespace: "shop" }),
});

test("behind PgBouncer, a quick retry reaches another member between two of its looks", {
  skip: withoutPooler,
}, async () => {
  await using harness = await postgresHarness(pooler.url, { attempts: 3, lease: 30_000 });
  const [began, outcome, attempts] = [Promise.withResolvers(), Promise.withResolvers(), []];
  await harness.there.subscribe("mail", () => (began.resolve(), outcome.promise), { queue: "q" });
  await harness.here.publish("mail", messageOf("1"));
  await began.promise;
  await harness.other.subscribe("mail", ({ attempt }) => void attempts.push(attempt), { queue: "q" });
  await sleep(
    machineClock,
    timeUntilPollTick(machineClock, FALLBACK_POLL_INTERVAL) + FALLBACK_POLL_INTERVAL + 50,
  );
  outcome.reject(new Error("no disk"));
  await until(() => attempts.length > 0);
});

for (const fault of ["dies", "falls silent"]) {
  test(`no event is lost or overtaken if the primary ${fault}, and a synchronous standby takes over`, {
    skip,
  }, async () => {
    await using cluster = await startCluster("postgres-standby");
    const [primary, standby] = cluster.members;
    const link = await breakableLink(primary.port);
    using _ = { [Symbol.dispose]: link.kill };
    await using broker = await open(cluster.url.replace(primary.address, link.address));
    await assert.rejects(open(standby.url), /takes no writes/);
    const got = new Set();
    await broker.subscribe("t", ({ message }) => void got.add(Number(message.id)), { queue: "q" });
    for (let id = 0; id < 600; id++) {
      if (id === 300) {
        void Promise.resolve(fault === "dies" ? primary.kill() : link.freeze()).then(() =>
          psql(standby, "SELECT pg_promote()")
        );
      }
      await until(() =>
        broker.publish("t", { ...messageOf(`${id}`), key: "k" }).then(() => true, () => false)
      );
    }
    await until(() => got.size === 600);
    assert.deepEqual([...got], [...Array(600).keys()]);
  });
}

test("TLS and a password are checked", { skip }, async () => {
  await using server = await startServer("postgres");
  await psql(server, "ALTER ROLE postgres PASSWORD 'right'");
  writeFileSync(
    join(server.setup.folder, "data/pg_hba.conf"),
    "hostssl all all 127.0.0.1/32 scram-sha-256\n",
  );
  enableTls(server, { cert: SERVER_CERT, key: SERVER_KEY });
  await server.restart();
  const login = (password) => `${server.url.replace("@", `:${password}@`)}?sslmode=verify-full`;
  const tls = { ca: CA_CERT };
  await using broker = await open(login("right"), { tls });
  assert.equal((await broker.publish("t", messageOf("1"))).accepted, 0);
  await assert.rejects(open(login("right")), { status: "failed_precondition", message: /certificate/ });
  await assert.rejects(open(login("guess"), { tls }), /^(?!.*guess).*password authentication failed/);
});

/** What `muon events`, `muon doctor` and the start say about external topics, without a server. */
// test: once
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { createService } from "../../mod.ts";
import { lineLogger } from "../../runtime/system/log.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { freePorts } from "../../tools/servers/server.ts";
import { runMuon } from "../support/command.ts";

/** A registry and a broker in files. `lines` has the log of all services. */
async function setUp() {
  const folder = await mkdtemp(join(tmpdir(), "muon-external-"));
  const stack = new AsyncDisposableStack();
  stack.defer(() => rm(folder, { recursive: true, force: true }));
  const lines = [];
  const log = lineLogger((line) => lines.push(line), { time: false });
  const own = {
    registry: "file",
    registryAddress: join(folder, "registry"),
    broker: "sqlite",
    brokerAddress: join(folder, "events.db"),
  };
  return {
    own,
    lines,
    service: (options) => stack.use(createService({ ...own, name: "shop", log, ...options })),
    muon: (line, options) => runMuon(line, { code: { ...own, logLevel: "error", ...options } }),
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

/** Returns the URL of a broker that does not run. */
async function absentBroker() {
  return `jetstream://ada:s3cret@127.0.0.1:${(await freePorts(1))[0]}`;
}

const fail = () => ({ deadLetter: "a bug" });

test("the commands show the broker that responds, and name the broker that does not", async () => {
  await using world = await setUp();
  const shop = world.service().subscribe("mail", fail, { queue: "mailer" }).subscribe("orders", () => {});
  await shop.start();
  await shop.publish("mail", 1);
  await until(() => shop.deadLetters.total === 1);
  const options = { externalTopics: { orders: await absentBroker() } };
  const [list, doctor] = await Promise.all(
    ["events", "doctor"].map((command) => world.muon(`${command} --timeout 3s`, options)),
  );
  assert.match(list, /^mail +mailer +1 +0 [^]* mail +mailer +a bug/m);
  assert.match(list, /^orders .* \?$/m);
  assert.equal(list.match(/Cannot read from the broker jetstream:\/\/127\.0\.0\.1:\d+: /g).length, 1);
  assert.match(list, /exit 1\n$/);
  assert.match(doctor, /the broker jetstream:\S+ cannot be read[^]*mail has 1 dead letter/);
  const discarded = await world.muon("events --discard all", options);
  assert.match(discarded, /^Cannot read from the broker jetstream:[^]*Deleted 1 dead letter\nexit 1\n$/);
  await shop.stop();
  assert.match(await world.muon("events --delete_queue mailer --topic mail", options), /^Deleted the queue/);
  assert.doesNotMatch(list + doctor + discarded, /s3cret/);
});

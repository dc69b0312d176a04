// test: once
// test: posix
import assert from "node:assert/strict";
import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { pathToFileURL } from "node:url";
import { connect, SILENT } from "../../mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { without } from "../../tools/programs.ts";
import { startServer } from "../../tools/servers/server.ts";
import { recentReleases, release } from "../support/releases.ts";
import { DURABLE, testChaos } from "../support/suites/event_chaos.ts";

const old = release("d510b07");

testChaos({ events: 10_000, rounds: 1, pause: 100, old });
testChaos({ events: 10_000, rounds: 0, pause: 0, old });

// The files in tests/releases/ do this on the brokers that 7c65f33 has added.
for (const recent of recentReleases()) {
  describe(recent.commit, () => testChaos({ events: 10_000, rounds: 1, pause: 100, old: recent }));
}

for (const { broker, server: name } of DURABLE) {
  const skip = old.skip || (name !== undefined && without(name));
  test(`${broker}: a subscriber of d510b07 gets an event for later at its time`, { skip }, async () => {
    await using server = name && await startServer(name);
    const brokerAddress = server?.address ?? join(mkdtempSync(join(old.folder, "events-")), "events.db");
    const options = { registry: "memory", transport: "memory", broker, brokerAddress, log: SILENT };
    const { createService } = await import(pathToFileURL(join(old.folder, "mod.ts")).href);
    const times = [];
    await using service = createService({ ...options, name: "old" })
      .subscribe("t", () => void times.push(Date.now()), { queue: "q" });
    await service.start();
    await using mesh = await connect(options);
    const at = new Date(Date.now() + 2_000);
    await mesh.publish("t", {}, { at });
    await until(() => times.length > 0);
    assert.ok(times[0] >= at.getTime());
  });
}

// test: once
// test: alone
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { SWEEP } from "../../../adapters/net/net_host.ts";
import { without } from "../../../tools/programs.ts";
import { RUNTIMES } from "../../../tools/runtimes.ts";
import type { Variant } from "./deployment.ts";
import { misses } from "./figures.ts";
import { withoutLan } from "./lan.ts";
import { programsOf, type Row, ROWS } from "./rows.ts";
import { Runner, titleOf, variantOf } from "./runner.ts";

const runner = new Runner();
const noLan = withoutLan();

/** HTTP/1.1 has no ping, so only the system can tell a reader that stands still from one that is gone. */
const HTTP_READER: Row = {
  name: "http_reader",
  fault: "the reader of a quiet stream over `http` stands still, and then its host vanishes",
  nodes: 1,
  link: { rtt: 1 },
  // With gRPC, Deno and Bun use muon's own HTTP server.
  settings: {
    MUON_TRANSPORT: "http",
    MUON_ENABLE_GRPC: "true",
    MUON_KEEPALIVE_TIME: "2s",
    MUON_KEEPALIVE_TIMEOUT: "10s",
  },
  goal: { known: 15 },
  async run({ caller, callerHost, callerProcess, lan, nodes }) {
    // Deno leaves the time between probes to the system. This sets it only in the node's namespace.
    await nodes[0].host.namespace.shell("echo 1 > /proc/sys/net/ipv4/tcp_keepalive_intvl");
    caller.read({ count: 2, bytes: 1, pause: 300_000 }).catch(() => {});
    await caller.firstItem();
    callerProcess.signal("SIGSTOP");
    await sleep(SWEEP + 15_000);
    const faultAt = Date.now();
    await lan.isolate(callerHost);
    const [, ended] = await nodes[0].process.ready(/the stream ended at (\d+)\./, 60_000);
    assert.ok(Number(ended) > faultAt, "the stream has ended while its reader was there");
    return { known: (Number(ended) - faultAt) / 1_000 };
  },
};

function testRow(row: Row, variant: Variant): void {
  const skip = noLan || without(...programsOf(row));
  // The row begins here, because not every runtime runs tests side by side.
  const outcome = skip ? undefined : runner.run(row, variant);
  outcome?.catch(() => {}); // Its test reports the error.

  test(titleOf(row, variant), { skip }, async () => {
    const { figures, log } = await outcome;
    const missed = misses(figures, row.goal);
    assert.deepEqual(missed, [], `${missed.join("\n")}\n${JSON.stringify(figures, null, 2)}\n${log}`);
  });
}

for (const row of ROWS) {
  for (const tls of [false, true]) testRow(row, variantOf(row, { library: "muon", tls }));
}
for (const server of RUNTIMES) {
  for (const tls of [false, true]) {
    testRow(HTTP_READER, { library: "muon", tls, servers: [server], caller: "bun" });
  }
}

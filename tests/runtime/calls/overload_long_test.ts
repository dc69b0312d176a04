// test: alone
/** A node in a process of its own gets more calls than its thread can handle, over each transport and the gateway. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { currentRuntime } from "../../../tools/runtimes.ts";
import { sendPeak, startBusy, TIMEOUT } from "../../support/peak.ts";
import { serverOrSkip } from "../../support/server.ts";

const [nats, rabbitmq] = [await serverOrSkip("nats"), await serverOrSkip("rabbitmq")];
const text = "x".repeat(1_000);
const long = { timeout: 120_000 };

function check(name: string, { useful, recovered, probes }): void {
  console.log(
    `${name} on ${currentRuntime()}: ${Math.round(100 * useful)} % of the time went to answered calls`,
  );
  assert.ok(useful >= 0.5, `useful: ${useful}`);
  assert.ok(recovered >= 0.95, `recovered: ${recovered}`);
  for (const [probe, share] of Object.entries(probes)) assert.ok(share >= 0.9, `${probe}: ${share}`);
}

function peakOfCalls({ mesh }, { load, ...work }) {
  const call = (endpoint: string, input?: unknown, timeout = 1_000) =>
    mesh.call("busy", endpoint, input, { timeout });
  return sendPeak(() => call("Busy.Work", { text, ...work }, TIMEOUT), {
    holds: work.holds,
    load,
    probes: { health: () => call("Debug.Health"), "another method": () => call("Busy.Ping") },
  });
}

for (const load of [2, 10]) {
  for (
    const [transport, skip] of [["ws"], ["grpc"], ["http"], ["mucp"], [nats.url, nats.skip], [
      rabbitmq.url,
      rabbitmq.skip,
    ]]
  ) {
    const name = `${transport?.split(":")[0]}, ${load} times the capacity`;
    test(name, { ...long, skip }, async () => {
      await using busy = await startBusy(currentRuntime(), { transport });
      // Each call over HTTP needs a socket, of which a caller has only 256.
      check(
        name,
        await peakOfCalls(busy, { load, holds: ["http", "mucp"].includes(transport) ? 10 * load : 10 }),
      );
    });
  }

  for (
    const [where, work] of Object.entries({
      "in an async handler": { before: 0 },
      "after I/O": { before: 20 },
      "between two I/Os": { before: 20, after: 20 },
    })
  ) {
    const name = `work ${where}, ${load} times the capacity`;
    test(name, long, async () => {
      await using busy = await startBusy(currentRuntime());
      check(name, await peakOfCalls(busy, { load, holds: 10, ...work }));
    });
  }

  test(`the gateway, ${load} times the node's capacity`, long, async () => {
    await using busy = await startBusy(currentRuntime(), { gateway: [] });
    const request = async (path: string, init = {}) => {
      const response = await fetch(busy.url + path, { ...init, signal: AbortSignal.timeout(TIMEOUT) });
      const body = await response.text();
      assert.equal(response.status, 200, body);
      return Number(body);
    };
    const holds = 10 * load;
    const post = {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ holds }),
    };
    const probes = { health: () => request("/healthz"), "another method": () => request("/ping") };
    check(
      `the gateway, ${load} times the node's capacity`,
      await sendPeak(() => request("/work", post), { holds, load, probes }),
    );
  });

  const name = `the gateway, ${load} times the capacity of its middleware`;
  test(name, long, async () => {
    await using busy = await startBusy(currentRuntime(), {
      gateway: ["--api_web", "tests/fixtures/slow_site.ts"],
    });
    const request = async (path: string, headers = {}) => {
      const response = await fetch(busy.url + path, { headers, signal: AbortSignal.timeout(TIMEOUT) });
      assert.equal(response.status, 200, await response.text());
      return Number(response.headers.get("held"));
    };
    const holds = 10 * load;
    const headers = { holds: String(holds), "connect-timeout-ms": String(TIMEOUT) };
    const probes = { health: () => request("/healthz") };
    check(name, await sendPeak(() => request("/ping", headers), { holds, load, probes }));
  });
}

test("large inputs, which wait at their sender", long, async () => {
  await using busy = await startBusy(currentRuntime());
  check("large inputs", await peakOfCalls(busy, { load: 2, holds: 50, text: "x".repeat(1_000_000) }));
});

test("retries add little to a peak, and most calls that fail are marked as not run", long, async () => {
  await using busy = await startBusy(currentRuntime());
  const { errors, sent } = await peakOfCalls(busy, { load: 10, holds: 10 });
  const { endpoints } = await busy.mesh.call("busy", "Debug.Stats");
  const { requests } = endpoints["Busy.Work"];
  assert.ok(requests > sent && requests < 1.15 * sent, `${requests} attempts for ${sent} calls`);
  const refused = errors.filter((error) => error.status === "resource_exhausted" && error.notProcessed);
  assert.ok(refused.length > 0.8 * errors.length, `${refused.length} of ${errors.length}`);
});

/** The rules of docs/alerts.yml in a real Prometheus, and the subscriber of docs/guides/health_and_metrics.md. */
// test: once
// test: posix
// test: alone
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { parse, stringify } from "yaml";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { ROOT } from "../../../tools/runtimes.ts";
import { freePorts, startServer } from "../../../tools/servers/server.ts";
import { spawnOn } from "../../support/processes.ts";
import { blockWith } from "../../support/project.ts";

const GUIDE = "docs/guides/health_and_metrics.md";
const RULES = readFileSync(join(ROOT, "docs", "alerts.yml"), "utf8");
/** A minute of the rules lasts so many seconds here. */
const MINUTE = 2;
const MINUTES = { m: 1, h: 60, d: 1_440 };
/** Prometheus finds each process twice: at `/sd`, where a dead target vanishes, and in a fixed list. */
const JOBS = ["muon", "static"];

/** Shortens the durations, which the rules write as `5m`, or as `5 * 60` where Prometheus needs a number. */
function scaled(rules: string): string {
  return rules.replaceAll(/\b(\d+)([mhd])\b/g, (_, count, unit) => `${count * MINUTES[unit] * MINUTE}s`)
    .replaceAll(/ \* 60\b/g, ` * ${MINUTE}`);
}

async function startPrometheus({ os, secret, ports }) {
  const discovery = await blockWith("docs/reference/metrics.md", "http_sd_configs");
  const loading = await blockWith(GUIDE, "rule_files");
  const prepare = ({ folder }) => {
    const config = parse(
      loading + discovery.replaceAll("127.0.0.1:8090", os).replace("/etc/prometheus", folder),
    );
    config.global = { scrape_interval: "1s", evaluation_interval: "1s" };
    config.scrape_configs[0].http_sd_configs[0].refresh_interval = `${MINUTE}s`;
    const targets = ports.map((port) => `127.0.0.1:${port}`);
    config.scrape_configs.push({ job_name: "static", static_configs: [{ targets }] });
    writeFileSync(join(folder, "prometheus.yml"), stringify(config));
    writeFileSync(join(folder, "muon_secret"), secret);
    writeFileSync(join(folder, "alerts.yml"), scaled(RULES));
  };
  return await startServer("prometheus", { kind: { prepare } });
}

test("no alert fires in a rolling deployment, and each incident fires its own", {
  skip: without("prometheus"),
}, async () => {
  await using stack = new AsyncDisposableStack();
  const state = mkdtempSync(join(tmpdir(), "muon-alerts-"));
  // Inside the tree, so that the snippet finds the package.
  const scratch = mkdtempSync(join(ROOT, "tests", ".scratch-alerts-"));
  stack.defer(() => [state, scratch].forEach((folder) => rmSync(folder, { recursive: true, force: true })));
  const env = { MUON_REGISTRY_ADDRESS: join(state, "registry"), XDG_STATE_HOME: state };
  const spawnMuon = (...args) => stack.use(spawnOn("bun", "toolkit/cli/muon.ts", { args, env }));
  const muon = async (...args) => {
    const command = spawnMuon(...args);
    await command.exited;
    return command.stdout + command.stderr;
  };
  const start = async (PART, port, VERSION = "1") => {
    const variables = { ...env, PART, VERSION, PORT: `${port}` };
    const program = stack.use(spawnOn("bun", "tests/fixtures/incidents.ts", { env: variables }));
    await program.ready(/^ready$/m);
    return program;
  };

  const [osPort, ...ports] = await freePorts(7);
  const [first, second, third, ofBad, ofOthers, ofLonely] = ports;
  const os = `127.0.0.1:${osPort}`;
  await spawnMuon("os", "--server_address", os).ready(/muon\.monitor/);
  const account = await muon("call", "muon.auth", "Account.Create", "id=prometheus", 'scopes:=["scrape"]');
  await muon(
    ...["call", "muon.auth", "Rule.Create", "id=scrape", "scope=scrape"],
    ...["service=muon.monitor", "endpoint=Monitor.Targets"],
  );
  const secret = JSON.parse(account).secret;
  writeFileSync(
    join(scratch, "main.ts"),
    `${await blockWith(GUIDE, "class Alerts")}await (await import("@muon/muon")).run(Alerts);`,
  );
  const subscriber = stack.use(spawnOn("bun", join(scratch, "main.ts"), { env }));
  const [lonely, ...old] = await Promise.all([
    start("lonely", ofLonely),
    start("shop", first),
    start("shop", second),
  ]);
  const others = await start("others", ofOthers);
  const prometheus = stack.use(await startPrometheus({ os, secret, ports }));

  const api = async (path) => (await (await fetch(`${prometheus.url}/api/v1/${path}`)).json()).data;
  const query = async (text) => {
    // `until` asks so often that it would take the processor from the services.
    await sleep(250);
    return (await api(`query?query=${encodeURIComponent(text)}`)).result;
  };
  /** The alerts that have fired so far, by their names and subjects. */
  const fired = async (job) =>
    (await query(`max_over_time(ALERTS{alertstate="firing", job="${job}"}[1h])`)).map(({ metric }) =>
      ["alertname", "service", "endpoint", "method", "workflow", "version", "topic", "outbox", "config"]
        .flatMap((label) => metric[label] ?? []).join(" ") +
      (metric.instance === undefined ? "" : ` at ${metric.instance.split(":")[1]}`)
    ).sort();
  /** Waits until both jobs have known a process for so many minutes of the rules. */
  const watched = (port, minutes) =>
    until(
      async () =>
        (await query(`muon_service_ready{instance="127.0.0.1:${port}"} offset ${minutes * MINUTE}s`))
          .length === JOBS.length,
      { state: () => prometheus.output },
    );
  // It leaks from the start, because its alert takes the longest.
  const leak = `MuonMemoryGrows at ${ofLonely}`;

  await watched(first, 6);
  // One node comes back at its address, and the other is replaced by a node at a new address.
  await old[0].stop();
  await start("shop", first, "2");
  await start("shop", third, "2");
  await old[1].stop();
  await watched(third, 12);
  for (const job of JOBS) assert.deepEqual((await fired(job)).filter((alert) => alert !== leak), [], job);
  assert.doesNotMatch(subscriber.stderr, /shop has no working node/);

  for (const program of [others, lonely]) program.write("break\n");
  await start("shop", ofBad, "bad");
  assert.match(await muon("job", "mailer", "nightly"), /the bucket is gone/);
  const expected = [
    "MuonCallsFail payments Payments.Charge",
    "MuonCallsFail payments Payments.Refund",
    "MuonDataIsAtRisk",
    "MuonDeadLetters",
    "MuonJobFails mailer nightly",
    leak,
    `MuonNodeFails shop bad at ${ofBad}`,
    `MuonNodeIsNotReady at ${ofLonely}`,
    "MuonOutboxIsBehind kv",
    "MuonOutgoingCallsFail elsewhere Elsewhere.Get",
    "MuonPublishingFails refused",
    "MuonQueueHasNoMembers abandoned",
    "MuonQueueIsBehind slow",
    "MuonRunsAreBlocked payments settle",
    "MuonSettingIsIgnored prices",
  ];
  const untilFired = async () => {
    for (const job of JOBS) {
      const missing = async () => {
        const all = await fired(job);
        return expected.filter((alert) => !all.includes(alert));
      };
      await until(async () => (await missing()).length === 0, {
        what: `the alerts of the job ${job}`,
        state: async () => `missing: ${await missing()}; fired: ${await fired(job)}`,
        limit: 150_000,
      });
    }
  };
  await untilFired();

  for (const { annotations } of (await api("alerts")).alerts) {
    // A label that is missing would leave a gap.
    for (const text of Object.values(annotations)) assert.match(text, /^\S+( \S+)*$/);
  }

  await lonely.stop("SIGKILL");
  expected.push("MuonServiceHasNoNodes lonely");
  await untilFired();
  await subscriber.ready(/lonely has no working node/);

  // Whether the bad node fails enough of all calls depends on how soon its caller ejects it. And muon keeps a slow
  // count of a queue for 20 times its duration, so a stall of two seconds can look like a backlog at this speed.
  const isIncidental = (alert) => /CallsFail shop Shop\.Buy$|QueueIsBehind sold$/.test(alert);
  for (const job of JOBS) {
    assert.deepEqual((await fired(job)).filter((alert) => !isIncidental(alert)), expected.sort(), job);
  }
  const staged = new Set(expected.map((alert) => alert.split(" ")[0]));
  assert.deepEqual(parse(RULES).groups[0].rules.filter(({ alert }) => !staged.has(alert)), []);
});

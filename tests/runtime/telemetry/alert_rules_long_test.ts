/** The rules of docs/alerts.yml under `promtool test rules`, with their real durations and one scrape a minute. */
// test: once
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import { isCallersMistake } from "../../../runtime/base/model/call_stats.ts";
import { STATUSES } from "../../../runtime/base/model/status.ts";
import { pathOf, without } from "../../../tools/programs.ts";
import { ROOT } from "../../../tools/runtimes.ts";
import { spawnProgram } from "../../support/processes.ts";

const RULES = join(ROOT, "docs", "alerts.yml");
const skip = without("prometheus");
const folder = mkdtempSync(join(tmpdir(), "muon-promtool-"));
after(() => rmSync(folder, { recursive: true, force: true }));

async function promtool(...args) {
  await using tool = spawnProgram(join(dirname(pathOf("prometheus")), "promtool"), { args });
  assert.equal(await tool.exited, 0, tool.stdout + tool.stderr);
}

/**
 * Tests which alerts fire.
 *
 * @param series Values for each minute, in promtool's notation: `0x9` is ten zeros, and `_x10` ten gaps.
 * @param firing The names of all alerts that fire, by minute.
 */
function scenario(name, series, firing) {
  test(name, { skip }, async () => {
    const file = join(folder, "test.yml");
    const tests = [{
      interval: "1m",
      input_series: Object.entries(series).map(([series, values]) => ({ series, values })),
      promql_expr_test: Object.entries(firing).map(([minute, names]) => ({
        expr: 'count by (alertname) (ALERTS{alertstate="firing"})',
        eval_time: `${minute}m`,
        exp_samples: names.map((name) => ({ labels: `{alertname="${name}"}`, value: 1 })),
      })),
    }];
    writeFileSync(file, JSON.stringify({ rule_files: [RULES], tests }));
    await promtool("test", "rules", file);
  });
}

const of = (metric, labels = "", instance = "a") => `${metric}{job="muon",instance="${instance}",${labels}}`;
const started = (instance) => of("process_start_time_seconds", "", instance);
const info = (instance, service = "shop") =>
  of("muon_service_info", `service="${service}",node="${instance}"`, instance);
const calls = (status, instance) =>
  of("muon_server_requests_total", `service="shop",endpoint="Buy",status="${status}"`, instance);
const runs = (status, instance) =>
  of("muon_job_runs_total", `service="shop",method="nightly",status="${status}"`, instance);
const success = (instance) =>
  of("muon_job_last_success_timestamp_seconds", 'service="shop",method="nightly"', instance);
const published = (status) => of("muon_events_published_total", `topic="sold",status="${status}"`);
const queue = (name) => of(`muon_queue_${name}`, 'topic="sold",queue="mailer"');
/** A process that was started long before Prometheus. */
const OLD = { [started()]: "-9000x200" };

test("promtool accepts the rules", { skip }, () => promtool("check", "rules", RULES));

for (const status of STATUSES) {
  const once = status === "internal" ? "0x9 1x30" : "_x10 1x30";
  const isMistake = isCallersMistake(status);
  scenario(`the first ${status} of a call, a publication and a job`, {
    ...OLD,
    [calls("ok")]: "0x40",
    [calls(status)]: once,
    [published("ok")]: "_x10 0x30",
    [published(status)]: "_x10 1x30",
    [runs(status)]: once,
    [success()]: "0x40",
  }, {
    9: [],
    14: [
      ...isMistake ? [] : ["MuonCallsFail", "MuonPublishingFails"],
      ...status === "canceled" ? [] : ["MuonJobFails"],
    ],
    16: status === "canceled" ? [] : ["MuonJobFails"],
  });
}

scenario("a failure before the first scrape counts, also at the address of a process that had one, too", {
  [started()]: "-9000x9 590x20",
  [calls("ok")]: "0x30",
  [calls("internal")]: "1x30",
}, { 9: [], 14: ["MuonCallsFail"], 16: [] });

scenario("old failures do not count when Prometheus first sees a process", {
  ...OLD,
  [calls("ok")]: "0x20",
  [calls("unavailable")]: "70x20",
  [published("ok")]: "0x20",
  [published("unavailable")]: "70x20",
  [runs("internal")]: "3x20",
  [success()]: "0x20",
}, { 0: [], 4: [], 10: [] });

scenario("a few failures among many calls, and calls of unknown methods, are no alert", {
  ...OLD,
  [calls("ok")]: "0+100x20",
  [calls("internal")]: "0+3x20",
  [calls("unimplemented").replace("Buy", "unknown")]: "0+9x20",
}, { 15: [] });

scenario("a node that cuts calls as it stops is no alert, for its callers neither", {
  [started("a")]: "-9000x11 stale",
  [calls("ok", "a")]: "0x11 stale",
  [calls("unavailable", "a")]: "_x10 50 50 stale",
  [info("a")]: "1x11 stale",
  [info("b")]: "_x10 1x30",
  [of("muon_client_requests_total", 'service="shop",endpoint="Buy",status="unavailable"', "c")]: "0x9 50x30",
}, Object.fromEntries(Array.from({ length: 20 }, (_, index) => [10 + index, []])));

const outgoing = {
  [of("muon_client_requests_total", 'service="shop",endpoint="Buy",status="deadline_exceeded"', "c")]:
    "0+9x30",
};
scenario("failures that only callers see", outgoing, { 9: [], 12: ["MuonOutgoingCallsFail"] });
scenario("failures that both sides see are one alert", {
  ...OLD,
  ...outgoing,
  [calls("deadline_exceeded")]: "0+9x30",
}, { 20: ["MuonCallsFail"] });

const refusals = (status, instance) =>
  of("muon_server_refusals_total", `service="shop",endpoint="Buy",status="${status}"`, instance);
const always = (from, to, names) =>
  Object.fromEntries(Array.from({ length: to - from + 1 }, (_, index) => [from + index, names]));

for (const [age, start] of [["an old", "-9000x40"], ["a new", "_x10 500x30"]]) {
  const refusing = {
    [started()]: start,
    [calls("ok")]: "_x10 0+10x30",
    [calls("resource_exhausted")]: "_x10 9+9x30",
    [refusals("resource_exhausted")]: "_x10 9+9x30",
    [of("muon_client_requests_total", 'service="shop",endpoint="Buy",status="resource_exhausted"', "c")]:
      "_x10 9+9x30",
  };
  scenario(`refusals of ${age} process are no alert, for its callers neither`, refusing, always(9, 35, []));
  scenario(`overload of ${age} process counts beside refusals with the same status`, {
    ...refusing,
    [calls("resource_exhausted")]: "_x10 14+14x30",
  }, always(15, 35, ["MuonCallsFail"]));
}

const responses = (result) => of("muon_site_responses_total", `service="shop",result="${result}"`);
for (
  const [alert, series] of [
    ["MuonCallsFail", calls("internal")],
    ["MuonPublishingFails", published("unavailable")],
    ["MuonSiteFails", responses("error")],
  ]
) {
  scenario(`${alert} has no gap if Prometheus finds a new process late`, {
    [started()]: "_x12 590x20",
    [series]: "_x12 20+10x20",
  }, always(16, 30, [alert]));
  scenario(`${alert} has no gap if a new process has the address of an old one`, {
    [started()]: "-9000x11 590x20",
    [series]: "900+10x11 20+10x20",
  }, always(9, 30, [alert]));
}

scenario("a site fails outside of its methods", {
  ...OLD,
  [responses("method")]: "0+100x9 900x20",
  [responses("error")]: "0x9 100+100x9 1000x10",
}, { 9: [], 14: ["MuonSiteFails"], 26: [] });

scenario("a few failures among the responses of methods are no alert", {
  ...OLD,
  [responses("method")]: "0+100x20",
  [responses("error")]: "0+3x20",
}, { 15: [] });

for (const [code, names] of [[500, ["MuonGatewayFails"]], [501, []], [429, []]]) {
  scenario(`a gateway responds with ${code}`, {
    [of("muon_http_requests_total", `route="other",code="${code}"`)]: "0+9x20",
  }, { 5: [], 10: names });
}

const twoNodes = (failing) => ({
  ...OLD,
  [started("b")]: "-9000x30",
  [info("a")]: "1x30",
  [info("b")]: "1x30",
  [calls("ok", "a")]: "0x30",
  [calls("internal", "a")]: "0+5x30",
  [calls("ok", "b")]: "0+1000x30",
  [calls("internal", "b")]: `0+${failing}x30`,
});
scenario("one node fails, although it gets few calls", twoNodes(0), { 10: ["MuonNodeFails"] });
scenario("if all nodes fail, none is singled out", twoNodes(500), { 10: ["MuonCallsFail"] });

scenario("one service of a process is gone, and comes back", {
  [info("a", "mailer")]: "1x200",
  [info("a")]: "1x9 stale _x150 1x40",
}, { 11: [], 12: ["MuonServiceHasNoNodes"], 150: ["MuonServiceHasNoNodes"], 162: [] });

scenario("a job's alert outlasts its node, and ends with a success on another", {
  [started("a")]: "-9000x19 stale",
  [runs("internal", "a")]: "0x9 1x9 stale",
  [success("a")]: "60x19 stale",
  [success("b")]: "_x20 0x99 7190x20",
}, { 9: [], 11: ["MuonJobFails"], 119: ["MuonJobFails"], 121: [] });

scenario("a frequent job that fails once is no alert", {
  ...OLD,
  [runs("internal")]: "0x9 1x30",
  [success()]: "0+60x9 540 660+60x30",
}, { 10: [], 11: [], 15: [], 30: [] });

scenario("a queue falls behind", {
  [queue("members")]: "1x40",
  [queue("waiting_events")]: "5x40",
  [queue("oldest_event_age_seconds")]: "0+60x40",
}, { 15: [], 21: ["MuonQueueIsBehind"] });

scenario("a queue falls behind on a broker that knows no ages", {
  [queue("members")]: "1x40",
  [queue("waiting_events")]: "5x9 5000x30",
  [queue("oldest_event_age_seconds")]: "0x40",
}, { 24: [], 31: ["MuonQueueIsBehind"] });

scenario("thousands of retries that are not due are no alert", {
  [queue("members")]: "1x40",
  [queue("waiting_events")]: "5000x40",
  [queue("oldest_event_age_seconds")]: "0x40",
  [queue("age_known")]: "1x40",
}, { 39: [] });

for (const members of [0, 1]) {
  scenario(`a paused queue with ${members} members is one alert, after an hour`, {
    [queue("members")]: `${members}x70`,
    [queue("waiting_events")]: "5x70",
    [queue("oldest_event_age_seconds")]: "0+60x70",
    [queue("paused")]: "1x70",
  }, { 50: [], 65: ["MuonQueueIsPaused"] });
}

scenario("a queue without members is one alert, once it has events", {
  [queue("members")]: "0x60",
  [queue("waiting_events")]: "0x9 5x50",
  [queue("oldest_event_age_seconds")]: "0x9 0+60x50",
}, { 9: [], 50: ["MuonQueueHasNoMembers"] });

scenario("a dead letter on a broker that cannot count them", {
  [of("muon_dead_letters")]: "0x20",
  [of("muon_dead_letters_total")]: "0x9 1x10",
}, { 9: [], 10: ["MuonDeadLetters"] });

for (
  const [alert, series, values] of [
    ["MuonDeadLetters", of("muon_dead_letters"), "0x9 1x9 0x9"],
    ["MuonNodeIsNotReady", of("muon_service_ready"), "1x9 0x9 1x9"],
    ["MuonOutboxIsBehind", of("muon_outbox_oldest_event_age_seconds"), "9x9 400x9 9x9"],
    ["MuonRunsAreBlocked", of("muon_workflow_blocked_runs"), "0x9 1x9 0x9"],
    ["MuonSettingIsIgnored", of("muon_config_ignored_changes"), "0x9 1x9 0x9"],
  ]
) scenario(`${series.split("{")[0]} raises ${alert}`, { [series]: values }, { 9: [], 15: [alert], 20: [] });

scenario("a pause holds back runs", { [of("muon_workflow_paused")]: "1x70" }, {
  50: [],
  65: ["MuonWorkflowIsPaused"],
});

const memory = of("muon_process_resident_memory_bytes");
scenario("memory leaks", { [memory]: "100e6+1e6x120" }, { 55: [], 75: ["MuonMemoryGrows"] });
scenario("memory grows after the start, with garbage, and in one step", {
  [memory]: `50e6+20e6x9 ${"250e6 300e6 400e6 ".repeat(30)} 500e6x100`,
}, Object.fromEntries(Array.from({ length: 200 }, (_, minute) => [minute, []])));

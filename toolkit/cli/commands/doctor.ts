/** `muon doctor` */
import type { Stats } from "../../../runtime/server/debug.ts";
import type { ServiceRecord } from "../../../plugin.ts";
import {
  brokerFailure,
  checkBrokers,
  checkDefaults,
  checkKeptEvents,
  checkRelays,
  checkSubscriptions,
  type Finding,
} from "../check_events.ts";
import { checkRules } from "../check_rules.ts";
import { checkSigningKeys } from "../check_signing_keys.ts";
import { checkWorkflows } from "../check_workflows.ts";
import { defineCommand, wrongUse } from "../command.ts";
import { failureOf } from "../errors.ts";
import { failingText } from "../../inspect/failing_checks.ts";
import { healthOfNodes } from "../node_health.ts";
import { eachNode, isAlive, type NodeAnswer } from "../nodes.ts";
import { allServices, memberOf, methodsOf, placeOf, shortIds, unreadableIn } from "../services.ts";
import { jsonLine } from "../view/json.ts";
import { fields } from "../../dashboard/stats.ts";
import { clean, styleOf } from "../view/style.ts";
import { hasProtocol } from "../../../runtime/model/record/foreign_nodes.ts";

/** Seconds by which clocks may differ before records seem too old or too new. */
const CLOCK_SKEW = 2;
/** Share of failed calls from which a method is reported. */
const FAILING = 0.05;

const RUNTIMES: Readonly<Record<string, string>> = { deno: "Deno", bun: "Bun", node: "Node" };

export default defineCommand({
  summary: "Finds what is wrong, and says what to do",
  usage: "",
  words: [],
  examples: ["doctor", "doctor --registry mdns"],
  details: "It ends with 1 if something is broken.",
  needs: "mesh",
  async run(io, line) {
    const [extra] = line.words;
    if (extra !== undefined) {
      throw wrongUse(`doctor takes no name, and ${extra} was given`, `muon health ${extra}`);
    }
    const { clock, platform } = line.system;
    const findings: Finding[] = line.notes.map((what) => ({ ok: "warn", what }));
    const registry = await line.registry();
    const runtime = RUNTIMES[platform.runtime] ?? platform.runtime;
    const namespace = registry.namespace === undefined ? "" : `; namespace ${registry.namespace}`;
    findings.unshift({
      ok: true,
      what: `${runtime} ${platform.version}; registry ${registry.name}${namespace}`,
    });
    const started = clock.now();
    let records: readonly ServiceRecord[] = [];
    try {
      records = (await allServices(registry, io.signal)).flatMap((service) => service.records).filter(
        hasProtocol,
      );
      const ms = Math.round(clock.now() - started);
      const what = `${records.length} ${records.length === 1 ? "record" : "records"} read in ${ms} ms`;
      const unreadable = unreadableIn(registry);
      if (unreadable !== undefined) {
        findings.push({ ok: false, what: unreadable, next: "install a newer muon" });
      }
      findings.push(
        records.length > 0 || unreadable !== undefined ? { ok: true, what } : {
          ok: "warn",
          what,
          next:
            "start a service, or name the registry that yours use: --registry, --registry_address, --namespace",
        },
      );
    } catch (error) {
      io.signal.throwIfAborted();
      findings.push({
        ok: false,
        what: `the ${placeOf(registry)} cannot be read: ${failureOf(error)?.detail ?? String(error)}`,
        next: "check --registry_address and that its server runs",
      });
    }
    const answers = await eachNode<Stats>(line, records, { endpoint: "Debug.Stats", signal: io.signal });
    const ids = shortIds(records);
    for (const answer of answers) findings.push(...examine(answer, ids.get(answer.node)!, clock.wall()));
    const alive = answers.filter(isAlive).length;
    if (answers.length > 0) {
      findings.push({
        ok: alive === answers.length,
        what: `${alive} of ${answers.length} nodes answer from here`,
      });
    }
    findings.push(...differences(records), ...await sameRoutes(records));
    findings.push(...failingMethods(answers));
    const responding = answers.filter(isAlive).map(({ record, node }) => ({ ...record, nodes: [node] }));
    const health = await healthOfNodes(line, responding, { signal: io.signal });
    for (const { record, node, failing } of health) {
      if (failing === undefined) continue;
      findings.push({
        ok: false,
        what: `${record.name} ${ids.get(node)} at ${node.address} is not ready: ${failingText(failing)}`,
        next: "check the settings of this node, and that it can reach what the check needs",
      });
    }
    // Without services, no rule can match.
    const idle = records.length === 0
      ? []
      : await checkRules(line, { records, responding, signal: io.signal });
    findings.push(...idle.map((finding): Finding => ({ ok: "warn", ...finding })));
    const asking = { records: responding, signal: io.signal, timeout: line.flags.timeout };
    findings.push(...checkBrokers(records));
    findings.push(...checkDefaults(records), ...checkSubscriptions(health), ...checkRelays(health));
    findings.push(...await checkSigningKeys(line, asking), ...await checkWorkflows(line, asking));
    try {
      findings.push(...await checkKeptEvents(line, asking));
    } catch (error) {
      io.signal.throwIfAborted();
      findings.push(brokerFailure("the broker", error));
    }
    if (io.json) io.out(`${jsonLine(findings)}\n`);
    else {
      const { green, yellow, red, dim } = styleOf(io);
      for (const { ok, what, next } of findings) {
        const mark = ok === true ? green("✓") : ok === "warn" ? yellow("!") : red("✗");
        io.out(`${mark} ${clean(what)}\n${next === undefined ? "" : dim(`    → ${clean(next)}\n`)}`);
      }
    }
    return findings.some(({ ok }) => ok === false) ? 1 : 0;
  },
});

/** What is wrong with one node. */
function examine(answer: NodeAnswer<Stats>, id: string, now: number): readonly Finding[] {
  const { record, node, value, error, ms } = answer;
  const who = `${record.name} ${id} at ${node.address}`;
  if (!isAlive(answer)) {
    const next = error!.status === "unavailable"
      ? "start it, or check the network; a record that is not renewed expires, by default after 60 s"
      : error!.status === "deadline_exceeded"
      ? "it is reached and does not respond in time: look at its log, or restart it"
      : `muon health ${record.name}`;
    return [{ ok: false, what: `${who}: ${error!.detail}`, next }];
  }
  const findings: Finding[] = [];
  const skew = typeof value?.timestamp === "number" ? value.timestamp - now / 1_000 : 0;
  if (Math.abs(skew) > CLOCK_SKEW + ms / 1_000) {
    findings.push({
      ok: "warn",
      what: `${who}: its clock is ${Math.round(Math.abs(skew))} s ${skew < 0 ? "behind" : "ahead"}`,
      next: "synchronize the clocks: records expire by them",
    });
  }
  if (typeof value?.registryAway === "number" && value.registryAway > 0) {
    findings.push({
      ok: "warn",
      what: `${who} has not reached its registry for ${value.registryAway} s`,
      next: "check that the registry runs, and that this node can connect to it",
    });
  }
  return findings;
}

/** Methods that have failed often since their nodes started. Calls that the caller canceled do not count. */
function failingMethods(answers: readonly NodeAnswer<Stats>[]): readonly Finding[] {
  return [...Map.groupBy(answers, ({ record }) => record.name)].flatMap(([service, nodes]) =>
    methodsOf(nodes.map(({ record }) => record)).flatMap((method): Finding | [] => {
      const total = (key: string) =>
        nodes.reduce(
          (sum, { value }) => sum + (Number(fields(value?.endpoints?.[method.name])[key]) || 0),
          0,
        );
      const [calls, failed] = [total("requests"), total("errors") - total("canceled")];
      if (failed <= 0 || failed < FAILING * calls) return [];
      return {
        ok: "warn",
        what: `${service} ${memberOf(method)}: ${failed} of ${calls} calls failed`,
        next: "muon trace",
      };
    })
  );
}

/** Routes for plain HTTP that two methods declare: `muon api` serves one of them. */
async function sameRoutes(records: readonly ServiceRecord[]): Promise<readonly Finding[]> {
  if (!records.some(({ endpoints }) => endpoints.some(({ metadata }) => metadata.http !== undefined))) {
    return [];
  }
  const [{ Routes }, { exposureOf }] = await Promise.all([
    import("../../../web/routing/routes.ts"),
    import("../../../web/routing/exposure.ts"),
  ]);
  const { conflicts } = new Routes({ records }, { exposure: exposureOf(undefined) });
  return conflicts.map(({ http, first, second }) => ({
    ok: "warn",
    what:
      `${first.service} ${first.member} and ${second.service} ${second.member} have the same route, ${http}`,
    next: "give one of them another path: muon api serves only one",
  }));
}

/** Methods whose schemas are not the same in all versions that run. */
function differences(records: readonly ServiceRecord[]): readonly Finding[] {
  return [...Map.groupBy(records, ({ name }) => name)].flatMap(([name, versions]) =>
    methodsOf(versions).flatMap((method): Finding | [] => {
      const holders = versions.filter(({ endpoints }) => endpoints.some((one) => one.name === method.name));
      const hashes = holders.map(({ endpoints }) =>
        endpoints.find((one) => one.name === method.name)!.metadata.schema
      );
      if (new Set(hashes).size < 2) return [];
      const all = holders.map(({ version }) => version).join(" and ");
      return {
        ok: "warn",
        what: `${name} ${memberOf(method)} differs between versions ${all}`,
        next: `muon check ${name}`,
      };
    })
  );
}

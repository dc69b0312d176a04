/** `muon doctor` */
import { countText } from "../view/count.ts";
import type { ServiceRecord } from "../../../plugin.ts";
import { hasProtocol } from "../../../runtime/base/model/record/foreign_nodes.ts";
import { readStats } from "../../dashboard/stats.ts";
import { registryFailureFinding } from "../check_records.ts";
import { CHECKS } from "../checks.ts";
import { defineCommand, refuseArguments } from "../command.ts";
import { withCauses } from "../internal/finding_causes.ts";
import type { Finding, MeshSnapshot } from "../findings.ts";
import { callEachNode, isAlive, recordWithOnlyNode } from "../nodes.ts";
import { allServiceRecords, shortNodeIdsOf, unreadableRecordText } from "../services.ts";
import { printJson } from "../view/json.ts";
import { sanitize, styleOf } from "../view/style.ts";
import { shell } from "../../shell.ts";

const RUNTIME_NAMES: Readonly<Record<string, string>> = { deno: "Deno", bun: "Bun", node: "Node" };

export default defineCommand({
  summary: "Finds what is wrong, and says what to do",
  usage: "",
  words: [],
  examples: ["doctor", "doctor --registry mdns"],
  details: "It ends with 1 if something is broken.",
  needs: "mesh",
  async run(io, commandLine) {
    refuseArguments("doctor", commandLine.words, (name) => shell`muon health ${name}`);
    const { clock, platform } = commandLine.system;
    const findings: Finding[] = commandLine.notes.map((findingText) => ({ ok: "warn", what: findingText }));
    const registry = await commandLine.registry();
    const runtimeName = RUNTIME_NAMES[platform.runtime] ?? platform.runtime;
    const namespaceText = registry.namespace === undefined ? "" : `; namespace ${registry.namespace}`;
    findings.unshift({
      ok: true,
      what: `${runtimeName} ${platform.version}; registry ${registry.name}${namespaceText}`,
    });
    const startedAt = clock.now();
    let records: readonly ServiceRecord[] = [];
    try {
      records = (await allServiceRecords(registry, io.signal)).filter(
        hasProtocol,
      );
      const durationMs = Math.round(clock.now() - startedAt);
      const findingText = `${countText(records.length, "record")} read in ${durationMs} ms`;
      findings.push(
        records.length > 0 || unreadableRecordText(registry) !== undefined
          ? { ok: true, what: findingText }
          : {
            ok: "warn",
            what: findingText,
            next:
              "start a service, or name the registry that yours use: --registry, --registry_address, --namespace",
          },
      );
    } catch (error) {
      io.signal.throwIfAborted();
      findings.push(registryFailureFinding(registry, error));
    }
    const statsResponses =
      (await callEachNode(commandLine, records, { endpoint: "Debug.Stats", signal: io.signal }))
        .map(({ value: rawStats, ...responseWithoutValue }) =>
          responseWithoutValue.error === undefined
            ? { ...responseWithoutValue, value: readStats(rawStats) }
            : responseWithoutValue
        );
    const snapshot: MeshSnapshot = {
      commandLine,
      registry,
      registeredRecords: records,
      records: statsResponses.filter(isAlive).map(recordWithOnlyNode),
      answers: statsResponses,
      shortIdByNode: shortNodeIdsOf(records),
      signal: io.signal,
      timeout: commandLine.flags.timeout,
    };
    for (const { findProblems: runCheck } of CHECKS) findings.push(...await runCheck(snapshot));
    const findingsWithCauses = await withCauses(findings, { ...snapshot, commandLine });
    if (io.json) {
      printJson(
        io,
        findingsWithCauses.map(({ ok: severity, what: findingText, next: advice, cause: causeText }) => ({
          ok: severity,
          what: findingText,
          next: advice,
          cause: causeText,
        })),
      );
    } else {
      const { green, yellow, red, dim } = styleOf(io);
      for (const { ok: severity, what: findingText, next: advice, cause: causeText } of findingsWithCauses) {
        const statusSymbol = severity === true ? green("✓") : severity === "warn" ? yellow("!") : red("✗");
        io.out(
          `${statusSymbol} ${sanitize(findingText)}\n${
            advice === undefined ? "" : dim(`    → ${sanitize(advice)}\n`)
          }`,
        );
        if (causeText !== undefined) io.out(`    cause: ${sanitize(causeText)}\n`);
      }
    }
    return findings.some(({ ok: severity }) => severity === false) ? 1 : 0;
  },
});

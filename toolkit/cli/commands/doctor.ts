/** `muon doctor` */
import type { ServiceRecord } from "../../../plugin.ts";
import { hasProtocol } from "../../../runtime/model/record/foreign_nodes.ts";
import { readStats } from "../../dashboard/stats.ts";
import { registryFailure } from "../check_records.ts";
import { CHECKS } from "../checks.ts";
import { defineCommand, wrongUse } from "../command.ts";
import { withCauses } from "../finding_causes.ts";
import type { Finding, MeshSnapshot } from "../findings.ts";
import { callEachNode, isAlive } from "../nodes.ts";
import { allServices, shortIds, unreadableRecordText } from "../services.ts";
import { jsonLine } from "../view/json.ts";
import { sanitize, styleOf } from "../view/style.ts";

const RUNTIME_NAMES: Readonly<Record<string, string>> = { deno: "Deno", bun: "Bun", node: "Node" };

export default defineCommand({
  summary: "Finds what is wrong, and says what to do",
  usage: "",
  words: [],
  examples: ["doctor", "doctor --registry mdns"],
  details: "It ends with 1 if something is broken.",
  needs: "mesh",
  async run(io, line) {
    const [unexpectedWord] = line.words;
    if (unexpectedWord !== undefined) {
      throw wrongUse(
        `doctor takes no name, and ${unexpectedWord} was given`,
        `muon health ${unexpectedWord}`,
      );
    }
    const { clock, platform } = line.system;
    const findings: Finding[] = line.notes.map((findingText) => ({ ok: "warn", what: findingText }));
    const registry = await line.registry();
    const runtimeName = RUNTIME_NAMES[platform.runtime] ?? platform.runtime;
    const namespaceText = registry.namespace === undefined ? "" : `; namespace ${registry.namespace}`;
    findings.unshift({
      ok: true,
      what: `${runtimeName} ${platform.version}; registry ${registry.name}${namespaceText}`,
    });
    const startedAt = clock.now();
    let records: readonly ServiceRecord[] = [];
    try {
      records = (await allServices(registry, io.signal)).flatMap((service) => service.records).filter(
        hasProtocol,
      );
      const durationMs = Math.round(clock.now() - startedAt);
      const findingText = `${records.length} ${
        records.length === 1 ? "record" : "records"
      } read in ${durationMs} ms`;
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
      findings.push(registryFailure(registry, error));
    }
    const responses = (await callEachNode(line, records, { endpoint: "Debug.Stats", signal: io.signal }))
      .map(({ value, ...answer }) =>
        answer.error === undefined ? { ...answer, value: readStats(value) } : answer
      );
    const snapshot: MeshSnapshot = {
      line,
      registry,
      registered: records,
      records: responses.filter(isAlive).map(({ record, node }) => ({ ...record, nodes: [node] })),
      answers: responses,
      ids: shortIds(records),
      signal: io.signal,
      timeout: line.flags.timeout,
    };
    for (const { find: runCheck } of CHECKS) findings.push(...await runCheck(snapshot));
    const findingsWithCauses = await withCauses(findings, { ...snapshot, line });
    if (io.json) {
      io.out(
        `${
          jsonLine(
            findingsWithCauses.map(({ ok, what: findingText, next, cause }) => ({
              ok,
              what: findingText,
              next,
              cause,
            })),
          )
        }\n`,
      );
    } else {
      const { green, yellow, red, dim } = styleOf(io);
      for (const { ok, what: findingText, next, cause } of findingsWithCauses) {
        const statusSymbol = ok === true ? green("✓") : ok === "warn" ? yellow("!") : red("✗");
        io.out(
          `${statusSymbol} ${sanitize(findingText)}\n${
            next === undefined ? "" : dim(`    → ${sanitize(next)}\n`)
          }`,
        );
        if (cause !== undefined) io.out(`    cause: ${sanitize(cause)}\n`);
      }
    }
    return findings.some(({ ok }) => ok === false) ? 1 : 0;
  },
});

/** `muon why` */
import { countText } from "../view/count.ts";
import type { Decision } from "../../../mod.ts";
import { callAsOwner } from "../../../os/shared/owner_call.ts";
import { processesOf } from "../../../os/shared/registered_nodes.ts";
import { CommandError, defineCommand, type Io, wrongUse } from "../command.ts";
import { findMethod, findService, shortNodeIdsOf } from "../services.ts";
import { printJson } from "../view/json.ts";
import { sanitize, styleOf } from "../view/style.ts";

/** The strategies that spread calls evenly or by weight, so that each node's share of the calls can be predicted. */
const PROPORTIONAL_STRATEGIES: ReadonlySet<string> = new Set(["random", "roundrobin"]);

/** The explanation for each filter that can exclude a node from selection. */
const EXCLUSION_REASONS: Readonly<Record<string, string>> = {
  ejected: "calls to it failed",
  endpoint: "its version does not have the method, others do",
  schema: "its version breaks the caller, others do not",
  unready: "it is not ready",
  tried: "the call has failed there",
  weight: "its weight is 0",
  subset: "this caller uses other nodes while they are not busy",
};

export default defineCommand({
  summary: "Shows which node would get a call, and why, without making it",
  usage: "SERVICE METHOD",
  words: ["service", "method"],
  examples: ["why shop.payments charge --from shop.orders", "why shop.payments charge"],
  flags: {
    from: { type: "string", help: "Ask the nodes of this calling service, which know their own ejections" },
  },
  details: "Without --from it shows what this command itself knows: a caller that has made no calls.\n" +
    "To see why calls fail, use muon trace.",
  needs: "mesh",
  async run(io, commandLine) {
    const [serviceName, methodName, unexpectedArgument] = commandLine.words;
    if (serviceName === undefined || methodName === undefined || unexpectedArgument !== undefined) {
      throw wrongUse("why takes a service and a method", "muon help why");
    }
    const registry = await commandLine.registry();
    const records = await findService(registry, serviceName, io.signal);
    const endpointName = findMethod(records, methodName)?.name ?? methodName;
    const explainRequest = { service: serviceName, endpoint: endpointName };
    const nodeAccess = {
      caller: await commandLine.mesh(),
      system: commandLine.system,
      timeout: commandLine.flags.timeout,
    };
    const shortIdByNodeId = new Map([...shortNodeIdsOf(records)].map(([{ id }, shortId]) => [id, shortId]));
    const { from: callerServiceName } = commandLine.flags;
    const callerDecisions: { readonly caller: string; readonly decision: Decision }[] = [];
    if (callerServiceName === undefined) {
      callerDecisions.push({ caller: "muon", decision: await commandLine.explain(explainRequest) });
    } else {
      const callerRecords = await findService(registry, callerServiceName, io.signal);
      const shortIdByCallerNode = shortNodeIdsOf(callerRecords);
      callerDecisions.push(
        ...await Promise.all(
          processesOf(callerRecords).map(async ({ record, node }) => {
            const explainCallOptions = {
              endpoint: "Debug.Explain",
              input: explainRequest,
              signal: io.signal,
            };
            const decision = await callAsOwner<Decision>(nodeAccess, { record, node }, explainCallOptions);
            if (!Array.isArray(decision?.nodes)) {
              throw new CommandError(`${node.id} does not explain its calls`, {
                next: "leave out --from: only services that use muon can explain their calls",
                status: "unimplemented",
              });
            }
            return {
              caller: io.json ? node.id : `${callerServiceName} ${shortIdByCallerNode.get(node)}`,
              decision,
            };
          }),
        ),
      );
    }
    if (io.json) printJson(io, callerDecisions);
    else {for (const callerDecision of callerDecisions) {
        io.out(formatDecisionText(callerDecision, { io, ids: shortIdByNodeId, method: methodName }));
      }}
    return callerDecisions.every(({ decision }) => callSharesOf(decision).size > 0) ? 0 : 1;
  },
});

/** Returns the fraction of calls that each eligible node gets, by node id. */
function callSharesOf({ nodes }: Decision): ReadonlyMap<string, number> {
  const eligibleNodes = nodes.filter(({ leftOutBy: excludingFilterName }) => excludingFilterName === "");
  const totalWeight = eligibleNodes.reduce((sum, { weight = 1 }) => sum + weight, 0);
  return new Map(
    eligibleNodes.map((
      { id, weight = 1 },
    ) => [id, totalWeight === 0 ? 1 / eligibleNodes.length : weight / totalWeight]),
  );
}

function formatDecisionText(
  { caller: callerLabel, decision }: { readonly caller: string; readonly decision: Decision },
  { io, ids: shortIdByNodeId, method: methodName }: {
    readonly io: Pick<Io, "colour">;
    readonly ids: ReadonlyMap<string, string>;
    readonly method: string;
  },
): string {
  const { service: serviceName, strategy: strategyName, known: knownNodeCount, nodes } = decision;
  const style = styleOf(io);
  const callShareByNodeId = callSharesOf(decision);
  const title = knownNodeCount === 0
    ? `knows no node of ${serviceName}`
    : `would call ${serviceName} ${methodName} on ${callShareByNodeId.size} of ${
      countText(knownNodeCount, "node")
    }`;
  const versionWidth = Math.max(...nodes.map(({ version }) => version.length));
  const idWidth = Math.max(...nodes.map(({ id }) => (shortIdByNodeId.get(id) ?? id).length));
  const nodeLines = nodes.map(
    (
      {
        id,
        version,
        leftOutBy: excludingFilterName,
        ejectedFor: remainingEjectionMs,
        zeroBy: zeroWeightCause,
        unready: unreadyReason,
      },
    ) => {
      const zeroWeightText = excludingFilterName === "weight" && zeroWeightCause !== undefined
        ? ` (${zeroWeightCause})`
        : "";
      const callFraction = callShareByNodeId.get(id);
      const ejectionText = remainingEjectionMs === undefined || excludingFilterName !== "ejected"
        ? ""
        : `, for ${Math.ceil(remainingEjectionMs / 1_000)} s more`;
      const outcomeText = callFraction === undefined
        ? style.yellow(
          sanitize(
            `left out: ${
              EXCLUSION_REASONS[excludingFilterName] ?? `filter ${excludingFilterName}`
            }${zeroWeightText}${ejectionText}`,
          ),
        )
        : PROPORTIONAL_STRATEGIES.has(strategyName)
        ? `gets ${Math.round(100 * callFraction)}% of the calls`
        : `may be picked by ${sanitize(strategyName)}`;
      const unreadyPrefix = excludingFilterName === "unready" ? "" : "; it is not ready";
      const unreadyText = unreadyReason === undefined
        ? ""
        : style.yellow(sanitize(`${unreadyPrefix} (${unreadyReason})`));
      return `  ${sanitize(shortIdByNodeId.get(id) ?? id).padEnd(idWidth)}  ${
        sanitize(version.padEnd(versionWidth))
      }  ${outcomeText}${unreadyText}`;
    },
  );
  return `${[sanitize(`${callerLabel} ${title}`), ...nodeLines].join("\n")}\n`;
}

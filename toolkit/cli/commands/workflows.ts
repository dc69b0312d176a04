/** `muon workflows` */
import { RUN_STATES, type RunState } from "../../../os/workflow/flow.ts";
import {
  CHANGES,
  type ListedRun,
  PAGE_SIZE,
  type RunFilter,
  type RunPage,
} from "../../../os/workflow/inspect/messages.ts";
import { type KnownWorkflow, WorkflowNodes } from "../../inspect/workflows.ts";
import { MuonError } from "../../process/command_line.ts";
import { CommandError, defineCommand, type Io, wrongUse } from "../command.ts";
import { OUT_FLAG, writeOutput } from "../output_file.ts";
import { allServices, findService } from "../services.ts";
import { jsonLine } from "../view/json.ts";
import { clean } from "../view/style.ts";
import { overviewText, runsText, runText } from "../view/workflows.ts";

const HELP = "muon help workflows";
const FILTERS = ["state", "prefix", "after", "first"] as const;
/** The most requests with which the command tries to fill a page. */
const MOST_REQUESTS = 50;
const DONE = { cancel: "Canceled", resume: "Resumed", delete: "Deleted" } as const;

type RunAction = keyof typeof DONE | "export";

/** A workflow, and the way to its nodes. */
interface Target {
  readonly nodes: WorkflowNodes;
  readonly known: KnownWorkflow;
}

export default defineCommand({
  summary: "Lists workflows and their runs; shows, cancels or resumes a run",
  usage: "[ACTION] [RUN]",
  words: ["service"],
  examples: [
    "workflows",
    "workflows orders fulfil --state blocked",
    "workflows orders fulfil order-42",
    "workflows resume orders fulfil order-42",
    "workflows export orders fulfil order-42 --out order-42.json",
  ],
  flags: {
    state: { type: "string", help: "Only runs in this state, such as waiting, blocked or failed" },
    prefix: { type: "string", help: "Only runs whose ids begin with this text" },
    after: { type: "string", help: "Continue a list after this id" },
    first: { type: "number", help: `List so many runs (default: ${PAGE_SIZE.usual})` },
    ...OUT_FLAG,
  },
  details:
    "RUN is SERVICE WORKFLOW ID. Without ID it lists runs, and without WORKFLOW it lists workflows.\n" +
    "ACTION is show (the default), cancel, resume, delete or export. cancel undoes the steps of a run.\n" +
    "resume tries a blocked run now. delete removes a run that has ended or is blocked, and undoes nothing.\n" +
    "export prints the journal for replay() of @muon/muon/testing. Runs are listed in the order of their ids.",
  needs: "mesh",
  changes: (_, [action = ""]) => CHANGES.includes(action),
  async run(io, line) {
    const { flags } = line;
    const { action, service, workflow, id } = readWords(line.words);
    const filter = FILTERS.find((name) => flags[name] !== undefined);
    if (filter !== undefined && (workflow === undefined || id !== undefined)) {
      throw wrongUse(`--${filter} is for a list of runs: name a service and a workflow, and no id`, HELP);
    }
    if (flags.out !== undefined && action !== "export") throw wrongUse("Only export has --out", HELP);
    const registry = await line.registry();
    const records = service === undefined
      ? (await allServices(registry, io.signal)).flatMap(({ records }) => records)
      : await findService(registry, service, io.signal);
    const nodes = new WorkflowNodes(line, io.signal);
    if (workflow === undefined) {
      const overview = await nodes.overview(records);
      io.out(io.json ? `${jsonLine(overview)}\n` : overviewText(overview, io));
      return overview.some(({ error }) => error !== undefined) ? 1 : 0;
    }
    const known = await nodes.named(records, workflow);
    try {
      if (id !== undefined) await actOnRun(io, { nodes, known }, { action, id, out: flags.out });
      else {
        const page = await fillPage({ nodes, known }, filterOf(flags));
        io.out(io.json ? `${jsonLine(page)}\n` : runsText(page, io));
      }
      return 0;
    } catch (cause) {
      if (
        !(cause instanceof MuonError) ||
        !["not_found", "failed_precondition", "invalid_argument"].includes(cause.status)
      ) throw cause;
      throw new CommandError(cause.detail, {
        next: `muon workflows ${service} ${workflow}`,
        status: cause.status,
        cause,
      });
    }
  },
});

function readWords(
  words: readonly string[],
): Partial<Record<"service" | "workflow" | "id", string>> & { readonly action: RunAction | undefined } {
  const action = [...CHANGES, "export"].find((name) => name === words[0]) as RunAction | undefined;
  // `show` lets a service have the name of an action.
  const [service, workflow, id, extra] = words.slice(action !== undefined || words[0] === "show" ? 1 : 0);
  if (extra !== undefined || (action !== undefined && id === undefined)) {
    throw wrongUse("Write cancel, resume, delete or export, and then SERVICE WORKFLOW ID", HELP);
  }
  return { action, service, workflow, id };
}

function filterOf(
  { state, prefix, after, first = PAGE_SIZE.usual }:
    & Partial<Record<"state" | "prefix" | "after", string>>
    & { readonly first?: number },
): RunFilter & { readonly limit: number } {
  if (state !== undefined && !RUN_STATES.includes(state as RunState)) {
    throw wrongUse(`--state must be one of ${RUN_STATES.join(", ")}`, HELP);
  }
  if (!Number.isInteger(first) || first < 1) throw wrongUse("--first must be a whole number from 1", HELP);
  return {
    state: state as RunState | undefined,
    prefix: prefix || undefined,
    after: after || undefined,
    limit: first,
  };
}

/** A node searches only a part of the runs for each request. */
async function fillPage({ nodes, known }: Target, filter: ReturnType<typeof filterOf>): Promise<RunPage> {
  const runs: ListedRun[] = [];
  let { after } = filter;
  for (let requests = 0; requests < MOST_REQUESTS && runs.length < filter.limit; requests++) {
    const limit = Math.min(filter.limit - runs.length, PAGE_SIZE.most);
    const page = await nodes.ask(known, { ...filter, action: "list", after, limit });
    runs.push(...page.runs);
    if (page.next === undefined) return { runs };
    after = page.next;
  }
  return { runs, next: after };
}

async function actOnRun(
  io: Io,
  { nodes, known }: Target,
  { action, id, out }: {
    readonly action: RunAction | undefined;
    readonly id: string;
    readonly out: string | undefined;
  },
): Promise<void> {
  if (action === undefined) {
    const run = await nodes.ask(known, { action: "show", id });
    io.out(io.json ? `${jsonLine(run)}\n` : runText(run, io));
  } else if (action === "export") {
    if (io.guest !== undefined) {
      throw wrongUse(
        "A journal has all values of its run, so it cannot be exported here",
        "run muon itself, as the user who runs the service",
      );
    }
    await writeOutput(io, `${jsonLine(await nodes.ask(known, { action, id }))}\n`, out);
  } else {
    await nodes.ask(known, { action, id });
    io.out(`${io.json ? jsonLine({ action, id }) : `${DONE[action]} the run ${clean(id)}`}\n`);
  }
}

/**
 * A service with workflows on PostgreSQL. Its callers are in the same process, as those of DBOS are.
 *
 * @module
 */
import * as z from "zod";
import { createService, definitionOf, Service, SILENT } from "../../mod.ts";
import { type Flow, Workflow, type Workflows, workflows } from "../../os/mod.ts";
import type { SendOperatorRequest } from "../../os/workflow/inspect/failure_groups.ts";
import { joinResponseMessages } from "../../os/workflow/inspect/messages.ts";
import type { WorkflowScheduler } from "../../os/workflow/workflow.ts";
import { inMemory } from "../../testing/in_memory.ts";
import { STEPS } from "./steps.ts";

@Service("counter")
class Counter {
  @Workflow({ input: z.number(), output: z.number() })
  async count(from: number, flow: Flow): Promise<number> {
    if (from < 0) await flow.sleep("rest", 86_400_000);
    let sum = from;
    for (let step = 0; step < STEPS; step++) sum = await flow.step(`step ${step}`, () => sum + 1);
    return sum;
  }

  @Workflow({ input: z.number() })
  async rest(ms: number, flow: Flow): Promise<void> {
    await flow.sleep("rest", ms);
  }
}

/** Starts the service, and returns its client. */
export async function startCounter(url: string): Promise<Workflows<Counter>> {
  return (await startInspectedCounter(url)).counter;
}

/** Starts the service, and returns its client with a function that asks about the runs of `count` as an operator does. */
export async function startInspectedCounter(
  url: string,
): Promise<{ readonly counter: Workflows<Counter>; readonly ask: SendOperatorRequest }> {
  const service = createService({ ...inMemory(), log: SILENT, settings: { kv: url } }).handle(Counter);
  await service.start();
  const jobs = definitionOf(Counter).jobs!;
  const { scheduler } = jobs.find(({ member }) => member === "count")!;
  const ask: SendOperatorRequest = async (request) =>
    await joinResponseMessages(
      (await (service.use(scheduler) as WorkflowScheduler).inspectorOf("counter")).respond(request),
    );
  return { counter: workflows<Counter>(service, "counter"), ask };
}

/**
 * Services alone on Cloudflare Workers: calls over service bindings, events over Queues, and the store, locks and jobs
 * in Durable Objects.
 *
 * ```ts
 * import { cloudflare } from "@muon/muon/cloudflare";
 *
 * // The classes have `edition: 2027`, so only their routes are public.
 * const app = cloudflare([Orders, Mailer]);
 * export default app;
 * export const { internal, MuonObject } = app;
 * ```
 *
 * @module
 */

import { definitionOf } from "../../decorators/scan.ts";
import { withShortcuts } from "../../runtime/server/shortcuts.ts";
import type { Runnable } from "../../decorators/types.ts";
import { type Edge, edge, type EdgeSettings, system } from "../../edge.ts";
import { CORE, type EdgeCore, type HasCore } from "../../runtime/edge/core.ts";
import { edgeLogger, untilReported } from "../../runtime/edge/log.ts";
import { WARM_UP } from "../../runtime/edge/warm_up.ts";
import { type EdgeEnvironment, type EdgeHost, HOST, type HostedOptions } from "../../runtime/edge/options.ts";
import { placeOf } from "../../runtime/edge/place.ts";
import { EdgeSettings as Settings } from "../../runtime/edge/settings.ts";
import type { WaitUntil } from "../../runtime/edge/visit.ts";
import type { EveryScheduler } from "../sync/every.ts";
import { storedNameOf } from "../../runtime/model/job.ts";
import { objectsOf } from "./bindings.ts";
import { QueueConsumer } from "./consumer.ts";
import { postponeBatch } from "./failed_start.ts";
import { JobWakes, wakeJob } from "./job_wakes.ts";
import type { QueueMessage } from "./mailbox.ts";
import { type Basics, objectClass, type ObjectHost } from "./object.ts";
import { LATER, LETTERS, manageLater, manageLetters, refusalOf, WORKFLOWS } from "./operator.ts";
import { fetchOver, RECORDS, REGISTRY, type WorkerRecords } from "./registry.ts";
import { STORES } from "./store.ts";
import { warmUpFor } from "./warm_up.ts";
import { type CloudflareWorker, WORKER_PARTS, type WorkerParts } from "./worker_parts.ts";

export { withAdmin } from "./admin/with_admin.ts";
export type { MuonObjectClass } from "./object.ts";
export type { CloudflareWorker } from "./worker_parts.ts";

const DEFAULTS = { registry: "cloudflare", broker: "cloudflare", kv: "cloudflare:" };
/** For a caller that passes no `ctx`. Work that is left after the response may then be cut off. */
const NO_CONTEXT = { waitUntil(): void {} };
/** The requests that check a deployment. Only these wait until the alarms of jobs are set. */
const PROBES = /\/(healthz|readyz)(\?|$)/;

/**
 * As `edge`, with Cloudflare's own parts as registry, broker and store.
 *
 * @param services One, or a list.
 * @param settings Options.
 * @throws {TypeError} If one is no service. Wrong options and missing bindings fail the first request.
 */
export function cloudflare<const T extends readonly unknown[]>(
  services: { [K in keyof T]: Runnable<T[K]> },
  settings?: EdgeSettings,
): CloudflareWorker;
/** As above, for one service. */
export function cloudflare<T>(service: Runnable<T>, settings?: EdgeSettings): CloudflareWorker;
export function cloudflare(
  services: object | readonly object[],
  settings: EdgeSettings = {},
): CloudflareWorker {
  // A cache adds subscriptions.
  const definitions = [services].flat().map((service) =>
    withShortcuts({ definition: definitionOf(service as never), implementation: {} }, { edge: true })
      .definition
  );
  const schedulers = new Map<string, Pick<Partial<EveryScheduler>, "name" | "times">>(
    definitions.flatMap(({ name, jobs = [] }) =>
      jobs.map((job) => [`${name}/${storedNameOf(job)}`, job.scheduler] as const)
    ),
  );
  const jobs = [...schedulers.keys()];
  const hasWorkflows = definitions.some(({ jobs }) => jobs?.some(({ workflow }) => workflow !== undefined));
  const consumer = new QueueConsumer(definitions);
  const plugins = [REGISTRY, consumer.plugin, ...STORES];
  const hosted = (environment: EdgeEnvironment): HostedOptions => {
    const options = typeof settings === "function" ? settings(environment) : settings;
    const host: EdgeHost = {
      plugins,
      defaults: DEFAULTS,
      fetch: fetchOver(environment),
      wakesWorkflows: true,
    };
    const broker = new Settings({ ...options, [HOST]: host }, environment).choice("broker", {
      registry: {},
      broker: {},
    });
    const delivers = broker?.name === "cloudflare";
    if (delivers) consumer.check(environment);
    if (jobs.length > 0) objectsOf(environment, `The job ${jobs[0]}`);
    return { ...options, [HOST]: { ...host, delivers } };
  };
  const warmUp = warmUpFor(definitions, { plugins, defaults: DEFAULTS });
  const app = edge(services as never, Object.assign(hosted, { [WARM_UP]: warmUp })) as Edge & HasCore;

  const basics = (environment: EdgeEnvironment): Basics => {
    let options: HostedOptions = {};
    try {
      options = (typeof settings === "function" ? settings(environment) : settings) ?? {};
      options = new Settings(options, environment).options;
    } catch {
      // The start fails for the same reason, and its error is logged.
    }
    const chosen = options.system ?? system();
    return { system: chosen, log: edgeLogger(chosen, options) };
  };
  const jobWakes = new WeakMap<EdgeCore, JobWakes>();
  const enter = async (beside: unknown, given: unknown): Promise<Entered> => {
    const environment = (beside ?? {}) as EdgeEnvironment;
    const context = (given ?? NO_CONTEXT) as Entered["context"];
    const waitUntil: WaitUntil = (promise) => context.waitUntil(promise);
    const core = await app[CORE](environment, waitUntil);
    if (!jobWakes.has(core)) jobWakes.set(core, new JobWakes(jobs, core));
    return { core, environment, context, waitUntil, wakes: jobWakes.get(core)! };
  };
  const answering = (trusted: boolean): Edge["fetch"] => async (request, beside, context) => {
    const entered = await enter(beside, context);
    const { wakes, environment, waitUntil } = entered;
    if (!wakes.isDone && PROBES.test(request.url)) await wakes.wake(environment);
    const response = await answer(request, entered, trusted);
    if (!wakes.isDone) waitUntil(wakes.wakeIfDue(environment));
    return response;
  };
  const answer = async (request: Request, entered: Entered, trusted: boolean): Promise<Response> => {
    const { core, environment, context, waitUntil } = entered;
    const url = request.url.includes("/.muon/") ? new URL(request.url) : undefined;
    if (trusted && url?.pathname === RECORDS) {
      const { namespace } = core.parts.options;
      return Response.json({ namespace, records: core.recordsAt(placeOf(url)) } satisfies WorkerRecords);
    }
    const isForWorkflows = hasWorkflows && url?.pathname === WORKFLOWS;
    if (url?.pathname !== LETTERS && url?.pathname !== LATER && !isForWorkflows) {
      return await (trusted ? app.internal! : app).fetch(request, environment, context);
    }
    const refusal = trusted ? undefined : await refusalOf(request, core);
    if (refusal !== undefined) return refusal;
    if (isForWorkflows) {
      const { manageWorkflows } = await import("./workflow_operator.ts");
      return await manageWorkflows(request, definitions, core.visit(waitUntil, environment));
    }
    await using broker = consumer.open(core, environment).broker;
    if (url.pathname === LATER) return await manageLater(request, broker);
    return await manageLetters(request, broker.deadLetters!);
  };
  const objectHost: ObjectHost = {
    jobs,
    timesOf: (job) => schedulers.get(job)?.times,
    basics,
    start: app[CORE],
    wake: wakeJob,
  };
  const parts: WorkerParts = { objectHost, options: hosted, enter };
  return {
    ...{ [WORKER_PARTS]: parts },
    fetch: answering(false),
    internal: { fetch: answering(true) },
    MuonObject: objectClass(objectHost),
    async queue(batch, beside, context) {
      const { messages } = batch as { readonly messages: readonly QueueMessage[] };
      const environment = beside as EdgeEnvironment;
      try {
        const entered = await enter(environment, context);
        entered.waitUntil(entered.wakes.wakeIfDue(environment));
        await consumer.consume(messages, entered);
      } catch (error) {
        await postponeBatch(messages, { ...basics(environment), error, environment });
        await untilReported(system().clock);
      }
    },
    async scheduled(_event, beside, context) {
      const { core, environment, wakes, waitUntil } = await enter(beside, context);
      await wakes.wake(environment);
      await core.register();
      await core.relayOutboxes(waitUntil);
    },
  };
}

/** An invocation, once the services have started. */
interface Entered {
  readonly core: EdgeCore;
  readonly environment: EdgeEnvironment;
  readonly context: { waitUntil: WaitUntil };
  readonly waitUntil: WaitUntil;
  readonly wakes: JobWakes;
}

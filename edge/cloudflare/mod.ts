/**
 * Runs services entirely on Cloudflare Workers: calls go over service bindings, events go over Queues, and the store,
 * locks and jobs are in Durable Objects.
 *
 * ```ts
 * import { cloudflare } from "@muon/muon/cloudflare";
 *
 * const app = cloudflare([Orders, Mailer]);
 * export default app;
 * export const { internal, MuonObject } = app;
 * ```
 *
 * @module
 */

import { definitionOf } from "../../decorators/scan.ts";
import { withShortcuts } from "../../runtime/server/guard.ts";
import type { Runnable } from "../../decorators/types.ts";
import { type Edge, edge, type EdgeSettings, system } from "../mod.ts";
import type { EdgeCore } from "../core/core.ts";
import { edgeLogger, waitForErrorReports } from "../core/log.ts";
import type { EdgeEnvironment, EdgeHost, HostedOptions } from "../core/options.ts";
import { edgeAddressOf } from "../core/address.ts";
import { EdgeSettings as Settings } from "../core/settings.ts";
import type { WaitUntil } from "../core/invocation.ts";
import type { EveryScheduler } from "../../os/sync/every.ts";
import { storedNameOf } from "../../runtime/base/model/job.ts";
import { durableObjectsOf } from "./internal/bindings.ts";
import { QueueConsumer } from "./internal/consumer.ts";
import { postponeBatch } from "./internal/failed_start.ts";
import { JobWaker, wakeJob } from "./internal/job_wakes.ts";
import type { QueueMessage } from "./internal/mailbox.ts";
import {
  createDurableObjectClass,
  type DurableObjectHost,
  type SystemAndLogger,
} from "./internal/durable_object.ts";
import {
  DEAD_LETTERS_PATH,
  DELAYED_EVENTS_PATH,
  manageDeadLetters,
  manageDelayedEvents,
  refuseWithoutOperatorToken,
  WORKFLOWS_PATH,
} from "./internal/operator.ts";
import {
  BINDINGS_REGISTRY_PLUGIN,
  fetchThroughBindings,
  SERVICE_RECORDS_PATH,
  type WorkerRecords,
} from "./internal/registry.ts";
import { OBJECT_STORE_PLUGINS } from "./internal/store.ts";
import { warmUpFor } from "./internal/warm_up.ts";
import { type CloudflareWorker, WORKER_INTERNALS, type WorkerInternals } from "./internal/worker_types.ts";
import { workflowsIn } from "../../runtime/server/workflows.ts";

export { withAdmin } from "./admin/with_admin.ts";
export type { MuonObjectClass } from "./internal/durable_object.ts";
export type { CloudflareWorker } from "./internal/worker_types.ts";

const DEFAULT_PLUGINS = { registry: "cloudflare", broker: "cloudflare", kv: "cloudflare:" };
/** The execution context for a caller that passes no `ctx`. Work that continues after the response may then be cut off. */
const NOOP_EXECUTION_CONTEXT = { waitUntil(): void {} };
/** Matches the health checks that verify a deployment. Only these requests wait until the alarms of jobs are set. */
const HEALTH_CHECK_PATHS = /\/(healthz|readyz)(\?|$)/;

/**
 * Creates a Worker from services, as `edge` does. By default, its registry uses service bindings, its broker uses
 * Queues, and its store uses Durable Objects.
 *
 * @param services A service, or a list of services.
 * @param settings The options, or a function that computes them from the Worker's environment.
 * @throws {TypeError} If one of the values is not a service. Wrong options and missing bindings do not throw here: they
 *   fail the first request.
 */
export function cloudflare<const T extends readonly unknown[]>(
  services: { [K in keyof T]: Runnable<T[K]> },
  settings?: EdgeSettings,
): CloudflareWorker;
/** Creates a Worker from a single service. Otherwise the same as the overload for a list. */
export function cloudflare<T>(service: Runnable<T>, settings?: EdgeSettings): CloudflareWorker;
export function cloudflare(
  services: object | readonly object[],
  settings: EdgeSettings = {},
): CloudflareWorker {
  // Apply the shortcuts before reading the definitions, because a response cache adds subscriptions.
  const definitions = [services].flat().map((service) =>
    withShortcuts({ definition: definitionOf(service as never), implementation: {} }, { edge: true })
      .definition
  );
  const schedulersByJob = new Map<string, Pick<Partial<EveryScheduler>, "name" | "times">>(
    definitions.flatMap(({ name, jobs = [] }) =>
      jobs.map((job) => [`${name}/${storedNameOf(job)}`, job.scheduler] as const)
    ),
  );
  const jobNames = [...schedulersByJob.keys()];
  const hasWorkflows = definitions.some(({ jobs }) => workflowsIn(jobs).length > 0);
  const consumer = new QueueConsumer(definitions);
  const plugins = [BINDINGS_REGISTRY_PLUGIN, consumer.plugin, ...OBJECT_STORE_PLUGINS];
  const hostedOptionsOf = (environment: EdgeEnvironment): HostedOptions => {
    const options = typeof settings === "function" ? settings(environment) : settings;
    const host: EdgeHost = {
      plugins,
      defaults: DEFAULT_PLUGINS,
      fetch: fetchThroughBindings(environment),
      wakesWorkflows: true,
    };
    const broker = new Settings({ ...options, edgeHost: host }, environment).choice("broker", {
      registry: {},
      broker: {},
    });
    const deliversEvents = broker?.name === "cloudflare";
    if (deliversEvents) consumer.check(environment);
    if (jobNames.length > 0) durableObjectsOf(environment, `The job ${jobNames[0]}`);
    return { ...options, edgeHost: { ...host, delivers: deliversEvents } };
  };
  const warmUp = warmUpFor(definitions, { plugins, defaults: DEFAULT_PLUGINS });
  const app = edge(services, hostedOptionsOf, { warmUp });

  const systemAndLogOf = (environment: EdgeEnvironment): SystemAndLogger => {
    let options: HostedOptions = {};
    try {
      options = (typeof settings === "function" ? settings(environment) : settings) ?? {};
      options = new Settings(options, environment).options;
    } catch {
      // Ignore invalid settings here. The start of the services fails for the same reason, and that error is logged.
    }
    const chosenSystem = options.system ?? system();
    return { system: chosenSystem, log: edgeLogger(chosenSystem, options) };
  };
  const jobWakers = new WeakMap<EdgeCore, JobWaker>();
  const startInvocation = async (
    rawEnvironment: unknown,
    rawContext: unknown,
  ): Promise<StartedInvocation> => {
    const environment = (rawEnvironment ?? {}) as EdgeEnvironment;
    const context = (rawContext ?? NOOP_EXECUTION_CONTEXT) as StartedInvocation["context"];
    const waitUntil: WaitUntil = (promise) => context.waitUntil(promise);
    const core = await app.coreOf(environment, rawContext);
    if (!jobWakers.has(core)) jobWakers.set(core, new JobWaker(jobNames, core));
    return { core, environment, context, waitUntil, wakes: jobWakers.get(core)! };
  };
  const createFetchHandler =
    (isTrusted: boolean): Edge["fetch"] => async (request, rawEnvironment, context) => {
      const invocation = await startInvocation(rawEnvironment, context);
      const { wakes: jobWaker, environment, waitUntil } = invocation;
      if (!jobWaker.isDone && HEALTH_CHECK_PATHS.test(request.url)) await jobWaker.wake(environment);
      const response = await routeRequest(request, invocation, isTrusted);
      if (!jobWaker.isDone) waitUntil(jobWaker.wakeIfDue(environment));
      return response;
    };
  const routeRequest = async (
    request: Request,
    invocation: StartedInvocation,
    isTrusted: boolean,
  ): Promise<Response> => {
    const { core, environment, context, waitUntil } = invocation;
    const url = request.url.includes("/.muon/") ? new URL(request.url) : undefined;
    if (isTrusted && url?.pathname === SERVICE_RECORDS_PATH) {
      const { namespace } = core.parts.options;
      return Response.json(
        { namespace, records: core.recordsAt(edgeAddressOf(url)) } satisfies WorkerRecords,
      );
    }
    const isForWorkflows = hasWorkflows && url?.pathname === WORKFLOWS_PATH;
    if (url?.pathname !== DEAD_LETTERS_PATH && url?.pathname !== DELAYED_EVENTS_PATH && !isForWorkflows) {
      return await (isTrusted ? app.internal! : app).fetch(request, environment, context);
    }
    const refusal = isTrusted ? undefined : await refuseWithoutOperatorToken(request, core);
    if (refusal !== undefined) return refusal;
    if (isForWorkflows) {
      const { manageWorkflows } = await import("./internal/workflow_operator.ts");
      return await manageWorkflows(request, core.services, core.visit(waitUntil, environment));
    }
    await using broker = consumer.open(core, environment).broker;
    if (url.pathname === DELAYED_EVENTS_PATH) return await manageDelayedEvents(request, broker);
    return await manageDeadLetters(request, broker.deadLetters!);
  };
  const objectHost: DurableObjectHost = {
    jobs: jobNames,
    timesOf: (job) => schedulersByJob.get(job)?.times,
    systemAndLogOf,
    start: (environment, waitUntil) => app.coreOf(environment, { waitUntil }),
    wake: wakeJob,
  };
  const internals: WorkerInternals = { objectHost, options: hostedOptionsOf, startInvocation };
  return {
    ...{ [WORKER_INTERNALS]: internals },
    fetch: createFetchHandler(false),
    internal: { fetch: createFetchHandler(true) },
    MuonObject: createDurableObjectClass(objectHost),
    async queue(batch, rawEnvironment, context) {
      const { messages } = batch as { readonly messages: readonly QueueMessage[] };
      const environment = rawEnvironment as EdgeEnvironment;
      try {
        const invocation = await startInvocation(environment, context);
        invocation.waitUntil(invocation.wakes.wakeIfDue(environment));
        await consumer.consume(messages, invocation);
      } catch (error) {
        await postponeBatch(messages, { ...systemAndLogOf(environment), error, environment });
        await waitForErrorReports(system().clock);
      }
    },
    async scheduled(_event, rawEnvironment, context) {
      const { core, environment, wakes: jobWaker, waitUntil } = await startInvocation(
        rawEnvironment,
        context,
      );
      await jobWaker.wake(environment);
      await core.register();
      await core.relayOutboxes(waitUntil);
    },
  };
}

/** An invocation of the Worker, after its services have started. */
interface StartedInvocation {
  readonly core: EdgeCore;
  readonly environment: EdgeEnvironment;
  readonly context: { waitUntil: WaitUntil };
  readonly waitUntil: WaitUntil;
  readonly wakes: JobWaker;
}

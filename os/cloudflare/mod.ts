/**
 * Services alone on Cloudflare Workers: calls over service bindings, events over Queues, and the store, locks and jobs
 * in Durable Objects.
 *
 * ```ts
 * import { cloudflare } from "@muon/muon/cloudflare";
 *
 * const app = cloudflare([Orders, Mailer], { public: "routes" });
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
import { type EdgeEnvironment, type EdgeHost, HOST, type HostedOptions } from "../../runtime/edge/options.ts";
import { placeOf } from "../../runtime/edge/place.ts";
import { EdgeSettings as Settings } from "../../runtime/edge/settings.ts";
import type { WaitUntil } from "../../runtime/edge/visit.ts";
import { nameIn } from "../../runtime/system/namespace.ts";
import { isUnavailable } from "../store/kv.ts";
import { objectsOf } from "./bindings.ts";
import { QueueConsumer } from "./consumer.ts";
import { linkTo } from "./link.ts";
import type { QueueMessage } from "./mailbox.ts";
import { type MuonObjectClass, objectClass } from "./object.ts";
import { LATER, LETTERS, manageLater, manageLetters, refusalOf, WORKFLOWS } from "./operator.ts";
import { fetchOver, RECORDS, REGISTRY, type WorkerRecords } from "./registry.ts";
import { STORES } from "./store.ts";

export type { MuonObjectClass } from "./object.ts";

/** A Worker: its default export, with the other two exports as properties. */
export interface CloudflareWorker extends Edge {
  /** Runs the handlers of `@Subscribe` for a batch of the Worker's queue. */
  queue(batch: unknown, environment: unknown, context: unknown): Promise<void>;
  /** The entry point for service bindings, at which all methods are open. Export it under this name. */
  readonly internal: Pick<Edge, "fetch">;
  /** The class of the Durable Objects. Export it under this name. */
  readonly MuonObject: MuonObjectClass;
}

const DEFAULTS = { registry: "cloudflare", broker: "cloudflare", kv: "cloudflare:" };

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
  const jobs = definitions.flatMap(({ name, jobs = [] }) => jobs.map(({ member }) => `${name}/${member}`));
  const hasWorkflows = definitions.some(({ jobs }) => jobs?.some(({ workflow }) => workflow !== undefined));
  const consumer = new QueueConsumer(definitions);
  const hosted = (environment: EdgeEnvironment): HostedOptions => {
    const options = typeof settings === "function" ? settings(environment) : settings;
    const plugins = [REGISTRY, consumer.plugin, ...STORES];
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
  const app = edge(services as never, hosted) as Edge & HasCore;

  let woken = jobs.length === 0;
  /** A job has no alarm before something has set it. */
  const wake = async (core: EdgeCore, environment: EdgeEnvironment): Promise<void> => {
    try {
      await Promise.all(jobs.map((job) => wakeJob(job, core, environment)));
      woken = true;
    } catch (error) {
      if (!isUnavailable(error)) throw error;
      core.parts.log.warn("the alarms of jobs cannot be set; the next request will try again", { error });
    }
  };
  const enter = async (beside: unknown, context: unknown): Promise<Entered> => {
    const environment = beside as EdgeEnvironment;
    const waitUntil: WaitUntil = (promise) => (context as { waitUntil: WaitUntil }).waitUntil(promise);
    const core = await app[CORE](environment, waitUntil);
    if (!woken) await wake(core, environment);
    return { core, environment, waitUntil };
  };
  const answering = (trusted: boolean): Edge["fetch"] => async (request, beside, context) => {
    const { core, environment, waitUntil } = await enter(beside, context);
    const url = request.url.includes("/.muon/") ? new URL(request.url) : undefined;
    if (trusted && url?.pathname === RECORDS) {
      const { namespace } = core.parts.options;
      return Response.json({ namespace, records: core.recordsAt(placeOf(url)) } satisfies WorkerRecords);
    }
    const isForWorkflows = hasWorkflows && url?.pathname === WORKFLOWS;
    if (url?.pathname !== LETTERS && url?.pathname !== LATER && !isForWorkflows) {
      return await (trusted ? app.internal! : app).fetch(request, beside, context);
    }
    const refusal = trusted ? undefined : await refusalOf(request, core);
    if (refusal !== undefined) return refusal;
    if (isForWorkflows) {
      const { manageWorkflows } = await import("./workflow_operator.ts");
      return await manageWorkflows(request, definitions, core.visit(waitUntil));
    }
    await using broker = consumer.open(core, environment).broker;
    if (url.pathname === LATER) return await manageLater(request, broker);
    return await manageLetters(request, broker.deadLetters!);
  };
  return {
    fetch: answering(false),
    internal: { fetch: answering(true) },
    MuonObject: objectClass({ jobs, system, start: app[CORE], wake: wakeJob }),
    async queue(batch, environment, context) {
      const { messages } = batch as { readonly messages: readonly QueueMessage[] };
      await consumer.consume(messages, await enter(environment, context));
    },
    async scheduled(_event, environment, context) {
      woken = jobs.length === 0;
      await (await enter(environment, context)).core.register();
    },
  };
}

function wakeJob(job: string, { parts: { options } }: EdgeCore, environment: EdgeEnvironment): Promise<void> {
  return linkTo(objectsOf(environment, job), nameIn(options.namespace, `job/${job}`))("wake", job);
}

/** An invocation, once the services have started. */
interface Entered {
  readonly core: EdgeCore;
  readonly environment: EdgeEnvironment;
  readonly waitUntil: WaitUntil;
}

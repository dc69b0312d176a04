/**
 * The decorator `@Workflow`, for methods whose runs survive restarts. The code that executes workflows is loaded only
 * if a service has a workflow.
 *
 * @module
 */

import type { BuiltInResource } from "../../runtime/base/model/resource.ts";
import { noteMember, type WorkflowNote, type WorkflowParts } from "../../decorators/bag.ts";
import type {
  AnyMethod,
  FitWith,
  InstanceSide,
  MaybeSchema,
  MethodContext,
  Misfit,
  Opaque,
  Parsed,
} from "../../decorators/types.ts";
import type { HostedJob } from "../../runtime/mesh/jobs.ts";
import type { Context, Resource, ResourceContext } from "../../runtime/base/model/context.ts";
import type { ErrorDeclarations } from "../../runtime/base/model/declared_errors.ts";
import { messageOf } from "../../runtime/base/model/errors.ts";
import { findWorkflow, type WorkflowCode, type WorkflowInspector } from "../../runtime/server/workflows.ts";
import type { Scheduler } from "../../runtime/base/model/job.ts";
import { processOf } from "../../runtime/mesh/process.ts";
import { WORKFLOW_BUCKET } from "./names.ts";
import { importApart } from "../../runtime/base/system/async_context.ts";
import { type Store, stores } from "../kv/stores.ts";
import { workflowMethodsOf } from "./endpoints.ts";
import type { FindingCaller, RunFinder } from "./inspect/run_query.ts";
import type { Engine } from "./internal/engine.ts";
import type { AnySchema } from "../../runtime/base/schema/schema.ts";
import type { DeclaredView, Flow, OutputOf, Recorded, Restart, Signals } from "./flow.ts";
import { runOwnersProblem, type WorkflowOptions, workflowSettingsOf } from "./options.ts";
import type { NamedWorkflow } from "./replay/replay.ts";

/** The name and settings of a workflow, as its decorator has declared them. */
type WorkflowDeclaration = Omit<NamedWorkflow, "service">;

/** The resource that runs a workflow. */
interface SchedulerResource extends Resource<WorkflowScheduler> {
  readonly declaration: WorkflowDeclaration;
}

/** The engines of a process, by workflow and by service name. A parent and its child find each other's engines here. */
const engines: Resource<Map<WorkflowDeclaration, Map<string, Engine>>> = {
  name: "workflows",
  open: () => new Map(),
};

/**
 * The type of the workflow's method with a context instead of its `flow` parameter, as the type checks of `@Method`
 * expect it.
 */
type AsMethod<V> = V extends (input: infer P, flow: infer F) => infer R
  ? (input: P, ctx: Context & Pick<F, "~declares" & keyof F>) => WithoutRestart<R>
  : never;

type RestartsIn<R> = Extract<Awaited<R>, Restart<unknown>>;
type WithoutRestart<R> = 0 extends 1 & Awaited<R> ? R
  : [RestartsIn<R>] extends [never] ? R
  : Promise<OutputOf<R>>;

type RestartTypeCheck<V, Otherwise> = V extends (input: infer P, flow: never) => infer R
  ? 0 extends 1 & Awaited<R> ? Otherwise
  : [RestartsIn<R>] extends [Restart<P>] ? Otherwise
  : Misfit<"flow.restart must get a value of the type of the method's input">
  : Otherwise;

type ViewTypeCheck<Declared, W> = [W] extends [undefined]
  ? [Declared] extends [AnySchema]
    ? Misfit<"the type of flow names the schema of a view: also write the option view">
  : void
  : [Declared, W] extends [W, Declared] ? void
  : Misfit<
    "give flow the type Flow<typeof signals, typeof view>, or Flow<{}, typeof view> if the workflow has no signals"
  >;

type SignalsTypeCheck<V, S extends Signals, W> = V extends (input: never, flow: infer F) => unknown
  ? [F, Flow<S, DeclaredView<F>>] extends [Flow<S, DeclaredView<F>>, Pick<F, keyof Flow & keyof F>]
    ? ViewTypeCheck<DeclaredView<F>, W>
  : Misfit<"give the second parameter the type Flow, or Flow<typeof signals> if the workflow has signals">
  : Misfit<"a workflow takes its input, then a Flow, and nothing else">;

type WorkflowTypeCheck<V, I, O, S extends Signals, E, W> = [Recorded<Parsed<I>>] extends [Parsed<I>]
  ? SignalsTypeCheck<V, S, W> extends void
    ? RestartTypeCheck<V, FitWith<AsMethod<V>, I, O, "unary", E, "flow">>
  : SignalsTypeCheck<V, S, W>
  : Misfit<
    "the input schema returns an instance of a class, and a journal keeps only data: convert it in the method"
  >;

/** A decorator for workflows, standard and legacy, that checks the method against its schemas, signals and errors. */
export interface WorkflowDecorator<I, O, S extends Signals, E, W = undefined> {
  /** As a standard decorator. */
  <V extends AnyMethod>(value: V, context: MethodContext): Opaque<WorkflowTypeCheck<V, I, O, S, E, W>>;
  /** As a legacy decorator, with `experimentalDecorators`. */
  <V extends AnyMethod>(
    target: InstanceSide,
    key: string,
    descriptor: TypedPropertyDescriptor<V>,
  ): Opaque<WorkflowTypeCheck<V, I, O, S, E, W>>;
}

/**
 * Makes a method a durable workflow. The outputs of its steps are recorded in the store, so a run may last for months,
 * and continues on any node of the service. Callers reach a run through `workflows`. If an option is invalid, the
 * service does not start.
 *
 * @example
 * ```ts
 * @Workflow({ input: z.string() })
 * async trial(user: string, flow: Flow) {
 *   await flow.sleep("trial", 14 * 86_400_000);
 *   await flow.step("charge", (ctx, { key }) => ctx.client<Payments>("payments").charge(user, { idempotencyKey: key }));
 * }
 * ```
 */
export function Workflow<
  I extends MaybeSchema = undefined,
  O extends MaybeSchema = undefined,
  S extends Signals = Record<never, never>,
  const E extends ErrorDeclarations | undefined = undefined,
  W extends MaybeSchema = undefined,
>(options?: WorkflowOptions<I, O, S, E, W>): WorkflowDecorator<I, O, S, E, W>;
export function Workflow(options: WorkflowOptions = {}, ...rest: unknown[]): unknown {
  const decoratorName = "@Workflow";
  if (rest.length > 0) {
    return noteMember([options, ...rest], {
      decorator: decoratorName,
      note: "@Workflow lacks its parentheses: write @Workflow()",
    });
  }
  return (...args: unknown[]) =>
    noteMember(args, { decorator: decoratorName, note: workflowMetadataOf(options) });
}

function workflowMetadataOf(options: WorkflowOptions): WorkflowNote | string {
  try {
    const settings = workflowSettingsOf(options);
    let scheduler: Resource<WorkflowScheduler> | undefined;
    return runOwnersProblem(options) ?? {
      as: "workflow",
      options,
      partsOf: (member) =>
        partsOf(scheduler ??= schedulerOf({ member: settings.name ?? member, settings }), member),
    };
  } catch (error) {
    return messageOf(error);
  }
}

function schedulerOf(declaration: WorkflowDeclaration): Resource<WorkflowScheduler> {
  const scheduler: Resource<WorkflowScheduler> & BuiltInResource = {
    name: `workflow ${declaration.member}`,
    isBuiltIn: true,
    open: (context) => new WorkflowScheduler(context, declaration),
    ready: (opened) => opened.ready(),
  };
  return Object.assign(scheduler, { declaration });
}

function partsOf(
  scheduler: Resource<WorkflowScheduler>,
  member: string,
): WorkflowParts {
  const { settings } = (scheduler as SchedulerResource).declaration;
  const { name: storedName, version, input, output, signals, perAccount } = settings;
  return {
    scheduler,
    ...storedName !== undefined && { storedName },
    methods: workflowMethodsOf(
      member,
      settings,
      async (ctx) => (await ctx.use(scheduler).engineOf(ctx.service)).operations,
    ),
    workflow: {
      version,
      input,
      output,
      signals,
      perAccount,
      inspect: (process, service, code) => process.use(scheduler).inspectorOf(service, code),
      replay: async (journal, replayOptions) =>
        (await import("./replay/exported.ts")).replayExportedJournal(journal, { ...replayOptions, settings }),
    },
  };
}

/**
 * Loads and starts the engine of a workflow. There is one engine per service name, because subclasses may serve the
 * same method under several names.
 */
export class WorkflowScheduler implements Scheduler, AsyncDisposable {
  readonly #context: ResourceContext;
  readonly #declaration: WorkflowDeclaration;
  readonly #store: Store;
  readonly #engines: Map<WorkflowDeclaration, Map<string, Engine>>;
  #engineModule: typeof import("./internal/engine.ts") | undefined;

  constructor(context: ResourceContext, declaration: WorkflowDeclaration) {
    this.#context = context;
    this.#declaration = declaration;
    this.#store = context.use(stores).of(WORKFLOW_BUCKET);
    this.#engines = context.use(engines);
  }

  /** Resolves if the store responds, and supports workflows. */
  async ready(): Promise<void> {
    const { checkWorkflowStore } = await this.#loadEngineModule();
    await checkWorkflowStore(this.#store, this.#context);
  }

  /** Returns the engine of the workflow in a service. */
  async engineOf(service: string): Promise<Engine> {
    const { createEngine } = await this.#loadEngineModule();
    const findSibling = (name: string): Engine | undefined => {
      const classes = processOf(this.#context).services?.filter((definition) => definition.name === service);
      const job = findWorkflow(classes?.flatMap(({ jobs = [] }) => jobs), name);
      return job && engineFor((job.scheduler as SchedulerResource).declaration);
    };
    const engineFor = (declaration: WorkflowDeclaration): Engine => {
      const byService = this.#engines.get(declaration) ?? new Map<string, Engine>();
      if (!byService.has(service)) {
        const engine = createEngine(
          { service, ...declaration },
          { store: this.#store, findSibling },
          this.#context,
        );
        this.#engines.set(declaration, byService.set(service, engine));
      }
      return byService.get(service)!;
    };
    return engineFor(this.#declaration);
  }

  /** Returns the inspector that operators and metrics use. Its code is loaded on first use. */
  async inspectorOf(service: string, code?: WorkflowCode): Promise<WorkflowInspector> {
    const { clock } = this.#context.system;
    const { inspectorOf } = await importApart(() => import("./inspect/operator.ts"), clock);
    const engine = await this.engineOf(service);
    engine.worker.code ??= code;
    return inspectorOf(engine);
  }

  /** Returns what lists and counts the runs for the service's own code. Its code is loaded on first use. */
  async finderOf(service: string, caller: FindingCaller): Promise<RunFinder> {
    const { clock } = this.#context.system;
    const { runFinderOf } = await importApart(() => import("./inspect/run_finder.ts"), clock);
    return runFinderOf(await this.engineOf(service), caller);
  }

  async schedule(job: HostedJob): Promise<void> {
    const { worker } = await this.engineOf(job.host.service.name);
    await worker.workUntilStop(job);
  }

  async runIfDue(job: HostedJob): Promise<number> {
    const { worker } = await this.engineOf(job.host.service.name);
    return await worker.workUntilIdle(job);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const ownEngines = this.#engines.get(this.#declaration)?.values() ?? [];
    await Promise.all(Array.from(ownEngines, ({ worker }) => worker.handOver()));
  }

  async #loadEngineModule(): Promise<typeof import("./internal/engine.ts")> {
    return this.#engineModule ??= await importApart(
      () => import("./internal/engine.ts"),
      this.#context.system.clock,
    );
  }
}

/**
 * `@Workflow`: a method whose runs survive restarts. The code that runs workflows is loaded when a service has one.
 *
 * @module
 */

import {
  noteMember,
  type WorkflowNote,
  type WorkflowOwner,
  type WorkflowParts,
} from "../../decorators/bag.ts";
import type {
  AnyMethod,
  FitWith,
  InstanceSide,
  MaybeSchema,
  Misfit,
  Parsed,
  PublicMember,
} from "../../decorators/types.ts";
import type { HostedJob } from "../../runtime/mesh/jobs.ts";
import type { Context, Resource, ResourceContext } from "../../runtime/model/context.ts";
import type { ErrorDeclarations } from "../../runtime/model/declared_errors.ts";
import type { LeavesRows } from "../../runtime/model/edition.ts";
import { messageOf } from "../../runtime/model/errors.ts";
import { findWorkflow, type JobDefinition, type Scheduler } from "../../runtime/model/job.ts";
import type { WorkflowInspector } from "../../runtime/model/workflow.ts";
import { importApart } from "../../runtime/system/async_context.ts";
import { type Store, stores } from "../kv/stores.ts";
import { methodsOf } from "./endpoints.ts";
import type { Engine } from "./engine.ts";
import type { Flow, OutputOf, Recorded, Restart, Signals } from "./flow.ts";
import { remembersCauses, settingsOf, type WorkflowOptions } from "./options.ts";
import type { NamedWorkflow } from "./replay/replay.ts";

/** What a decorator has declared. */
type Declared = Omit<NamedWorkflow, "service">;

/** The workflow behind each scheduler. */
const declarations = new WeakMap<object, Declared>();

/** The engines of a process, by workflow and by the name of its service. A parent and its child reach each other here. */
const engines: Resource<Map<Declared, Map<string, Engine>>> = { name: "workflows", open: () => new Map() };

/** The method with a context in the place of its flow, as the checks of `@Method` expect it. */
type AsMethod<V> = V extends (input: infer P, flow: infer F) => infer R
  ? (input: P, ctx: Context & Pick<F, "~declares" & keyof F>) => WithoutRestart<R>
  : never;

type RestartsIn<R> = Extract<Awaited<R>, Restart<unknown>>;
type WithoutRestart<R> = 0 extends 1 & Awaited<R> ? R
  : [RestartsIn<R>] extends [never] ? R
  : Promise<OutputOf<R>>;

type RestartFit<V, Otherwise> = V extends (input: infer P, flow: never) => infer R
  ? 0 extends 1 & Awaited<R> ? Otherwise
  : [RestartsIn<R>] extends [Restart<P>] ? Otherwise
  : Misfit<"flow.restart must get a value of the type of the method's input">
  : Otherwise;

type SignalsFit<V, S extends Signals> = V extends (input: never, flow: infer F) => unknown
  ? [F, Flow<S>] extends [Flow<S>, Pick<F, keyof Flow & keyof F>] ? unknown
  : Misfit<"give the second parameter the type Flow, or Flow<typeof signals> if the workflow has signals">
  : never;

type WorkflowFit<V, I, O, S extends Signals, E, D extends "value" | "descriptor"> =
  [Recorded<Parsed<I>>] extends [Parsed<I>]
    ? unknown extends SignalsFit<V, S> ? RestartFit<V, FitWith<AsMethod<V>, I, O, "unary", E, D, "flow">>
    : SignalsFit<V, S>
    : Misfit<
      "the input schema returns an instance of a class, and a journal keeps only data: convert it in the method"
    >;

/** A decorator for workflows, standard and legacy, that checks the method against its schemas, signals and errors. */
export interface WorkflowDecorator<I, O, S extends Signals, E> {
  /** As a standard decorator. */
  <This, V extends AnyMethod>(
    value: V & WorkflowFit<V, I, O, S, E, "value">,
    context: ClassMethodDecoratorContext<This, V> & PublicMember,
  ): void;
  /** As a legacy decorator, with `experimentalDecorators`. */
  <V extends AnyMethod>(
    target: InstanceSide,
    key: string,
    descriptor: TypedPropertyDescriptor<V> & WorkflowFit<V, I, O, S, E, "descriptor">,
  ): void;
}

/**
 * Makes a method a durable workflow. The outputs of its steps are recorded in the store, so a run may last for months, and
 * continues on any node of the service. Callers reach a run through `workflows`. An invalid option fails the start of the
 * service.
 *
 * @example
 * ```ts
 * // In a class with `edition: 2027`:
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
>(options?: WorkflowOptions<I, O, S, E>): WorkflowDecorator<I, O, S, E>;
export function Workflow(options: WorkflowOptions = {}, ...rest: unknown[]): unknown {
  const decorator = "@Workflow";
  if (rest.length > 0) {
    return noteMember([options, ...rest], {
      decorator,
      note: "@Workflow lacks its parentheses: write @Workflow()",
    });
  }
  return (...args: unknown[]) => noteMember(args, { decorator, note: noteOf(options) });
}

function noteOf(options: WorkflowOptions): WorkflowNote | string {
  try {
    const settings = settingsOf(options);
    let scheduler: Resource<WorkflowScheduler> | undefined;
    return {
      as: "workflow",
      options,
      partsOf: (member, service) =>
        partsOf(scheduler ??= schedulerOf({ member: settings.name ?? member, settings }), member, service),
    };
  } catch (error) {
    return messageOf(error);
  }
}

function schedulerOf(declared: Declared): Resource<WorkflowScheduler> {
  const scheduler: Resource<WorkflowScheduler> = {
    name: `workflow ${declared.member}`,
    open: (context) => new WorkflowScheduler(context, declared),
    ready: (opened) => opened.ready(),
  };
  declarations.set(scheduler, declared);
  return scheduler;
}

function partsOf(
  scheduler: Resource<WorkflowScheduler>,
  member: string,
  { jobs, edition }: WorkflowOwner,
): WorkflowParts {
  const { settings } = declarations.get(scheduler)!;
  const { name: storedName, version, input, output, signals, editionRows } = settings;
  return {
    scheduler,
    ...storedName !== undefined && { storedName },
    methods: methodsOf(
      member,
      { ...settings, remembersCauses: remembersCauses({ edition }, settings) },
      async (ctx) => (await ctx.use(scheduler).engineOf(ctx.service, jobs)).operations,
    ),
    workflow: {
      version,
      input,
      output,
      signals,
      ...{ editionRows } satisfies LeavesRows,
      ...settings.perAccount && { perAccount: true },
      inspect: (process, service) => process.use(scheduler).inspectorOf(service, jobs),
      replay: async (journal, how) =>
        (await import("./replay/exported.ts")).check(journal, { ...how, settings }),
    },
  };
}

/** Loads the engine of a workflow. Subclasses may serve one method under several names of services. */
export class WorkflowScheduler implements Scheduler, AsyncDisposable {
  readonly #context: ResourceContext;
  readonly #declared: Declared;
  readonly #store: Store;
  readonly #engines: Map<Declared, Map<string, Engine>>;
  #module: typeof import("./engine.ts") | undefined;

  constructor(context: ResourceContext, declared: Declared) {
    this.#context = context;
    this.#declared = declared;
    this.#store = context.use(stores).of("muon.flow");
    this.#engines = context.use(engines);
  }

  /** Resolves if the store responds, and is fit for workflows. */
  async ready(): Promise<void> {
    const { checkStore } = await this.#load();
    await checkStore(this.#store, this.#context);
  }

  /** Returns the engine of the workflow in a service, whose jobs include its other workflows. */
  async engineOf(service: string, jobs: readonly JobDefinition[] = []): Promise<Engine> {
    const { createEngine } = await this.#load();
    const findSibling = (name: string): Engine | undefined => {
      const job = findWorkflow(jobs, name);
      return job && engineFor(declarations.get(job.scheduler)!);
    };
    const engineFor = (declared: Declared): Engine => {
      const byService = this.#engines.get(declared) ?? new Map<string, Engine>();
      if (!byService.has(service)) {
        const engine = createEngine(
          { service, ...declared },
          { store: this.#store, findSibling },
          this.#context,
        );
        this.#engines.set(declared, byService.set(service, engine));
      }
      return byService.get(service)!;
    };
    return engineFor(this.#declared);
  }

  /** Returns what operators and metrics use. Its code is loaded when somebody asks. */
  async inspectorOf(service: string, jobs: readonly JobDefinition[]): Promise<WorkflowInspector> {
    const { clock } = this.#context.system;
    const { inspectorOf } = await importApart(() => import("./inspect/operator.ts"), clock);
    return inspectorOf(await this.engineOf(service, jobs));
  }

  async schedule(job: HostedJob): Promise<void> {
    const { worker } = await this.engineOf(job.host.service.name, job.host.service.jobs);
    await worker.workUntilStop(job);
  }

  async runIfDue(job: HostedJob): Promise<number> {
    const { worker } = await this.engineOf(job.host.service.name, job.host.service.jobs);
    return await worker.workUntilIdle(job);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const own = this.#engines.get(this.#declared)?.values() ?? [];
    await Promise.all(Array.from(own, ({ worker }) => worker.handOver()));
  }

  async #load(): Promise<typeof import("./engine.ts")> {
    return this.#module ??= await importApart(() => import("./engine.ts"), this.#context.system.clock);
  }
}

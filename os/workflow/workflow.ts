/**
 * `@Workflow`: a method whose runs survive restarts. The code that runs workflows is loaded when a service has one.
 *
 * @module
 */

import { noteMember, type WorkflowNote, type WorkflowParts } from "../../decorators/bag.ts";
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
import { messageOf } from "../../runtime/model/errors.ts";
import type { Scheduler } from "../../runtime/model/job.ts";
import type { WorkflowInspector } from "../../runtime/model/workflow.ts";
import { outsideOfTime } from "../../runtime/system/clock.ts";
import { type Store, stores } from "../kv/stores.ts";
import { methodsOf } from "./endpoints.ts";
import type { Engine } from "./engine.ts";
import type { Flow, Recorded, Signals } from "./flow.ts";
import { settingsOf, type WorkflowOptions, type WorkflowSettings } from "./options.ts";

/** The method with a context in the place of its flow, as the checks of `@Method` expect it. */
type AsMethod<V> = V extends (input: infer P, flow: infer F) => infer R
  ? (input: P, ctx: Context & Pick<F, "~declares" & keyof F>) => R
  : never;

type SignalsFit<V, S extends Signals> = V extends (input: never, flow: infer F) => unknown
  ? [F, Flow<S>] extends [Flow<S>, Pick<F, keyof Flow & keyof F>] ? unknown
  : Misfit<"give the second parameter the type Flow, or Flow<typeof signals> if the workflow has signals">
  : never;

type WorkflowFit<V, I, O, S extends Signals, E, D extends "value" | "descriptor"> =
  [Recorded<Parsed<I>>] extends [Parsed<I>]
    ? unknown extends SignalsFit<V, S> ? FitWith<AsMethod<V>, I, O, "unary", E, D> : SignalsFit<V, S>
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
 * @Workflow({ input: z.string(), onFault: "block" })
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
    let parts: WorkflowParts | undefined;
    return { as: "workflow", partsOf: (member) => parts ??= partsOf(member, settings) };
  } catch (error) {
    return messageOf(error);
  }
}

function partsOf(member: string, settings: WorkflowSettings): WorkflowParts {
  const scheduler: Resource<WorkflowScheduler> = {
    name: `workflow ${member}`,
    open: (context) => new WorkflowScheduler(context, member, settings),
    ready: (opened) => opened.ready(),
  };
  const { version, input, signals } = settings;
  return {
    scheduler,
    methods: methodsOf(
      member,
      settings,
      async (ctx) => (await ctx.use(scheduler).engineOf(ctx.service)).operations,
    ),
    workflow: {
      version,
      input,
      signals,
      inspect: (process, service) => process.use(scheduler).inspectorOf(service),
      replay: async (journal, how) =>
        (await import("./replay/exported.ts")).check(journal, { ...how, settings }),
    },
  };
}

/** Loads the engine of a workflow. Subclasses may serve one method under several names of services. */
export class WorkflowScheduler implements Scheduler, AsyncDisposable {
  readonly #context: ResourceContext;
  readonly #member: string;
  readonly #settings: WorkflowSettings;
  readonly #store: Store;
  readonly #engines = new Map<string, Engine>();
  #module: typeof import("./engine.ts") | undefined;

  constructor(context: ResourceContext, member: string, settings: WorkflowSettings) {
    this.#context = context;
    this.#member = member;
    this.#settings = settings;
    this.#store = context.use(stores).of("muon.flow");
  }

  /** Resolves if the store responds, and is fit for workflows. */
  async ready(): Promise<void> {
    const { checkStore } = await this.#load();
    await checkStore(this.#store, this.#context);
  }

  /** Returns the engine of the workflow in a service. */
  async engineOf(service: string): Promise<Engine> {
    const { createEngine } = await this.#load();
    let engine = this.#engines.get(service);
    if (engine === undefined) {
      const workflow = { service, member: this.#member, settings: this.#settings };
      engine = createEngine(workflow, this.#store, this.#context);
      this.#engines.set(service, engine);
    }
    return engine;
  }

  /** Returns what operators and metrics use. Its code is loaded when somebody asks. */
  async inspectorOf(service: string): Promise<WorkflowInspector> {
    const { inspectorOf } = await outsideOfTime(this.#context.system.clock, import("./inspect/operator.ts"));
    return inspectorOf(await this.engineOf(service));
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
    await Promise.all(Array.from(this.#engines.values(), ({ worker }) => worker.handOver()));
  }

  async #load(): Promise<typeof import("./engine.ts")> {
    return this.#module ??= await outsideOfTime(this.#context.system.clock, import("./engine.ts"));
  }
}

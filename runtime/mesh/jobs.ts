/**
 * Runs the jobs of a service. Each run has its own context and its own trace.
 *
 * @module
 */

import { CallStats } from "../base/model/call_stats.ts";
import type { Context } from "../base/model/context.ts";
import type { Handled, ServiceDefinition } from "../base/model/definition.ts";
import { MuonError } from "../base/model/errors.ts";
import { type Job, type JobDefinition, type JobResult, storedNameOf } from "../base/model/job.ts";
import { isWorkflow } from "../server/workflows.ts";
import { Metadata } from "../base/model/metadata.ts";
import type { SpanEnd } from "../base/model/span.ts";
import { type Outgoing, ServerCall, type ServerCallHost } from "../server/server_call.ts";
import { memberOf } from "../server/server.ts";
import type { RunInContext, System } from "../base/system/platform.ts";
import { redact } from "../base/log/redact.ts";
import { untilAborted } from "../base/util/async.ts";
import { byStatus, counter, gauge } from "../base/util/metrics_text.ts";
import type { MeshCore } from "./mesh_core.ts";
import type { Recorder } from "../tracing/recorder.ts";
import type { Components } from "./components.ts";
import { scoped } from "../base/system/scopes.ts";

/** Options of {@link runJobs}. */
export interface JobsOptions {
  /** Clock, random numbers and platform. */
  readonly system: System;
  /** The components of the mesh. */
  readonly components: Components;
  /** The service definitions, with the objects that implement them. */
  readonly handled: readonly Handled[];
  /** Makes the calls of the jobs, and opens their resources. */
  readonly mesh: MeshCore;
  /** Aborted when the service stops. */
  readonly stopping: AbortSignal;
  /** The list to which the statistics of each job are appended. */
  readonly stats: JobStats[];
  /** Implements {@link Job.isLeftToOthers} for a job of a service. */
  readonly isLeftToOthers: (service: ServiceDefinition, job: JobDefinition) => Promise<boolean>;
}

/** Counts the runs of a job on this node. */
export interface JobStats {
  /** The job's service and method. */
  readonly labels: Readonly<Record<"service" | "method", string>>;
  /** The job's name, the same as {@link Job.name}. */
  readonly name: string;
  /** The number of the job's runs, by status. */
  readonly runs: CallStats;
  /**
   * The job's last run: when it ended, in ms since the epoch, and `ok` or the status of its error.
   * @default {the job has not run}
   */
  last?: { readonly time: number; readonly status: string };
  /** When the job's last successful run ended, in ms since the epoch. @default {no run has succeeded} */
  lastSuccess?: number;
}

/** Returns the metrics of jobs. */
export function jobMetrics(jobs: readonly JobStats[]): string {
  return counter(
    { name: "muon_job_runs_total", help: "Runs of jobs on this node that are over, by status." },
    jobs.flatMap(({ labels, runs }) => byStatus(labels, runs)),
  ) + gauge(
    {
      name: "muon_job_last_success_timestamp_seconds",
      help:
        "End of a job's last successful run on this node, in seconds since the epoch; 0 if there is none.",
    },
    jobs.map(({ labels, lastSuccess = 0 }) => ({ labels, value: lastSuccess / 1_000 })),
  );
}

/** Starts the schedulers. Resolves after the service has begun to stop and the last run has ended. */
export async function runJobs(options: JobsOptions): Promise<void> {
  const { handled, mesh, components: { log } } = options;
  await Promise.all(
    handled.flatMap((service) =>
      (service.definition.jobs ?? []).map(async (job) => {
        const jobName = `${service.definition.name}/${storedNameOf(job)}`;
        try {
          await mesh.use(job.scheduler).schedule({
            ...createHostedJob(service, job, options),
            isLeftToOthers: () => options.isLeftToOthers(service.definition, job),
          });
        } catch (error) {
          log.error("a job is no longer scheduled on this node", { job: jobName, error });
        }
      })
    ),
  );
}

/** The dependencies for running a job. */
export interface RunnerOptions extends Pick<JobsOptions, "system" | "stopping" | "stats"> {
  /** Makes the job's calls, and opens its resources. */
  readonly mesh: Outgoing;
  /** The components that log a run, record its span, and open its scope. */
  readonly components: Pick<Components, "log" | "recorder" | "inScope">;
}

/** What a scheduler needs in order to create handler contexts itself, as a workflow does for each step. */
export interface JobHost {
  /** The service that has the job. */
  readonly service: ServiceDefinition;
  /** The handler method that implements the job. */
  readonly method: (input: unknown, context: Context) => unknown;
  /** The dependencies of a handler's context. */
  readonly server: ServerCallHost;
  /** Records spans. */
  readonly recorder: Recorder | undefined;
  /** Runs a function in the scope of the service's option `withScope`. See {@link Components.inScope}. */
  readonly inScope?: RunInContext | undefined;
}

/** A job as muon passes it to its scheduler. */
export interface HostedJob extends Job {
  /** The internals of the job, for schedulers that create contexts themselves instead of calling `run`. */
  readonly host: JobHost;
  /**
   * Runs the job once, like {@link Job.run}. The callback `ended` receives the full result, and not only the status.
   * `cause` becomes {@link ServerCall.cause}.
   */
  run(
    input: unknown,
    options: Parameters<Job["run"]>[1] & {
      readonly ended?: (result: JobResult) => void;
      readonly cause?: string;
    },
  ): Promise<string>;
}

/** Creates the object through which a scheduler runs one job of a running service. */
export function createHostedJob(
  { definition, implementation }: Handled,
  job: JobDefinition,
  options: RunnerOptions,
): HostedJob {
  const { mesh, stopping, system: { clock, entropy, platform }, components: { log, recorder, inScope } } =
    options;
  const { member } = job;
  const method = memberOf(definition, implementation, member);
  const host = {
    service: definition,
    method,
    server: { clock, platform, entropy, log, stopping, outgoing: mesh },
    recorder,
    inScope,
  };
  const jobName = `${definition.name}/${storedNameOf(job)}`;
  const stats: JobStats = {
    labels: { service: definition.name, method: member },
    name: jobName,
    runs: new CallStats(),
  };
  if (!isWorkflow(job)) options.stats.push(stats);
  return {
    name: jobName,
    stopping,
    host,
    run: scoped(inScope, createJobRunner(host, member, stats)),
  };
}

/** Returns the function that runs a job. */
function createJobRunner(
  { service: definition, method, server, recorder }: JobHost,
  member: string,
  stats: JobStats,
): HostedJob["run"] {
  const { clock } = server;
  return async (input, { signal, deadline, ended, cause }) => {
    const call = new ServerCall(server, {
      service: definition,
      endpoint: member,
      kind: "unary",
      input,
      metadata: Metadata.EMPTY,
      carrier: { peer: { address: "scheduler" }, signal, deadline, cause },
    });
    const spanStart = { kind: "server", service: definition.name, endpoint: member } as const;
    const span = call.span = recorder?.samples() ? recorder.open(spanStart, undefined) : undefined;
    const beganAt = clock.now();
    const runMethod = async () => await method(input, call);
    let spanEnd: SpanEnd = {};
    let thrownError: unknown;
    try {
      await untilAborted(span?.within?.(runMethod) ?? runMethod(), signal);
      stats.runs.ok++;
      stats.lastSuccess = clock.wall();
      call.log.debug("job done");
    } catch (error) {
      const { status, detail } = MuonError.from(error);
      stats.runs.fail(status);
      spanEnd = { status, detail };
      thrownError = error;
      call.log.error("job failed", { error });
      if (span === undefined) {
        recorder?.keep({ ...spanStart, ...spanEnd, ms: clock.now() - beganAt }, call.traceparent);
      }
    }
    stats.last = { time: clock.wall(), status: spanEnd.status ?? "ok" };
    span?.end(spanEnd, thrownError);
    ended?.({
      status: spanEnd.status ?? "ok",
      detail: spanEnd.detail && redact(spanEnd.detail),
      trace: call.traceId,
    });
    return spanEnd.status ?? "ok";
  };
}

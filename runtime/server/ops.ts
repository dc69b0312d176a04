/**
 * HTTP endpoints for operators: `/healthz`, `/readyz`, `/metrics`.
 *
 * @module
 */

import type { Clock } from "../base/system/clock.ts";
import { messageOf } from "../base/model/errors.ts";
import { RETURNED_FALSE } from "../base/model/record/readiness.ts";
import type { Protocol, RequestHead } from "../base/http/host.ts";
import { redact } from "../base/log/log.ts";
import { METRICS_CONTENT_TYPE } from "../base/util/metrics_text.ts";
import { pathOfUrl } from "../base/http/request_path.ts";
import { type DebugInfo, eventHealth } from "./debug.ts";

/** Default timeout of a readiness check, in ms. */
export const CHECK_TIMEOUT = 1_000;

/** Options of {@link createOps}. */
export interface OpsOptions {
  /** Clock. */
  readonly clock: Clock;
  /** Returns the metrics, in Prometheus' text format. */
  readonly metrics: (ready: boolean) => string | Promise<string>;
  /** State of the process. Its `health` returns `ok` while the service accepts calls. */
  readonly debug: DebugInfo;
  /** Readiness checks by name. */
  readonly checks: Readonly<Record<string, () => unknown>>;
  /** How long each check may take, in ms. @default {1000} */
  readonly checkTimeout?: number | undefined;
}

/** The paths that are served. */
export const OPS_PATHS: ReadonlySet<string> = new Set(["/healthz", "/readyz", "/metrics"]);

/**
 * Serves the endpoints for operators on the shared port. Accepts `GET`, `HEAD`, and `OPTIONS`, which HAProxy's checks
 * use by default.
 *
 * - `/healthz`: 200 as long as the process can respond. If it does not respond, restart it.
 * - `/readyz`: 200 while the service accepts calls and all checks pass, else 503 with the failed checks.
 * - `/metrics`: metrics in Prometheus' text format.
 *
 * @example
 * ```ts
 * host.mount(createOps({ clock, metrics: () => "", debug, checks: {} }));
 * ```
 */
export function createOps(options: OpsOptions): Protocol {
  return {
    name: "ops",
    matches: ({ method, path }: RequestHead) =>
      (method === "GET" || method === "HEAD" || method === "OPTIONS") &&
      OPS_PATHS.has(path.split("?", 1)[0]!),
    async fetch(request) {
      const { status, type, body } = await answer(pathOfUrl(request.url).split("?", 1)[0]!, options);
      const headers = { "content-type": type, "cache-control": "no-store" };
      return new Response(request.method === "HEAD" ? null : body, { status, headers });
    },
  };
}

interface Answer {
  readonly status: number;
  readonly type: string;
  readonly body: string;
}

async function answer(path: string, options: OpsOptions): Promise<Answer> {
  const { debug } = options;
  if (path === "/healthz") return json(200, { status: "ok", state: debug.health() });
  const failing = await unready(options);
  const ready = Object.keys(failing).length === 0;
  if (path === "/readyz") {
    if (!ready) return json(503, { status: "not ready", failing });
    return json(200, { status: "ready", ...eventHealth(debug) });
  }
  return { status: 200, type: METRICS_CONTENT_TYPE, body: await options.metrics(ready) };
}

/** Returns the body of `/metrics`. */
export async function scrape(options: OpsOptions): Promise<string> {
  return (await answer("/metrics", options)).body;
}

/** Returns the failed checks, with the reasons. */
export async function unready(
  { clock, debug, checks, checkTimeout }: Omit<OpsOptions, "metrics">,
): Promise<Record<string, string>> {
  const health = debug.health();
  return health === "ok" ? await runChecks(checks, clock, checkTimeout) : { service: health };
}

/** Runs checks at the same time. Returns the reasons of those that fail, by their names. */
export async function runChecks(
  checks: OpsOptions["checks"],
  clock: Clock,
  timeout: number = CHECK_TIMEOUT,
): Promise<Record<string, string>> {
  const failing: Record<string, string> = {};
  await Promise.all(
    Object.entries(checks).map(async ([name, check]) => {
      const complaint = await complaintOf(check, clock, timeout);
      if (complaint !== undefined) failing[name] = complaint;
    }),
  );
  return failing;
}

function complaintOf(check: () => unknown, clock: Clock, timeout: number): Promise<string | undefined> {
  return new Promise((resolve) => {
    const timer = clock.after(timeout, () => resolve(`not done after ${timeout} ms`));
    const asked = async () => await check();
    asked().then(
      (result) => result === false ? RETURNED_FALSE : undefined,
      // Anyone can request this without credentials, so it must not contain secrets.
      (error) => redact(messageOf(error)),
    ).then((complaint) => {
      timer.cancel();
      resolve(complaint);
    });
  });
}

function json(status: number, body: unknown): Answer {
  return { status, type: "application/json", body: `${JSON.stringify(body)}\n` };
}

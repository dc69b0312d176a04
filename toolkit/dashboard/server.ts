/**
 * The HTTP handler of `muon web`. It serves the page's files, the data that the page shows, and the page's actions.
 *
 * @module
 */

import { BROKER_SERVICE } from "../../runtime/base/model/record/record.ts";
import { readJson } from "../../runtime/base/util/json.ts";
import type { CommandLine } from "../process/command_line.ts";
import { httpStatus, MuonError } from "../../mod.ts";
import { recordsOf } from "../../os/shared/registered_nodes.ts";
import type { OperatorRequest } from "../../os/workflow/inspect/messages.ts";
import { isSecret, REDACTED } from "../../runtime/base/log/redact.ts";
import { redactValue } from "../../runtime/tracing/redacted_values.ts";
import { recordedValuesOf } from "../../os/workflow/inspect/values.ts";
import { readBody } from "../../runtime/base/http/body.ts";
import { looseText } from "../../runtime/base/util/bytes.ts";
import { CommandError } from "../cli/command.ts";
import { pinToNodeOptions } from "../cli/nodes.ts";
import { findNode, findService } from "../cli/services.ts";
import { jsonLine, jsonText } from "../cli/view/json.ts";
import { deliverEventNow, readLater } from "../inspect/delayed_events.ts";
import { redactedError } from "../../runtime/base/model/outside_error.ts";
import { readResourceUsage } from "../inspect/resources.ts";
import { WorkflowOperatorClient } from "../inspect/workflows.ts";
import { appRoutesOf } from "./internal/app_routes.ts";
import { streamTestCall, tokenCallOptions } from "./internal/call.ts";
import { runInConsole } from "./internal/console.ts";
import { readLetterEvent, readLetterPage, redeliver } from "./internal/dead_letters.ts";
import type { MeshMonitor } from "./monitor.ts";
import { pageFile } from "../../web/static/page_files.ts";
import { operateQueue } from "./internal/queues.ts";
import { objectOrEmpty } from "./stats.ts";

/** The largest request body, in bytes. */
const MAX_BODY_SIZE = 4_194_304;
/**
 * The most updates that are queued for a slow page. Beyond that, its stream is closed; the page then reconnects and
 * receives the full state.
 */
const MAX_QUEUED_UPDATES = 30;

/** The dependencies of the dashboard's routes. */
export interface WebServerOptions {
  readonly line: CommandLine;
  readonly monitor: MeshMonitor;
}

type RouteHandler = (request: Request, url: URL) => Response | Promise<Response>;

/**
 * Creates the handler of all requests. All paths except the page's files are below `/-/`, because no service is named `-`.
 *
 * | path | does |
 * | --- | --- |
 * | `GET /-/live` | an event stream of {@link Update}s |
 * | `GET /-/service?name=` | the input and output types of the service |
 * | `GET /-/resources?name=` | the state of its resources, for each version |
 * | `GET /-/routes?name=` | the routes of its `service.app` |
 * | `GET /-/calls?service=&endpoint=&show=&skip=` | a page of the calls that the nodes still know |
 * | `GET /-/payload?span=&trace=` | the input and output of a recorded call |
 * | `GET /-/requests` | the latest HTTP requests of the site under `muon dev` |
 * | `GET /-/trace?id=` | a trace, also one that the updates have left out |
 * | `GET /-/lines?words=&level=&service=&before=` | a page of log lines |
 * | `GET /-/letters?skip=` | a page of dead letters |
 * | `GET /-/letter?id=` | the whole event of a dead letter |
 * | `GET /-/signed-in` | whether the browser has signed in with the token, and so can sign out |
 * | `POST /-/call` | calls a method, and streams the events of the call, one JSON object per line |
 * | `POST /-/command` | runs a command of `muon`, and responds with its output |
 * | `POST /-/redrive` | delivers dead letters again: `{"id"}` |
 * | `GET /-/waiting?topic=&queue=&after=` | a page of the events that wait in a queue |
 * | `POST /-/queue` | pauses, resumes or purges a queue: `{"action","topic","queue"}` |
 * | `GET /-/later?topic=&id=` | the next delayed events |
 * | `POST /-/deliver` | delivers a delayed event now: `{"topic","id"}` |
 * | `GET /-/workflows` | the workflows, each with its summary |
 * | `POST /-/runs` | lists, shows or changes runs: `service`, and the input of `Debug.Workflows`. The action `values` decodes an export |
 * | `GET /-/registry`, `POST /-/rpc` | Go Micro's `/registry` and `/rpc` |
 */
export function createDashboardHandler(
  { line, monitor }: WebServerOptions,
): (request: Request) => Promise<Response> {
  const handlersByRoute: Readonly<Record<string, RouteHandler>> = {
    "GET /-/live": (request) => streamUpdates(monitor, request.signal),
    "GET /-/service": async (_, url) =>
      jsonResponse(await monitor.descriptions.of(url.searchParams.get("name") ?? "")),
    "GET /-/resources": async ({ signal }, url) => {
      const records = await (await line.registry()).getService(url.searchParams.get("name") ?? "", {
        signal,
      });
      return jsonResponse(
        await Promise.all(records.map((record) => readResourceUsage(line, record, signal))),
      );
    },
    "GET /-/routes": async ({ signal }, url) =>
      jsonResponse(await appRoutesOf(line, url.searchParams.get("name") ?? "", signal)),
    "GET /-/payload": async ({ signal }, url) =>
      jsonResponse(await monitor.archive.readPayload(Object.fromEntries(url.searchParams), signal)),
    "GET /-/calls": async ({ signal }, url) =>
      jsonResponse(await monitor.archive.findCalls(Object.fromEntries(url.searchParams), signal)),
    "GET /-/requests": () => jsonResponse(monitor.requests.latest),
    "GET /-/trace": async ({ signal }, url) =>
      jsonResponse(await monitor.archive.readTrace(url.searchParams.get("id") ?? "", signal)),
    "GET /-/lines": async ({ signal }, url) =>
      jsonResponse(await monitor.archive.findLines(Object.fromEntries(url.searchParams), signal)),
    "GET /-/letters": async ({ signal }, url) =>
      jsonResponse(
        await readLetterPage(line, Math.max(0, Number(url.searchParams.get("skip")) || 0), signal),
      ),
    "GET /-/letter": async ({ signal }, url) =>
      jsonResponse(await readLetterEvent(line, url.searchParams.get("id") ?? "", signal)),
    "GET /-/signed-in": ({ headers }) => jsonResponse(/\bmuon_web_\d*=/.test(headers.get("cookie") ?? "")),
    "POST /-/call": async (request) => await streamTestCall(line, await bodyOf(request), request.signal),
    "POST /-/command": async (request) => runInConsole(line, request, await bodyOf(request)),
    "POST /-/redrive": async (request) => {
      const { id, count, newest } = objectOrEmpty(await bodyOf(request));
      const counted = count === undefined ? undefined : { count: Number(count), newest: Number(newest) };
      const again = await redeliver(line, { id: String(id), counted }, request.signal).finally(() =>
        monitor.invalidateDeadLetters()
      );
      return jsonResponse({ again });
    },
    "GET /-/waiting": async (_, url) =>
      jsonResponse(await operateQueue(line, { ...Object.fromEntries(url.searchParams), action: "waiting" })),
    "POST /-/queue": async (request) =>
      jsonResponse(
        await operateQueue(line, objectOrEmpty(await bodyOf(request))).finally(() =>
          monitor.invalidateBacklog()
        ),
      ),
    "GET /-/later": async ({ signal }, url) => {
      const { topic, id } = Object.fromEntries(url.searchParams);
      const records = await recordsOf(await line.registry());
      return jsonResponse(await readLater(line, { topic, id }, { records, signal }));
    },
    "POST /-/deliver": async (request) => {
      const { topic, id } = objectOrEmpty(await bodyOf(request));
      const records = await recordsOf(await line.registry());
      return jsonResponse({
        topic: await deliverEventNow(line, { topic, id }, { records, signal: request.signal }),
      });
    },
    "GET /-/workflows": async ({ signal }) =>
      jsonResponse(
        await new WorkflowOperatorClient(line, signal).overview(await recordsOf(await line.registry())),
      ),
    "POST /-/runs": async (request) => await forwardRunsRequest(line, await bodyOf(request), request.signal),
    "GET /-/registry": async (_, url) => await listRegistry(line, url.searchParams.get("service")),
    "POST /-/rpc": async (request) => await handleRpc(line, await bodyOf(request), request.signal),
  };
  return async (request) => {
    const url = new URL(request.url);
    const { pathname } = url;
    const method = request.method === "HEAD" ? "GET" : request.method;
    try {
      const routeHandler = handlersByRoute[`${method} ${pathname}`];
      if (routeHandler !== undefined) {
        const response = await routeHandler(request, url);
        // Without this header, nginx holds a stream back until its buffer is full.
        response.headers.set("x-accel-buffering", "no");
        return response;
      }
      const file = method === "GET"
        ? await pageFile(pathname === "/" ? "index.html" : pathname.slice(1))
        : undefined;
      if (file === undefined) throw new MuonError("not_found", `nothing is served at ${method} ${pathname}`);
      return new Response(file.text, { headers: { "content-type": file.type, "cache-control": "no-cache" } });
    } catch (thrown) {
      const error = thrown instanceof CommandError
        ? new MuonError(thrown.status, thrown.message)
        : redactedError(thrown);
      return Response.json(error, { status: httpStatus(error) });
    }
  };
}

/** Returns an event stream that sends an update each second, until the page is closed. */
function streamUpdates(monitor: MeshMonitor, disconnectSignal: AbortSignal): Response {
  const encoder = new TextEncoder();
  let subscription: Disposable | undefined;
  const endSubscription = () => {
    subscription?.[Symbol.dispose]();
    subscription = undefined;
  };
  const body = new ReadableStream<Uint8Array>({
    start(controller) {
      subscription = monitor.listen((update) => {
        try {
          if ((controller.desiredSize ?? 0) > -MAX_QUEUED_UPDATES) {
            return controller.enqueue(encoder.encode(`data: ${update}\n\n`));
          }
          controller.close();
        } catch {
          // The page has disconnected, but the stream's `cancel` has not been called yet.
        }
        endSubscription();
      });
      // Also stop when the request is aborted, because not every runtime cancels the body of a response whose client
      // has disconnected.
      disconnectSignal.addEventListener("abort", endSubscription, { once: true });
    },
    cancel: endSubscription,
  });
  return new Response(body, {
    headers: { "content-type": "text/event-stream", "cache-control": "no-store" },
  });
}

/** Forwards a request about runs to a node that has the workflow. The node validates the request's fields. */
async function forwardRunsRequest(line: CommandLine, body: unknown, signal: AbortSignal): Promise<Response> {
  const { service, workflow, ...request } = objectOrEmpty(body);
  const nodes = new WorkflowOperatorClient(line, signal);
  const foundWorkflow = await nodes.findWorkflow(
    await findService(await line.registry(), String(service), signal),
    String(workflow),
  );
  if (request.action === "export") {
    throw new MuonError("permission_denied", "An export has secrets, so run muon workflows in a terminal", {
      id: "muon.web",
    });
  }
  if (request.action === "pause" || request.action === "unpause") {
    return jsonResponse(await nodes.changePause(foundWorkflow, request.action));
  }
  if (request.action !== "values") {
    return jsonResponse(await nodes.sendRequest(foundWorkflow, request as unknown as OperatorRequest));
  }
  const values = recordedValuesOf(await nodes.sendRequest(foundWorkflow, { ...request, action: "export" }));
  // Send the values as text, because a browser would round large integers when it parses JSON.
  return jsonResponse(
    values.map(({ value, ...rest }) => {
      // Judge a bare text by the name of its signal or step, because it has no field name.
      const isHidden = typeof value === "string" && isSecret(rest.signal ?? rest.name ?? "");
      return {
        ...rest,
        text: value === undefined ? undefined : jsonText(isHidden ? REDACTED : redactValue(value)),
      };
    }),
  );
}

/** Serves Go Micro's `/registry`: the names of all services, or the records of one service. */
async function listRegistry(line: CommandLine, service: string | null): Promise<Response> {
  const registry = await line.registry();
  if (service !== null) {
    const records = await registry.getService(service);
    if (records.length === 0) throw new MuonError("not_found", `No node of service "${service}" is known`);
    return jsonResponse({ services: records });
  }
  const serviceNames = new Set((await registry.listServices()).map(({ name }) => name));
  serviceNames.delete(BROKER_SERVICE);
  return jsonResponse({ services: [...serviceNames].sort().map((name) => ({ name })) });
}

/**
 * Serves Go Micro's `/rpc`, whose body is `{"service","method","request","address"}`. `request` may also be a string
 * that contains JSON.
 */
async function handleRpc(line: CommandLine, body: unknown, signal: AbortSignal): Promise<Response> {
  const { service, endpoint, method = endpoint, request, address } = objectOrEmpty(body);
  if (typeof service !== "string" || typeof method !== "string") {
    throw new MuonError("invalid_argument", "service and method must be texts", { id: "go.micro.rpc" });
  }
  const mesh = await line.mesh();
  const input = typeof request === "string" ? readJson(request) : request;
  const node = typeof address === "string" && address !== ""
    ? pinToNodeOptions(findNode(await findService(mesh.registry, service, signal), address))
    : {};
  return jsonResponse(
    await mesh.call(service, method, input, { ...node, ...tokenCallOptions(mesh, service), signal }),
  );
}

async function bodyOf(request: Request): Promise<unknown> {
  const text = looseText(await readBody(request, { limit: MAX_BODY_SIZE, what: "input", id: "muon.web" }));
  try {
    return readJson(text);
  } catch (error) {
    throw new MuonError("invalid_argument", `the body is not JSON: ${(error as Error).message}`);
  }
}

function jsonResponse(value: unknown): Response {
  return new Response(jsonLine(value ?? null), {
    headers: { "content-type": "application/json", "cache-control": "no-store" },
  });
}

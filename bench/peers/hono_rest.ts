/**
 * Hono with a REST route, on each runtime's own server. It checks input and output.
 *
 *   hono_rest.ts hello|order plain|middleware
 */
import process from "node:process";
import { serve } from "../load.ts";
import { middleware, type Routed, ROUTES } from "../rest/routes.ts";
import { workloadOf } from "../workload/workloads.ts";
import { type Context, createApp, start } from "./hono_app.ts";
import { handlerOf } from "./workload.ts";

const [name = "", mode] = process.argv.slice(2);
const [method, path = ""] = ROUTES[name as Routed].split(" ");
const handle = await handlerOf(workloadOf(name));

function respond(context: Context, input: unknown): Response | Promise<Response> {
  const output = handle(input);
  return output instanceof Promise ? output.then((value) => context.json(value)) : context.json(output);
}

const app = await createApp();
if (mode === "middleware") app.use(middleware);
if (method === "GET") app.get(path, (context) => respond(context, { name: context.req.param("name") }));
else app.post(path, async (context) => respond(context, await context.req.json()));
serve(`127.0.0.1:${await start(app)}`);

/**
 * Describes the services of a Worker. Its entry file reads no command line, so a script imports that file.
 *
 * @module
 */

import { pathToFileURL } from "node:url";

/** Stands in for the modules of workerd. The Worker gets no request, so its code needs only the names. */
const PLATFORM =
  `export const env = {}, exports = {}, waitUntil = () => {}, withEnv = () => {}, connect = () => {};
${
    [
      "DurableObject",
      "WorkerEntrypoint",
      "WorkflowEntrypoint",
      "RpcTarget",
      "RpcStub",
      "EmailMessage",
      "NonRetryableError",
    ]
      .map((name) => `export class ${name} {}`).join("\n")
  }`;

/** Code that lets a runtime import the modules of workerd. */
export const WORKER_PRELUDE = `const source = ${JSON.stringify(PLATFORM)};
const names = ["workers", "workflows", "sockets", "email"].map((name) => "cloudflare:" + name);
globalThis.Bun?.plugin({
  name: "workerd",
  setup: (build) => names.forEach((name) => build.module(name, () => ({ contents: source, loader: "js" }))),
});
process.getBuiltinModule("node:module").registerHooks?.({
  resolve: (name, context, next) =>
    names.includes(name) ? { url: "data:text/javascript," + encodeURIComponent(source), shortCircuit: true } : next(name, context),
});`;

/** Returns a script that prints the services of each `edge` that a file creates. */
export function workerScript(path: string): string {
  return `${WORKER_PRELUDE}
const edges = globalThis.muonDescribedEdges = [];
await import(${JSON.stringify(pathToFileURL(path).href)});
const services = edges.flatMap((describe) => describe());
process.stdout.write("\\n" + JSON.stringify(services.length === 0 ? null : services) + "\\n", () => process.exit());`;
}

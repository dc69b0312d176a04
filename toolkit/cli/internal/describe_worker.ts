/**
 * Describes the services of a Worker. A Worker's entry file does not read the command line, so a generated script
 * imports the file and prints its services.
 *
 * @module
 */

import { pathToFileURL } from "node:url";

/**
 * Source code of a stub for workerd's `cloudflare:` modules. Empty exports are enough, because the Worker gets no
 * request.
 */
const WORKERD_STUB =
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

/** Code that makes the imports of workerd's `cloudflare:` modules resolve to stubs in another runtime. */
export const WORKER_PRELUDE = `const source = ${JSON.stringify(WORKERD_STUB)};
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

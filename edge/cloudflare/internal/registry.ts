/**
 * The registry `cloudflare`, and calls over service bindings. Each binding counts as a node, and the Worker behind it
 * reports its own service records.
 *
 * @module
 */

import type { EdgeEnvironment } from "../../core/options.ts";
import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import type { ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import { definePlugin, type PluginDefinition } from "../../../runtime/plugin/plugin.ts";
import { createFollowedRegistry, type FollowedBackend } from "../../../runtime/registry/driver.ts";
import {
  bindingsOf,
  type Fetcher,
  missingServiceBindingError,
  SERVICE_BINDING_PREFIX,
  serviceBindingNameOf,
} from "./bindings.ts";

/** The path at which the entry point `internal` reports the namespace and the service records of its Worker. */
export const SERVICE_RECORDS_PATH = "/.muon/records";

/** The response at {@link SERVICE_RECORDS_PATH}. */
export interface WorkerRecords {
  /** The namespace of the Worker. */
  readonly namespace?: string | undefined;
  /** The Worker's services. Their address is the host of the request. */
  readonly records: readonly ServiceRecord[];
}

/**
 * Returns the host name that represents a binding. It ends in `.invalid`, so a request for it can never reach the
 * network.
 */
function hostOf(binding: string): string {
  return `${binding.toLowerCase().replaceAll("_", "-")}.invalid`;
}

/**
 * Returns a `fetch` that sends requests for this registry's nodes through their service bindings, and all other
 * requests through the network.
 */
export function fetchThroughBindings(environment: EdgeEnvironment): typeof fetch {
  const workersByHostname = new Map(
    Array.from(
      bindingsOf<Fetcher>(environment, SERVICE_BINDING_PREFIX, "fetch"),
      ([name, worker]) => [hostOf(name), worker],
    ),
  );
  const sendThroughBinding = (url: string, init?: RequestInit): Promise<Response> =>
    workersByHostname.get(new URL(url).hostname)?.fetch(url, init) ?? fetch(url, init);
  return sendThroughBinding as typeof fetch;
}

/**
 * Finds services through the bindings `MUON_SERVICE_NAME`. Further nodes of a service have the bindings
 * `MUON_SERVICE_NAME__ANY`, with any suffix.
 */
export class BindingsBackend implements FollowedBackend {
  readonly name = "cloudflare";
  readonly writer = "add and remove service bindings in the wrangler configuration";
  readonly #environment: EdgeEnvironment;
  readonly #namespace: string | undefined;

  constructor(environment: EdgeEnvironment, namespace: string | undefined) {
    this.#environment = environment;
    this.#namespace = namespace;
  }

  async read(service: string | undefined): Promise<readonly ServiceRecord[]> {
    const results = await Promise.allSettled(
      this.bindingsTo(service).map((binding) => this.#recordsOf(...binding)),
    );
    const records = results.flatMap((result) => result.status === "fulfilled" ? result.value : []);
    const rejectedResult = results.find((result) => result.status === "rejected");
    if (rejectedResult !== undefined && records.length === 0) throw rejectedResult.reason;
    return records;
  }

  /** Returns the bindings of a service, or all service bindings if `service` is `undefined`. */
  bindingsTo(service: string | undefined): readonly [string, Fetcher][] {
    return [...bindingsOf<Fetcher>(this.#environment, SERVICE_BINDING_PREFIX, "fetch")]
      .filter(([name]) => service === undefined || isBindingFor(name, service));
  }

  async #recordsOf(binding: string, worker: Fetcher): Promise<readonly ServiceRecord[]> {
    const throwProblem = (status: "unavailable" | "failed_precondition", problem: string): never => {
      throw new MuonError(status, `The Worker behind ${binding} ${problem}`, {
        id: "muon.registry",
        notProcessed: true,
      });
    };
    const response = await worker.fetch(`http://${hostOf(binding)}${SERVICE_RECORDS_PATH}`)
      .catch((error) => throwProblem("unavailable", `does not respond: ${messageOf(error)}`));
    const body = await response.json().catch(() => {}) as Partial<WorkerRecords> | undefined;
    if (response.status >= 500) throwProblem("unavailable", `responds with status ${response.status}`);
    const records = Array.isArray(body?.records) ? body.records as readonly ServiceRecord[] : throwProblem(
      "failed_precondition",
      'lists no services: it must export internal, and the binding needs "entrypoint": "internal"',
    );
    if (body!.namespace !== this.#namespace) throwProblem("failed_precondition", "is in another namespace");
    return records.filter(({ name }) => isBindingFor(binding, name))
      .map((record) => ({ ...record, nodes: record.nodes.map((node) => ({ ...node, id: binding })) }));
  }
}

function isBindingFor(binding: string, service: string): boolean {
  return `${binding}__`.startsWith(`${serviceBindingNameOf(service)}__`);
}

/**
 * A backend that throws for a service without a binding, and says which binding to add. Waiting would not help, because
 * a binding cannot appear later.
 */
class StrictBackend extends BindingsBackend {
  override async read(service: string | undefined): Promise<readonly ServiceRecord[]> {
    if (service !== undefined && this.bindingsTo(service).length === 0) {
      throw missingServiceBindingError(service);
    }
    return await super.read(service);
  }
}

/** The registry plugin `cloudflare`, for `MUON_REGISTRY`. */
export const BINDINGS_REGISTRY_PLUGIN: PluginDefinition = definePlugin({
  kind: "registry",
  name: "cloudflare",
  takesAddress: false,
  namespaces: true,
  create: ({ namespace, system: { clock, platform }, log }) =>
    createFollowedRegistry(new StrictBackend(platform.bindings ?? {}, namespace), { namespace, clock, log }),
});

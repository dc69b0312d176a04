/**
 * The registry `cloudflare`, and calls over service bindings. Each binding is a node, which tells its own records.
 *
 * @module
 */

import type { EdgeEnvironment } from "../../runtime/edge/options.ts";
import { messageOf, MuonError } from "../../runtime/model/errors.ts";
import type { ServiceRecord } from "../../runtime/model/record/record.ts";
import { definePlugin, type PluginDefinition } from "../../runtime/plugin/plugin.ts";
import { createFollowedRegistry, type FollowedBackend } from "../../runtime/registry/followed.ts";
import { bindingOf, bindingsOf, type Fetcher, missingService, SERVICES } from "./bindings.ts";

/** Where the entry point `internal` tells the namespace and the records of its Worker. */
export const RECORDS = "/.muon/records";

/** The response at {@link RECORDS}. */
export interface WorkerRecords {
  /** The namespace of the Worker. */
  readonly namespace?: string | undefined;
  /** Its services, with the host of the request as their address. */
  readonly records: readonly ServiceRecord[];
}

/** No request for such a host leaves through the network. */
function hostOf(binding: string): string {
  return `${binding.toLowerCase().replaceAll("_", "-")}.invalid`;
}

/** Returns a `fetch` that sends the requests for the nodes of this registry through their bindings. */
export function fetchOver(environment: EdgeEnvironment): typeof fetch {
  const workers = new Map(
    Array.from(
      bindingsOf<Fetcher>(environment, SERVICES, "fetch"),
      ([name, worker]) => [hostOf(name), worker],
    ),
  );
  const send = (url: string, init?: RequestInit): Promise<Response> =>
    workers.get(new URL(url).hostname)?.fetch(url, init) ?? fetch(url, init);
  return send as typeof fetch;
}

/** The services behind the bindings `MUON_SERVICE_NAME`, and `MUON_SERVICE_NAME__ANY` for further nodes. */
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
    const results = await Promise.allSettled(this.bindingsTo(service).map((one) => this.#recordsOf(...one)));
    const found = results.flatMap((result) => result.status === "fulfilled" ? result.value : []);
    const failure = results.find((result) => result.status === "rejected");
    if (failure !== undefined && found.length === 0) throw failure.reason;
    return found;
  }

  /** Returns the bindings of a service, or of all. */
  bindingsTo(service: string | undefined): readonly [string, Fetcher][] {
    return [...bindingsOf<Fetcher>(this.#environment, SERVICES, "fetch")]
      .filter(([name]) => service === undefined || isFor(name, service));
  }

  async #recordsOf(binding: string, worker: Fetcher): Promise<readonly ServiceRecord[]> {
    const fail = (status: "unavailable" | "failed_precondition", why: string): never => {
      throw new MuonError(status, `The Worker behind ${binding} ${why}`, {
        id: "muon.registry",
        notProcessed: true,
      });
    };
    const response = await worker.fetch(`http://${hostOf(binding)}${RECORDS}`)
      .catch((error) => fail("unavailable", `does not respond: ${messageOf(error)}`));
    const said = await response.json().catch(() => {}) as Partial<WorkerRecords> | undefined;
    if (response.status >= 500) fail("unavailable", `responds with status ${response.status}`);
    const records = Array.isArray(said?.records) ? said.records as readonly ServiceRecord[] : fail(
      "failed_precondition",
      'lists no services: it must export internal, and the binding needs "entrypoint": "internal"',
    );
    if (said!.namespace !== this.#namespace) fail("failed_precondition", "is in another namespace");
    return records.filter(({ name }) => isFor(binding, name))
      .map((record) => ({ ...record, nodes: record.nodes.map((node) => ({ ...node, id: binding })) }));
  }
}

function isFor(binding: string, service: string): boolean {
  return `${binding}__`.startsWith(`${bindingOf(service)}__`);
}

/** A service without a binding will not appear later, so its callers are told what to add. */
class StrictBackend extends BindingsBackend {
  override async read(service: string | undefined): Promise<readonly ServiceRecord[]> {
    if (service !== undefined && this.bindingsTo(service).length === 0) throw missingService(service);
    return await super.read(service);
  }
}

/** The plugin for `MUON_REGISTRY`. */
export const REGISTRY: PluginDefinition = definePlugin({
  kind: "registry",
  name: "cloudflare",
  takesAddress: false,
  namespaces: true,
  create: ({ namespace, system: { clock, platform }, log }) =>
    createFollowedRegistry(new StrictBackend(platform.bindings ?? {}, namespace), { namespace, clock, log }),
});

/**
 * The backend of a gateway: it watches the services of a mesh, and calls them.
 *
 * @module
 */

import type { Mesh } from "../../../mod.ts";
import type { Clock, ServiceRecord } from "../../../plugin.ts";
import { registerGatewayTraffic } from "../../../runtime/mesh/mesh_core.ts";
import { checkServiceName } from "../../../runtime/base/model/definition.ts";
import { Catalog } from "../catalog.ts";
import type { MeshExposure } from "../mesh_exposure.ts";
import { Absences } from "../../routing/missing_services.ts";
import type { Backend } from "../../calls/backend.ts";
import { createForwarder, createSocketForwarder, type ForwardOptions } from "../forward.ts";
import { withCallQueue } from "./queued_calls.ts";
import type { CallQueue } from "../../../runtime/server/overload/call_queue.ts";
import { type ExposedMethod, Routes } from "../../routing/routes.ts";
import { SchemaLoader } from "../schemas.ts";

/** Options of {@link MeshBackend}. */
export interface MeshBackendOptions extends ForwardOptions {
  readonly mesh: Mesh;
  readonly clock: Clock;
  /** Queues calls while the thread is busy. @default {calls start when they arrive} */
  readonly queue?: CallQueue | undefined;
  /** Which methods may be called. */
  readonly exposure: MeshExposure;
  /** The names of services that are expected to start. */
  readonly expect: readonly string[];
  /** Called when the exposed methods have changed, and once at the start. `records` include services that have left. */
  readonly onRoutesChanged: (routes: Routes, records: readonly ServiceRecord[]) => void;
}

/** The backend of a gateway. It watches the registry from {@link MeshBackend.open} until it is disposed. */
export class MeshBackend implements Backend, AsyncDisposable {
  readonly absences: Absences;
  readonly accept: Backend["accept"];
  readonly acceptSocket: Backend["acceptSocket"];
  readonly #options: MeshBackendOptions;
  #schemaLoader: SchemaLoader | undefined;
  #catalog: Catalog | undefined;
  #routes: Routes | undefined;
  #gatewayReport: Disposable | undefined;

  /** @throws {TypeError} If `expect` is not a list of service names. */
  constructor(options: MeshBackendOptions) {
    const { expect } = this.#options = options;
    if (!Array.isArray(expect)) {
      throw new TypeError(`expect must be an array of services' names: current value is ${String(expect)}`);
    }
    for (const name of expect) checkServiceName(name);
    this.absences = new Absences(expect);
    const forward = createForwarder(options);
    this.accept = options.queue === undefined ? forward : withCallQueue(forward, options.queue);
    this.acceptSocket = createSocketForwarder(options);
  }

  /** Resolves when the services are known. */
  async open(): Promise<void> {
    const { mesh, clock, log } = this.#options;
    this.#catalog = await Catalog.open({
      mesh,
      clock,
      changed: (catalog) => this.#rebuildRoutes(catalog),
      undescribed: (reason) => log.warn("a service has no routes", { why: reason }),
    });
    this.#gatewayReport = registerGatewayTraffic(mesh);
  }

  get routes(): Routes {
    return this.#routes!;
  }

  get catalog(): Catalog {
    return this.#catalog!;
  }

  choose(method: ExposedMethod): ExposedMethod | Promise<ExposedMethod> {
    return this.#schemaLoader!.choose(method);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#gatewayReport?.[Symbol.dispose]();
    await this.#catalog?.[Symbol.asyncDispose]();
  }

  /** Computes the routes after a change of the registry. Running calls are not affected. */
  #rebuildRoutes(catalog: Catalog): void {
    this.absences.update(catalog.records);
    this.#options.exposure.update(catalog.records);
    const missingRecords = this.absences.records;
    const routes = this.#routes = new Routes(catalog, {
      exposure: this.#options.exposure,
      before: this.#routes,
      away: missingRecords,
    });
    (this.#schemaLoader ??= new SchemaLoader(catalog, this.#options.clock)).load(routes.methods);
    this.#options.onRoutesChanged(routes, [...catalog.records, ...missingRecords]);
  }
}

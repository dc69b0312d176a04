/**
 * The records that a node writes to the registry for its own services.
 *
 * @module
 */

import { SERVICE_DEFAULTS } from "../../config/options.ts";
import type { Setting } from "../../config/settings.ts";
import { brokerOf } from "../../broker/routes.ts";
import { brokerNameOf } from "../../events/operator.ts";
import { DURABLE_BROKER_KEY } from "../../events/events.ts";
import { checkEnvironment, environmentMetadata, registeredServices } from "../../mesh/mesh_core.ts";
import { deadlineIn, until } from "../../base/system/phases.ts";
import { NO_BROKER } from "../../base/model/event.ts";
import { withUnready } from "../../base/model/record/readiness.ts";
import type { ServiceRecord } from "../../base/model/record/record.ts";
import type { AnyResource } from "../../base/model/resource.ts";
import { recordOf } from "../../server/records.ts";
import type { Server } from "../../server/server.ts";
import { currentAddress, isLoopback } from "../../base/system/host_port.ts";
import { localStoreMetadata } from "../local_store.ts";
import { queueSchemas } from "./other_versions.ts";
import { ownQueueMetadata } from "./queue_owners.ts";
import { REALM_KEY, realmsOf } from "../../base/model/peer_namespace.ts";
import type { Ports } from "./ports.ts";
import { Registration, timesOf } from "../registration.ts";
import type { ServiceRuntimeOptions } from "./start_options.ts";

/** The settings that go into a record. If a registry rejects the record, one of them may be the reason. */
const SETTINGS_IN_RECORD: readonly Setting[] = ["name", "version", "id", "address", "advertise", "metadata"];

/** What is known of a node once it listens. */
export interface ListeningNode {
  /** The id of the node in the registry. */
  readonly id: string;
  /** The addresses and protocols of the node. */
  readonly ports: Ports;
  /** The server, which has the definitions of the node's services. */
  readonly server: Server;
  /** The resources that the node has opened. */
  readonly opened: readonly AnyResource[];
  /** The things that the node closes if its start fails. */
  readonly closing: AsyncDisposable[];
}

/** Registers the services of a node, and marks their records while the node is not ready. */
export class OwnRecords {
  /**
   * The records, without the mark for a node that is not ready. The list is empty before {@link OwnRecords.register} is
   * called.
   */
  records: readonly ServiceRecord[] = [];
  /** Renews the records. It is set once the registry has accepted them. */
  registration: Registration | undefined;
  readonly #runtimeOptions: ServiceRuntimeOptions;
  readonly #getFailingChecks: () => string | undefined;
  /** The failing checks with which the registered records are marked. */
  #markedFailingChecks: string | undefined;
  #inProcessRecords: readonly ServiceRecord[] | undefined;

  /** @param failingChecks Returns the names of the checks that currently fail. */
  constructor(runtimeOptions: ServiceRuntimeOptions, failingChecks: () => string | undefined) {
    this.#runtimeOptions = runtimeOptions;
    this.#getFailingChecks = failingChecks;
  }

  /**
   * Returns the records for calls within the process. Such calls need no address, so they need not wait for the
   * registration.
   */
  recordsWithin(id: string, server: Server): readonly ServiceRecord[] {
    if (this.records.length > 0) return this.records;
    const { interceptors, metadata = {} } = this.#runtimeOptions.options;
    return this.#inProcessRecords ??= server.services.map(({ definition }) =>
      recordOf(definition, { id, address: "this process", interceptors, metadata })
    );
  }

  /** Creates the records and registers them. `signal` cancels the registration. */
  async register({ id, ports, server, opened, closing }: ListeningNode, signal: AbortSignal): Promise<void> {
    const { system, options, origins, tls } = this.#runtimeOptions;
    const { clock, random } = system;
    const { components } = this.#runtimeOptions;
    const { registry, transports, broker, brokerName, log } = components;
    const { recordAddress: address, publicUrl } = ports;
    // Leave out a realm that comes from the registry's address if the node advertises an address. That may be a load
    // balancer, whose nodes each reach the registry at another address.
    const hasRealm = registry.identities !== undefined ||
      registry.address !== undefined && options.advertise === undefined;
    const metadata = {
      ...options.metadata,
      ...environmentMetadata(components.resources),
      ...broker.name !== NO_BROKER && { broker: broker.name },
      ...hasRealm && { [REALM_KEY]: realmsOf(registry)[0]! },
      registry: registry.name,
      server: "muon",
      transport: transports[0]?.name ?? "",
      muon: ports.protocols.join(","),
      secure: String(tls !== undefined),
      ...(publicUrl === undefined ? {} : { public: publicUrl }),
    };
    const processInfo = { how: this.#runtimeOptions, opened };
    this.records = server.services.map(({ definition }) =>
      recordOf(definition, {
        id,
        address,
        interceptors: this.#runtimeOptions.options.interceptors,
        ofSubscription(subscription): Record<string, string> {
          const { topic, queue, durable = queue !== undefined } = subscription;
          return {
            ...ownQueueMetadata(subscription),
            ...durable && brokerOf(broker, topic).can?.durable && brokerName &&
              { [DURABLE_BROKER_KEY]: brokerNameOf(topic, { broker, brokerName }) },
          };
        },
        metadata: {
          ...queueSchemas(definition.name, this.#runtimeOptions.handled),
          ...localStoreMetadata(processInfo),
          ...metadata,
        },
      })
    );
    const registration = new Registration({
      registry,
      records: this.#recordsWithReadiness(),
      ...timesOf(options),
      clock,
      random,
      log,
    });
    const pendingRegistration = registration.start().catch((error) => {
      const isRejected = error instanceof TypeError || error instanceof RangeError;
      throw isRejected && SETTINGS_IN_RECORD.some((setting) => origins.has(setting))
        ? origins.wrong(SETTINGS_IN_RECORD, error.message)
        : error;
    });
    // If the registry rejects a record, or the start is canceled, other records may already be registered. Remove those
    // as soon as the registry has responded.
    const registrationDisposer = {
      [Symbol.asyncDispose]: async () => {
        using deadline = deadlineIn(clock, options.stopTimeout ?? SERVICE_DEFAULTS.stopTimeout);
        await registration.stop(deadline.signal);
      },
    };
    closing.push(registrationDisposer);
    await until(signal, pendingRegistration);
    // Check the environment again, because two nodes that start together do not see each other before they register.
    await checkEnvironment(components.resources, () => registeredServices(components, signal));
    closing.splice(closing.indexOf(registrationDisposer), 1);
    this.registration = registration;
    this.update();
  }

  /** Updates the records in the registry if the node's readiness has changed. */
  update(): void {
    if (this.registration === undefined || this.#getFailingChecks() === this.#markedFailingChecks) return;
    this.registration.update(this.#recordsWithReadiness());
  }

  #recordsWithReadiness(): readonly ServiceRecord[] {
    this.#markedFailingChecks = this.#getFailingChecks();
    return this.records.map((record) => withUnready(record, this.#markedFailingChecks));
  }
}

/**
 * Returns a readiness check that fails if the machine no longer has the node's address. There is no check unless muon
 * has chosen that address itself.
 *
 * @param address Returns the address, once the node listens.
 */
export function addressCheck(
  { listen: { hostname: listensOn }, options, system: { platform } }: ServiceRuntimeOptions,
  address: () => string | undefined,
): Readonly<Record<string, () => void>> {
  const isChosenByMuon = options.advertise === undefined && (listensOn === "0.0.0.0" || listensOn === "::");
  if (!isChosenByMuon || platform.ownAddress === undefined) return {};
  const checkAddress = (): void => {
    // A transport with an address of its own, such as NATS, has no IP address here.
    const chosenIp = /^(?:([\d.]+)|\[(.+)\]):\d+$/.exec(address() ?? "")?.slice(1).join("");
    if (
      !chosenIp || isLoopback(chosenIp) ||
      currentAddress(platform, { chosen: chosenIp, listensOn }) === chosenIp
    ) return;
    throw new Error(
      `this machine has lost the address ${chosenIp}, or its link: if it has a new address, restart the service`,
    );
  };
  return { "own address": checkAddress };
}

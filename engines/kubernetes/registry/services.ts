/**
 * Reads the nodes of ordinary Services from their EndpointSlices.
 *
 * @module
 */

import { hostAndPort } from "../../../runtime/base/system/server_address.ts";
import { hasProtocol } from "../../../runtime/base/model/record/foreign_nodes.ts";
import type { ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import { foreignRecord } from "../../../runtime/registry/driver.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { KubernetesObject, ObjectSelection } from "../client/kubernetes.ts";
import { choosePort, type Port, protocolHintsOf } from "./ports.ts";

/** The label that sets the name that a Service has in muon. EndpointSlices inherit the labels of their Service. */
const NAME_LABEL = "muon.service";
/** The label that assigns a Service to a muon namespace. */
const NAMESPACE_LABEL = "muon.namespace";
const SERVICE_LABEL = "kubernetes.io/service-name";
const LABEL_VALUE = /^[a-z\d]([\w.-]{0,61}[a-z\d])?$/i;

/** Selects the slices of all Services. */
export const ALL_SLICES: ObjectSelection = {
  resource: "endpointslices",
  query: { labelSelector: SERVICE_LABEL },
};
/** Selects all Services. */
export const ALL_SERVICES: ObjectSelection = { resource: "services", query: {} };

/** A Service. */
export interface KubernetesService extends KubernetesObject {
  /** The `spec` from the Service's manifest. */
  readonly spec?: {
    readonly type?: string;
    readonly externalName?: string;
    readonly ports?: readonly Port[];
  };
}

/** Some of the endpoints of a Service. */
export interface EndpointSlice extends KubernetesObject {
  /** `IPv4`, `IPv6` or `FQDN`. */
  readonly addressType?: string;
  /** The ports that each endpoint has. */
  readonly ports?: readonly Port[] | null;
  /** The endpoints. */
  readonly endpoints?: readonly SliceEndpoint[] | null;
}

interface SliceEndpoint {
  readonly addresses: readonly string[];
  readonly conditions?: { readonly ready?: boolean };
  readonly targetRef?: { readonly name?: string };
  readonly zone?: string;
}

/** The objects that describe Services. A field is `undefined` if the account may not read that kind of object. */
export interface ServiceObjects {
  /** The EndpointSlices. They include at least those of the service that is being looked up. */
  readonly endpointslices?: readonly EndpointSlice[] | undefined;
  /** The Services themselves. */
  readonly services?: readonly KubernetesService[] | undefined;
}

/** Options of {@link ServiceReader}. */
export interface ServiceReaderOptions {
  /** The muon namespace. */
  readonly namespace: string | undefined;
  /** The query options of the registry's address. */
  readonly options: ReadonlyMap<string, string>;
  /** Receives a warning if the port of a Service has to be guessed. */
  readonly log: Logger;
}

/**
 * Selects the EndpointSlices that may belong to a service, or all slices for `undefined`. Returns one selection for
 * each label, because a label selector has no "or".
 */
export function sliceSelectionsOf(service: string | undefined): ObjectSelection[] {
  if (service === undefined) return [ALL_SLICES];
  if (!LABEL_VALUE.test(service)) return [];
  return [`${SERVICE_LABEL}=${service}`, `${SERVICE_LABEL},${NAME_LABEL}=${service}`]
    .map((labelSelector) => ({ resource: "endpointslices", query: { labelSelector } }));
}

/** Translates Kubernetes Services into records, for one muon namespace. */
export class ServiceReader {
  readonly #options: ServiceReaderOptions;
  /** The Services for which a guessed port has already been logged. */
  readonly #warnedServices = new Set<string>();

  constructor(options: ServiceReaderOptions) {
    this.#options = options;
  }

  /**
   * Returns a record for each ready endpoint of a service, or of all services. The id of the record's node is the name
   * of the pod.
   */
  recordsOf(service: string | undefined, { endpointslices = [], services }: ServiceObjects): ServiceRecord[] {
    const slicesInNamespace = endpointslices.filter((slice) => this.#isInNamespace(slice));
    const slicesByService = Map.groupBy(
      service === undefined ? slicesInNamespace : objectsOfService(service, slicesInNamespace),
      nameInKubernetes,
    );
    return [...slicesByService].flatMap(([name, slices]) => {
      const listedPorts = slices.flatMap(({ ports }) => ports ?? []);
      const servicePorts = services?.find(({ metadata }) => metadata.name === name)?.spec?.ports;
      // Use the Service's ports only if they agree with its slices. After a port is renamed, the slices keep the old
      // name for a moment.
      const arePortsCurrent = listedPorts.every((port) =>
        servicePorts?.some(({ name = "" }) => name === (port.name ?? ""))
      );
      const declaredPorts = arePortsCurrent ? servicePorts : undefined;
      const port = choosePort({ listed: listedPorts, declared: declaredPorts }, this.#options.options);
      // Sort the IPv4 slices last, so that IPv4 is preferred: if two nodes have the same id, the later node wins.
      slices.sort((a, b) => Number(a.addressType === "IPv4") - Number(b.addressType === "IPv4"));
      const records = slices.flatMap((slice) =>
        this.#recordsOfSlice(slice, service ?? nameInMuon(slice), port.name)
      );
      if (
        port.isGuess && services === undefined && records.some(hasProtocol) && !this.#warnedServices.has(name)
      ) {
        this.#warnedServices.add(name);
        this.#options.log.warn(
          "the port of a Service is guessed: set ?port= in the registry's address, or let the Role list and watch services",
          {
            service: name,
            chosen: port.name,
            ports: [...new Set(listedPorts.map(({ name }) => name))].join(),
          },
        );
      }
      return records;
    });
  }

  /**
   * Explains why the Kubernetes Service for `service` provides no nodes. Returns `undefined` if there is no such
   * Service.
   */
  whyMissing(service: string, { endpointslices, services }: ServiceObjects): string | undefined {
    if (endpointslices === undefined) {
      return "Its Service cannot be read, as the Role does not allow EndpointSlices";
    }
    const allObjects: readonly KubernetesService[] = [...services ?? [], ...endpointslices];
    const foundObject =
      objectsOfService(service, allObjects.filter((object) => this.#isInNamespace(object)))[0] ??
        objectsOfService(service, allObjects)[0];
    if (foundObject === undefined) {
      return services === undefined
        ? "No EndpointSlice has that name; a Service of the type ExternalName, or without a selector, has none"
        : undefined;
    }
    const serviceDescription = `The Service "${nameInKubernetes(foundObject)}"`;
    const { namespace } = this.#options;
    if (foundObject.spec?.type === "ExternalName") {
      return `${serviceDescription} has the type ExternalName, and so no pods: call ${foundObject.spec.externalName} by its address`;
    }
    if (this.#isInNamespace(foundObject)) {
      return `${serviceDescription} has no ready pod with a TCP port for calls`;
    }
    return namespace === undefined
      ? `${serviceDescription} has the label ${NAMESPACE_LABEL}, and this process has no --namespace`
      : `${serviceDescription} lacks the label ${NAMESPACE_LABEL}=${namespace}`;
  }

  #isInNamespace({ metadata }: KubernetesObject): boolean {
    return metadata.labels?.[NAMESPACE_LABEL] === this.#options.namespace;
  }

  #recordsOfSlice(
    { ports, endpoints }: EndpointSlice,
    service: string,
    portName: string | undefined,
  ): ServiceRecord[] {
    // Skip a slice without the port. Kubernetes puts the pods that lack a port into a separate slice.
    const chosenPort = ports?.find(({ name = "", port }) => name === portName && port);
    if (chosenPort === undefined) return [];
    // An endpoint that does not say whether it is ready counts as ready.
    return (endpoints ?? []).filter(({ conditions }) => conditions?.ready !== false).map((endpoint) => {
      const address = hostAndPort({ host: endpoint.addresses[0]!, port: chosenPort.port! });
      return foreignRecord({
        service,
        // Use the pod's name as the id, so that duplicates merge. A pod is in two slices while slices are rearranged,
        // and if it has both IPv4 and IPv6.
        id: endpoint.targetRef?.name ?? address,
        address,
        metadata: endpoint.zone ? { zone: endpoint.zone } : {},
        hints: protocolHintsOf(chosenPort),
      }, this.#options.options);
    });
  }
}

/**
 * Returns the objects that belong to a service. A Service that a label renames is also found by its Kubernetes name,
 * unless another Service has that name in muon.
 */
function objectsOfService<T extends KubernetesObject>(service: string, objects: readonly T[]): T[] {
  const matchingObjects = objects.filter((object) => nameInMuon(object) === service);
  return matchingObjects.length > 0
    ? matchingObjects
    : objects.filter((object) => nameInKubernetes(object) === service);
}

function nameInMuon(object: KubernetesObject): string {
  return object.metadata.labels?.[NAME_LABEL] || nameInKubernetes(object);
}

function nameInKubernetes({ metadata }: KubernetesObject): string {
  return metadata.labels?.[SERVICE_LABEL] || metadata.name;
}

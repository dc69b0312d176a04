/**
 * Reads the nodes of ordinary Services from their EndpointSlices.
 *
 * @module
 */

import { hostAndPort } from "../../../runtime/engine_support/address.ts";
import { hasProtocol } from "../../../runtime/model/record/foreign_nodes.ts";
import type { ServiceRecord } from "../../../runtime/model/record/record.ts";
import { foreignRecord } from "../../../runtime/registry/foreign.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import type { KubernetesObject, Selection } from "../client/kubernetes.ts";
import { choosePort, hintsOf, type Port } from "./ports.ts";

/** Label that gives a Service its name in muon. Its slices inherit its labels. */
const NAME_LABEL = "muon.service";
/** Label of a Service that belongs to a namespace of muon. */
const NAMESPACE_LABEL = "muon.namespace";
const SERVICE_LABEL = "kubernetes.io/service-name";
const LABEL_VALUE = /^[a-z\d]([\w.-]{0,61}[a-z\d])?$/i;

/** Selects the slices of all Services. */
export const ALL_SLICES: Selection = { resource: "endpointslices", query: { labelSelector: SERVICE_LABEL } };
/** Selects all Services. */
export const ALL_SERVICES: Selection = { resource: "services", query: {} };

/** A Service. */
export interface KubernetesService extends KubernetesObject {
  /** What its manifest says. */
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

/** The objects that describe Services. A kind that the account may not read is `undefined`. */
export interface ServiceObjects {
  /** At least the slices of the service that is looked up. */
  readonly endpointslices?: readonly EndpointSlice[] | undefined;
  /** The Services themselves. */
  readonly services?: readonly KubernetesService[] | undefined;
}

/** Options of {@link ServiceReader}. */
export interface ServiceReaderOptions {
  /** The namespace of muon. */
  readonly namespace: string | undefined;
  /** Those of the registry's address. */
  readonly options: ReadonlyMap<string, string>;
  /** Logs if a port is guessed. */
  readonly log: Logger;
}

/** Selects the slices that may belong to a service, or to any. A selector has no "or", so each label needs its own. */
export function slicesOf(service: string | undefined): Selection[] {
  if (service === undefined) return [ALL_SLICES];
  if (!LABEL_VALUE.test(service)) return [];
  return [`${SERVICE_LABEL}=${service}`, `${SERVICE_LABEL},${NAME_LABEL}=${service}`]
    .map((labelSelector) => ({ resource: "endpointslices", query: { labelSelector } }));
}

/** Translates Services into records, for one namespace of muon. */
export class ServiceReader {
  readonly #options: ServiceReaderOptions;
  /** The Services whose port was guessed. */
  readonly #warned = new Set<string>();

  constructor(options: ServiceReaderOptions) {
    this.#options = options;
  }

  /** Returns a record for each ready endpoint of a service, or of all. The id of its node is the name of its pod. */
  recordsOf(service: string | undefined, { endpointslices = [], services }: ServiceObjects): ServiceRecord[] {
    const visible = endpointslices.filter((slice) => this.#isVisible(slice));
    const byService = Map.groupBy(
      service === undefined ? visible : named(service, visible),
      nameInKubernetes,
    );
    return [...byService].flatMap(([name, slices]) => {
      const listed = slices.flatMap(({ ports }) => ports ?? []);
      const ports = services?.find(({ metadata }) => metadata.name === name)?.spec?.ports;
      // After a port of a Service is renamed, its slices have the old name for a moment.
      const isCurrent = listed.every((port) => ports?.some(({ name = "" }) => name === (port.name ?? "")));
      const declared = isCurrent ? ports : undefined;
      const port = choosePort({ listed, declared }, this.#options.options);
      // Of two nodes with the same id, the later node counts.
      slices.sort((a, b) => Number(a.addressType === "IPv4") - Number(b.addressType === "IPv4"));
      const records = slices.flatMap((slice) =>
        this.#recordsOfSlice(slice, service ?? nameInMuon(slice), port.name)
      );
      if (port.isGuess && services === undefined && records.some(hasProtocol) && !this.#warned.has(name)) {
        this.#warned.add(name);
        this.#options.log.warn(
          "the port of a Service is guessed: set ?port= in the registry's address, or let the Role list and watch services",
          { service: name, chosen: port.name, ports: [...new Set(listed.map(({ name }) => name))].join() },
        );
      }
      return records;
    });
  }

  /** Says why no Service gives a service any node; `undefined` if there is no such Service. */
  whyMissing(service: string, { endpointslices, services }: ServiceObjects): string | undefined {
    if (endpointslices === undefined) {
      return "Its Service cannot be read, as the Role does not allow EndpointSlices";
    }
    const all: readonly KubernetesService[] = [...services ?? [], ...endpointslices];
    const found = named(service, all.filter((object) => this.#isVisible(object)))[0] ??
      named(service, all)[0];
    if (found === undefined) {
      return services === undefined
        ? "No EndpointSlice has that name; a Service of the type ExternalName, or without a selector, has none"
        : undefined;
    }
    const subject = `The Service "${nameInKubernetes(found)}"`;
    const { namespace } = this.#options;
    if (found.spec?.type === "ExternalName") {
      return `${subject} has the type ExternalName, and so no pods: call ${found.spec.externalName} by its address`;
    }
    if (this.#isVisible(found)) return `${subject} has no ready pod with a TCP port for calls`;
    return namespace === undefined
      ? `${subject} has the label ${NAMESPACE_LABEL}, and this process has no --namespace`
      : `${subject} lacks the label ${NAMESPACE_LABEL}=${namespace}`;
  }

  #isVisible({ metadata }: KubernetesObject): boolean {
    return metadata.labels?.[NAMESPACE_LABEL] === this.#options.namespace;
  }

  #recordsOfSlice(
    { ports, endpoints }: EndpointSlice,
    service: string,
    portName: string | undefined,
  ): ServiceRecord[] {
    // Pods that lack the port are in a slice of their own.
    const chosen = ports?.find(({ name = "", port }) => name === portName && port);
    if (chosen === undefined) return [];
    // An endpoint that does not say whether it is ready counts as ready.
    return (endpoints ?? []).filter(({ conditions }) => conditions?.ready !== false).map((endpoint) => {
      const address = hostAndPort({ host: endpoint.addresses[0]!, port: chosen.port! });
      return foreignRecord({
        service,
        // A pod is in two slices while they are rearranged, and if it has both IPv4 and IPv6.
        id: endpoint.targetRef?.name ?? address,
        address,
        metadata: endpoint.zone ? { zone: endpoint.zone } : {},
        hints: hintsOf(chosen),
      }, this.#options.options);
    });
  }
}

/** A Service with a label for its name is also found by its own name, unless another Service has that name in muon. */
function named<T extends KubernetesObject>(service: string, objects: readonly T[]): T[] {
  const found = objects.filter((object) => nameInMuon(object) === service);
  return found.length > 0 ? found : objects.filter((object) => nameInKubernetes(object) === service);
}

function nameInMuon(object: KubernetesObject): string {
  return object.metadata.labels?.[NAME_LABEL] || nameInKubernetes(object);
}

function nameInKubernetes({ metadata }: KubernetesObject): string {
  return metadata.labels?.[SERVICE_LABEL] || metadata.name;
}

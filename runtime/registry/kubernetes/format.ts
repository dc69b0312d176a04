/**
 * Records in the objects of Kubernetes: in the annotations of pods, as Go Micro writes them, and in EndpointSlices.
 *
 * @module
 */

import { hostAndPort } from "../../engine/address.ts";
import type { KubernetesObject, Selection } from "../../engine/kubernetes.ts";
import type { ServiceRecord } from "../../model/record.ts";
import { foreignRecord, protocolIn } from "../foreign.ts";
import { hashOf } from "../stored/format.ts";

/** Label of a Service whose name in muon is not one that a Service can have. Its slices inherit it. */
const NAME_LABEL = "muon.service";
/** Label of a Service that belongs to a namespace of muon. */
const NAMESPACE_LABEL = "muon.namespace";
const SERVICE_LABEL = "kubernetes.io/service-name";
const SERVICE_NAME = /^[a-z\d]([a-z\d-]{0,61}[a-z\d])?$/;
const LABEL_VALUE = /^[a-z\d]([\w.-]{0,61}[a-z\d])?$/i;

/** A pod. */
export interface Pod extends KubernetesObject {
  /** What the kubelet reports. */
  readonly status?: { readonly conditions?: readonly { readonly type: string; readonly status: string }[] };
}

/** Some of the endpoints of a Service. */
export interface EndpointSlice extends KubernetesObject {
  /** `IPv4`, `IPv6` or `FQDN`. */
  readonly addressType: string;
  /** The ports that each endpoint has. */
  readonly ports?: readonly SlicePort[] | null;
  /** The endpoints. */
  readonly endpoints?: readonly SliceEndpoint[] | null;
}

interface SlicePort {
  readonly name?: string;
  readonly port?: number;
  readonly protocol?: string;
  readonly appProtocol?: string;
}

interface SliceEndpoint {
  readonly addresses: readonly string[];
  readonly conditions?: { readonly ready?: boolean };
  readonly targetRef?: { readonly name?: string };
  readonly zone?: string;
}

/** The labels and annotations of one namespace of muon. Without one, they are Go Micro's. */
export class Keys {
  /** The label of every pod that registers. Its value, as that of {@link selector}, is `service`. */
  readonly type: string;
  /** The beginning of each annotation that holds a record. */
  readonly records: string;
  readonly #domain: string;
  readonly #namespace: string | undefined;

  constructor(namespace: string | undefined) {
    this.#namespace = namespace;
    this.#domain = namespace === undefined ? "micro.mu" : `${namespace}.micro.mu`;
    this.type = `${this.#domain}/type`;
    this.records = `${this.#domain}/service-`;
  }

  /** The label of the pods that have a service. */
  selector(service: string): string {
    return `${this.#domain}/selector-${keyPart(service)}`;
  }

  /** The annotation of a service. Go Micro has one for each service; further versions get one each. */
  annotation(service: string, furtherVersion?: string): string {
    return this.records +
      (furtherVersion === undefined ? keyPart(service) : hashed(service, furtherVersion));
  }

  /** Selects the pods of a service, or of all. */
  pods(service: string | undefined): Selection {
    const label = service === undefined ? this.type : this.selector(service);
    return { resource: "pods", query: { labelSelector: `${label}=service` } };
  }

  /** Selects the slices of a service, or of all; `undefined` if no Service can have that name. */
  slices(service: string | undefined): Selection | undefined {
    if (service !== undefined && !LABEL_VALUE.test(service)) return undefined;
    const name = service === undefined
      ? SERVICE_LABEL
      : `${SERVICE_NAME.test(service) ? SERVICE_LABEL : NAME_LABEL}=${service}`;
    const namespace = this.#namespace === undefined
      ? `!${NAMESPACE_LABEL}`
      : `${NAMESPACE_LABEL}=${this.#namespace}`;
    return { resource: "endpointslices", query: { labelSelector: `${name},${namespace}` } };
  }
}

/** Whether a pod's nodes may be called. */
export function isServing({ metadata, status }: Pod): boolean {
  return metadata.deletionTimestamp === undefined &&
    (status?.conditions ?? []).some(({ type, status }) => type === "Ready" && status === "True");
}

/**
 * Returns a record for each endpoint of a slice that is ready.
 *
 * @param how `service`: the name that was asked for. `options`: those of the registry's address.
 */
export function recordsOfSlice(
  { metadata: { labels = {} }, ports, endpoints }: EndpointSlice,
  how: { readonly service: string | undefined; readonly options: ReadonlyMap<string, string> },
): ServiceRecord[] {
  const label = labels[NAME_LABEL];
  const service = how.service ?? (label && !SERVICE_NAME.test(label) ? label : labels[SERVICE_LABEL]);
  const usable = (ports ?? []).filter(({ port, protocol = "TCP" }) => port && protocol === "TCP");
  const chosen = usable.find((port) => protocolIn(hintsOf(port)) !== undefined) ?? usable[0];
  if (!service || chosen === undefined) return [];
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
    }, how.options);
  });
}

function hintsOf({ appProtocol, name }: SlicePort): unknown[] {
  return [appProtocol, name, appProtocol === "kubernetes.io/h2c" && "grpc"];
}

/** A key has 63 characters, of which `selector-` takes 9. */
function keyPart(service: string): string {
  return /^[\w.-]{0,53}[a-z\d]$/i.test(service) ? service : hashed(service);
}

function hashed(service: string, ...more: readonly string[]): string {
  return `${service.replace(/[^\w.-]/g, "_").slice(0, 37)}-${hashOf(service, ...more)}`;
}

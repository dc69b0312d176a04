/**
 * How records are stored in the labels and annotations of pods, in Go Micro's format.
 *
 * @module
 */

import { hashOf } from "../../../runtime/registry/driver.ts";
import type { KubernetesObject, ObjectSelection } from "../client/kubernetes.ts";

/** A pod. */
export interface Pod extends KubernetesObject {
  /** The pod's status, as the kubelet reports it. */
  readonly status?: { readonly conditions?: readonly { readonly type: string; readonly status: string }[] };
}

/** The keys of the labels and annotations for one muon namespace. Without a namespace, they are the keys of Go Micro. */
export class PodMetadataKeys {
  /**
   * The label that every pod with a registration has. Its value is `service`, as is the value of each {@link selector}
   * label.
   */
  readonly type: string;
  /** The key prefix of the annotations that hold records. */
  readonly records: string;
  readonly #domain: string;

  constructor(namespace: string | undefined) {
    this.#domain = namespace === undefined ? "micro.mu" : `${namespace}.micro.mu`;
    this.type = `${this.#domain}/type`;
    this.records = `${this.#domain}/service-`;
  }

  /** Returns the key of the label that marks the pods of a service. */
  selector(service: string): string {
    return `${this.#domain}/selector-${labelKeyPartOf(service)}`;
  }

  /**
   * Returns the key of the annotation that holds a service's record. Go Micro has one annotation for each service. Each
   * further version in the same pod gets an annotation of its own.
   */
  annotation(service: string, furtherVersion?: string): string {
    return this.records +
      (furtherVersion === undefined ? labelKeyPartOf(service) : hashedKeyPart(service, furtherVersion));
  }

  /** Selects the pods of a service, or the pods of all services for `undefined`. */
  pods(service: string | undefined): ObjectSelection {
    const labelKey = service === undefined ? this.type : this.selector(service);
    return { resource: "pods", query: { labelSelector: `${labelKey}=service` } };
  }
}

/** Whether a pod's nodes may be called. */
export function isServing({ metadata, status }: Pod): boolean {
  return metadata.deletionTimestamp === undefined &&
    (status?.conditions ?? []).some(({ type, status }) => type === "Ready" && status === "True");
}

/**
 * Returns a service's name as part of a label key, hashed if it is too long or has invalid characters. A key may have
 * 63 characters, of which `selector-` takes 9.
 */
function labelKeyPartOf(service: string): string {
  return /^[\w.-]{0,53}[a-z\d]$/i.test(service) ? service : hashedKeyPart(service);
}

function hashedKeyPart(service: string, ...extraHashInputs: readonly string[]): string {
  return `${service.replace(/[^\w.-]/g, "_").slice(0, 37)}-${hashOf(service, ...extraHashInputs)}`;
}

/**
 * Records in the labels and annotations of pods, as Go Micro writes them.
 *
 * @module
 */

import { hashOf } from "../../../runtime/registry/stored/format.ts";
import type { KubernetesObject, Selection } from "../client/kubernetes.ts";

/** A pod. */
export interface Pod extends KubernetesObject {
  /** What the kubelet reports. */
  readonly status?: { readonly conditions?: readonly { readonly type: string; readonly status: string }[] };
}

/** The labels and annotations of one namespace of muon. Without one, they are Go Micro's. */
export class Keys {
  /** The label of every pod that registers. Its value, as that of {@link selector}, is `service`. */
  readonly type: string;
  /** The beginning of each annotation that holds a record. */
  readonly records: string;
  readonly #domain: string;

  constructor(namespace: string | undefined) {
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
}

/** Whether a pod's nodes may be called. */
export function isServing({ metadata, status }: Pod): boolean {
  return metadata.deletionTimestamp === undefined &&
    (status?.conditions ?? []).some(({ type, status }) => type === "Ready" && status === "True");
}

/** A key has 63 characters, of which `selector-` takes 9. */
function keyPart(service: string): string {
  return /^[\w.-]{0,53}[a-z\d]$/i.test(service) ? service : hashed(service);
}

function hashed(service: string, ...more: readonly string[]): string {
  return `${service.replace(/[^\w.-]/g, "_").slice(0, 37)}-${hashOf(service, ...more)}`;
}

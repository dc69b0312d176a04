/**
 * The text that a service prints when it has started.
 *
 * @module
 */

import type { ServiceOptions } from "../../config/options.ts";
import type { EndpointDefinition, ServiceDefinition } from "../../base/model/definition.ts";
import { redactCredentials } from "../../base/log/redact.ts";
import type { ServiceRuntime } from "./service_runtime.ts";

/** Contents of the banner. */
export interface Banner {
  /** Services that are served. */
  readonly definitions: readonly ServiceDefinition[];
  /** Address of the service. */
  readonly address: string;
  /** Address of the port that serves only the service's own routes. */
  readonly publicAddress?: string | undefined;
  /** What that port serves. @default {[]} */
  readonly publicPaths?: readonly string[];
  /** Whether the service has the option `web`. @default {false} */
  readonly hasWeb?: boolean;
  /** Protocols at `address`. */
  readonly protocols: readonly string[];
  /** The namespace, if there is one. */
  readonly namespace?: string | undefined;
  /** Registry, and its address if one was given. */
  readonly registry: string;
  /** Broker, and its address if one was given. */
  readonly broker: string;
}

/**
 * Returns the banner: names, versions, address, protocols, registry, broker, endpoints and topics.
 *
 * @example
 * ```ts
 * platform.writeError(banner({ definitions, address, protocols: ["muon.v1"], registry: "file", broker: "http" }));
 * ```
 */
export function banner(what: Banner): string {
  const lines = [
    `muon: ${what.definitions.map(({ name, version }) => `${name} ${version}`).join(", ")}`,
    `  address   ${what.address} (${what.protocols.join(", ")})`,
    ...(what.publicAddress === undefined ? [] : [`  public    ${what.publicAddress} (routes alone)`]),
    ...(what.hasWeb && what.publicAddress === undefined
      ? ["  public    none: --public_address serves web here"]
      : []),
    ...(what.publicPaths ?? []).map((path) => `            ${path}`),
    ...(what.namespace === undefined ? [] : [`  namespace ${what.namespace}`]),
    `  registry  ${what.registry}`,
    `  broker    ${what.broker}`,
  ];
  for (const definition of what.definitions) {
    const names = definition.endpoints.map(({ name }) => name.length);
    const width = Math.max(20, ...names);
    for (const endpoint of definition.endpoints) {
      lines.push(
        `  endpoint  ${definition.name} ${endpoint.name.padEnd(width)} ${traits(endpoint)}`.trimEnd(),
      );
    }
    for (const { topic, queue } of definition.subscriptions) {
      lines.push(`  topic     ${definition.name} ${topic}${queue === undefined ? "" : ` (queue ${queue})`}`);
    }
  }
  return `${lines.join("\n")}\n`;
}

/** Returns the banner of a running service. */
export function bannerOf(parts: ServiceRuntime, options: ServiceOptions): string {
  const { registry, broker } = parts.components;
  return banner({
    definitions: parts.server.services.map(({ definition }) => definition),
    address: parts.address!,
    publicAddress: parts.publicAddress,
    publicPaths: parts.publicPaths,
    hasWeb: options.web !== undefined,
    protocols: parts.protocols,
    namespace: options.namespace,
    registry: withAddress(registry.name, options.registryAddress),
    broker: withAddress(broker.name, options.brokerAddress),
  });
}

function withAddress(name: string, address: string | undefined): string {
  return address === undefined ? name : redactCredentials(`${name}:${address}`).replace(":", " ");
}

const KINDS = { unary: "", server: "server stream", client: "client stream", bidi: "both stream" } as const;

function traits(endpoint: EndpointDefinition): string {
  const words = [
    endpoint.kind === undefined ? "" : KINDS[endpoint.kind],
    endpoint.idempotent ? "idempotent" : "",
  ];
  return words.filter((word) => word !== "").join(", ");
}

/**
 * What a server needs for gRPC's tools: protobuf for services with schemas, reflection and health checks. The server loads
 * this module when a call first needs it.
 *
 * @module
 */

import type { Handled, ServiceDefinition } from "../../../runtime/base/model/definition.ts";
import type { Endpoint } from "../../../runtime/base/model/endpoint.ts";
import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import { packageOf } from "../../../runtime/base/model/proto_file.ts";
import {
  derivablePackages,
  type DerivedPackage,
  derivePackage,
  type EndpointMarshals,
  protoServiceOf,
} from "../../protobuf/derived/derive.ts";
import { compileFile } from "../../protobuf/derived/descriptor.ts";
import { type HealthOptions, healthService } from "./health.ts";
import { ReflectionIndex, reflectionService } from "./reflection.ts";

/** The protobuf view of one server's services: their derived codecs, reflection and health checks. */
export class ProtobufServices {
  /** gRPC's standard services: reflection and health checks. */
  readonly standard: readonly Handled[];
  readonly #definitions: readonly ServiceDefinition[];
  readonly #derivedPackagesByName = new Map<string, DerivedPackage>();
  #index: ReflectionIndex | undefined;

  constructor(definitions: readonly ServiceDefinition[], options: Omit<HealthOptions, "services">) {
    const services = new Set([...definitions.map(({ name }) => name), ...fullNames(definitions)]);
    const index = () => this.#index ??= this.#createIndex();
    this.standard = [
      healthService({ ...options, services }),
      reflectionService("v1", index),
      reflectionService("v1alpha", index),
    ];
    this.#definitions = [...definitions, ...this.standard.map(({ definition }) => definition)];
  }

  /**
   * Returns the derived codecs of an endpoint.
   *
   * @throws {MuonError} `internal`, if the schemas of the endpoint's service have invalid field numbers.
   */
  marshals(service: ServiceDefinition, endpoint: Endpoint): EndpointMarshals {
    return this.#derivedPackageOf(packageOf(service)).marshals.get(endpoint) ?? {};
  }

  #derivedPackageOf(name: string): DerivedPackage {
    try {
      const derivedPackage = this.#derivedPackagesByName.get(name) ??
        derivePackage(name, derivablePackages(this.#definitions).get(name) ?? []);
      this.#derivedPackagesByName.set(name, derivedPackage);
      return derivedPackage;
    } catch (cause) {
      throw new MuonError("internal", messageOf(cause), { id: "muon.codec", notProcessed: true, cause });
    }
  }

  #createIndex(): ReflectionIndex {
    const definitions = this.#definitions;
    return new ReflectionIndex(fullNames(definitions), [
      ...definitions.map(({ file }) => file?.()).filter((file) => file !== undefined),
      ...derivablePackages(definitions).keys().map((name) => compileFile(this.#derivedPackageOf(name).file)),
    ]);
  }
}

/** Returns the full names by which gRPC clients know the services. */
function fullNames(definitions: readonly ServiceDefinition[]): string[] {
  const names = definitions.flatMap((definition) =>
    definition.type ??
      definition.endpoints.map((endpoint) => `${packageOf(definition)}.${protoServiceOf(endpoint)}`)
  );
  return [...new Set(names)];
}

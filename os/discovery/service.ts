/**
 * The service `muon.discovery`, which gives other processes access to the registry of its own process. Its methods
 * mirror the core's `Registry`, and its client is the registry `muon`.
 *
 * @module
 */

import type { Context } from "../../runtime/base/model/context.ts";
import type { ServiceDefinition } from "../../runtime/base/model/definition.ts";
import { ownError } from "../../runtime/base/model/own_errors.ts";
import { isObject, type ServiceRecord } from "../../runtime/base/model/record/record.ts";
import type { Resource, ResourceContext } from "../../runtime/base/model/resource.ts";
import {
  DISCOVERY_SERVICE,
  MAX_SNAPSHOT_SERVICES,
  type Snapshot,
  type SnapshotRequest,
} from "../../runtime/registry/muon/snapshot.ts";
import { checkNotReserved } from "../auth/reserved_keys.ts";
import { checkDeregistration, checkRegistration } from "../../runtime/registry/driver.ts";
import type { Registry, RegistryEvent } from "../../runtime/registry/registry.ts";
import { SERVICE_DEFAULTS } from "../../runtime/config/options.ts";
import { ANY_TEXT, type Field, fields, numberIn, optional, TEXT } from "../shared/fields.ts";
import { defineService, untilStopped } from "../shared/service.ts";
import { Snapshots } from "./snapshots.ts";

/** A record to register. */
export interface Registration {
  /** The caller's namespace, which must equal the namespace of `muon.discovery`. @default {none} */
  readonly namespace?: string;
  /** The service record, in Go Micro's format. */
  readonly service: ServiceRecord;
  /** The time after which the record's nodes expire, in ms. @default {60_000} */
  readonly ttl?: number;
}

/** The methods of the service `muon.discovery`. */
export interface DiscoveryMethods {
  /** Adds or replaces the nodes of a record. */
  register(input: Registration, ctx: Context): Promise<object>;
  /** Keeps the nodes of a record alive, and registers them again if the registry has lost them. */
  renew(input: Registration, ctx: Context): Promise<object>;
  /** Removes the nodes of a record. */
  deregister(input: Pick<Registration, "service" | "namespace">, ctx: Context): Promise<object>;
  /** Returns the records of a service, one for each version. */
  getService(
    input: { readonly service: string },
    ctx: Context,
  ): Promise<{ readonly services: readonly ServiceRecord[] }>;
  /** Lists all services and versions. */
  listServices(
    input: void,
    ctx: Context,
  ): Promise<{ readonly services: readonly Pick<ServiceRecord, "name" | "version">[] }>;
  /** Yields the current records, then each change. */
  watch(input: { readonly service?: string }, ctx: Context): AsyncIterable<RegistryEvent>;
  /** Returns the records of some services, unless the caller's `tag` shows that it already has the current records. */
  snapshot(input: SnapshotRequest, ctx: Context): Promise<Snapshot>;
}

const RECORD_FIELD: Field = {
  expected: "the record of a service",
  json: { type: "object" },
  accepts: isObject,
};
const NAMES_FIELD: Field = {
  expected: `a list of up to ${MAX_SNAPSHOT_SERVICES} names`,
  json: { type: "array", items: TEXT.json },
  accepts: (names) =>
    Array.isArray(names) && names.length <= MAX_SNAPSHOT_SERVICES && names.every(TEXT.accepts),
};
const writeEndpoint = { readOnly: false, idempotent: true };
const namespace = optional(TEXT);
const registerEndpoint = {
  ...writeEndpoint,
  input: fields<Registration>({ service: RECORD_FIELD, ttl: optional(numberIn(1)), namespace }),
};

/** Definition of the service `muon.discovery`. */
export const discoveryDefinition: ServiceDefinition<DiscoveryMethods> = defineService<DiscoveryMethods>(
  DISCOVERY_SERVICE,
  {
    handler: "Registry",
    endpoints: {
      register: registerEndpoint,
      renew: registerEndpoint,
      deregister: { ...writeEndpoint, input: fields({ service: RECORD_FIELD, namespace }) },
      getService: { input: fields({ service: TEXT }) },
      listServices: {},
      watch: { kind: "server", input: fields({ service: optional(TEXT) }) },
      snapshot: {
        input: fields<SnapshotRequest>({
          services: optional(NAMES_FIELD),
          tag: optional(ANY_TEXT),
          namespace,
        }),
      },
    },
  },
);

/**
 * Implements the service `muon.discovery`. A caller who is allowed to register can register any service name that its
 * access rule covers.
 *
 * @param host The service whose registry is shared.
 */
export function discoveryService(host: { readonly registry: Registry }): DiscoveryMethods {
  const snapshots = snapshotsOf(() => host.registry);
  const checkNamespace = (callerNamespace: string | undefined) =>
    checkSameNamespace(host.registry, callerNamespace);
  const register = async ({ service, ttl = SERVICE_DEFAULTS.registerTtl }: Registration, ctx: Context) => {
    checkNotReserved(ctx, service.name);
    await host.registry.register(checkRegistration(service, ttl), { ttl });
    ctx.use(snapshots).changed(service.name);
  };
  return {
    register: (input, ctx) =>
      runWrite(() => {
        checkNamespace(input.namespace);
        return register(input, ctx);
      }),
    renew: ({ service, namespace, ttl = SERVICE_DEFAULTS.registerTtl }, ctx) =>
      runWrite(async () => {
        checkNamespace(namespace);
        checkNotReserved(ctx, service.name);
        if (!await host.registry.renew?.(checkRegistration(service, ttl), { ttl })) {
          await register({ service, ttl }, ctx);
        }
      }),
    deregister: ({ service, namespace }, ctx) =>
      runWrite(async () => {
        checkNamespace(namespace);
        checkNotReserved(ctx, service.name);
        await host.registry.deregister(checkDeregistration(service));
        ctx.use(snapshots).changed(service.name);
      }),
    ...readMethods(() => host.registry, snapshots),
  };
}

/** Returns the registry that `muon.discovery` serves. */
type RegistryOf = (context: Pick<ResourceContext, "use">) => Registry;

function snapshotsOf(registryOf: RegistryOf): Resource<Snapshots> {
  return { name: "discovery", open: (context) => new Snapshots(registryOf(context), context.system) };
}

/** Implements the methods of `muon.discovery` that only read. */
export function readMethods(
  registryOf: RegistryOf,
  snapshots: Resource<Snapshots> = snapshotsOf(registryOf),
): Omit<DiscoveryMethods, "register" | "renew" | "deregister"> {
  return {
    getService: async ({ service }, ctx) => ({ services: await registryOf(ctx).getService(service, ctx) }),
    listServices: async (_, ctx) => ({ services: await registryOf(ctx).listServices(ctx) }),
    watch: ({ service }, ctx) => untilStopped(ctx, (signal) => registryOf(ctx).watch({ service, signal })),
    snapshot: async (input, ctx) => {
      checkSameNamespace(registryOf(ctx), input.namespace);
      return await ctx.use(snapshots).get(input);
    },
  };
}

function checkSameNamespace(
  { namespace: ownNamespace }: Registry,
  callerNamespace: string | undefined,
): void {
  if (callerNamespace === ownNamespace) return;
  const [ownNamespaceText, callerNamespaceText] = [ownNamespace, callerNamespace].map((name) =>
    name ? `the namespace "${name}"` : "no namespace"
  );
  throw ownError(
    "invalid_argument",
    `${DISCOVERY_SERVICE} has ${ownNamespaceText}, and the caller ${callerNamespaceText}: start both with the same --namespace`,
  );
}

/**
 * Runs a write to the registry. A `TypeError` or `RangeError` becomes `invalid_argument`, because a registry throws
 * those for a wrong record, which is the caller's mistake.
 */
async function runWrite(work: () => Promise<void>): Promise<object> {
  try {
    await work();
    return {};
  } catch (cause) {
    throw cause instanceof TypeError || cause instanceof RangeError
      ? ownError("invalid_argument", cause.message, { cause })
      : cause;
  }
}

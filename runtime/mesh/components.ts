/**
 * The parts of a mesh or a service, and the interface of what creates them.
 *
 * @module
 */

import type { Broker } from "../broker/broker.ts";
import type {
  BalancedAddresses,
  Compatibility,
  CompatibilityOptions,
  DeclaredResults,
  OwnNodes,
} from "../client/client.ts";
import type { Codecs } from "../codec/codecs.ts";
import type { FindElsewhere } from "../events/events.ts";
import type { Credentials } from "../base/model/call.ts";
import type { ServiceDefinition } from "../base/model/definition.ts";
import type { Isolate } from "../base/model/resource.ts";
import type { Logger } from "../base/log/log.ts";
import type { DataRisks } from "../base/system/data_risks.ts";
import type { System } from "../base/system/platform.ts";
import type { InScope } from "../base/system/scopes.ts";
import type { Registry } from "../registry/registry.ts";
import type { ProbeResults } from "../selector/registry_selector.ts";
import type { Selector } from "../selector/selector.ts";
import type { Transport } from "../transport/transport.ts";
import type { Neighbours } from "./internal/neighbours.ts";
import type { MeshOptions } from "../config/options.ts";
import type { BuiltIn } from "../config/plugin_catalog.ts";
import type { ResourceSettings } from "../config/values.ts";
import type { OptionalParts } from "./optional_parts.ts";
import type { PartOptions } from "./part_factory.ts";
import type { Recorder } from "../tracing/recorder.ts";
import type { Exposure } from "../base/system/unshared_files.ts";

/** The parts of a mesh or a service. */
export interface Components {
  /** Clock, random numbers and the machine. */
  readonly system: System;
  /** Log. */
  readonly log: Logger;
  /** Records calls, events and log lines for `Debug.Recent`. @default {nothing is recorded} */
  readonly recorder?: Recorder;
  /** Runs a handler in a new scope of the option `withScope`. @default {there are no scopes} */
  readonly inScope?: InScope | undefined;
  /** Finds services. */
  readonly registry: Registry;
  /** Chooses the node for a call. */
  readonly selector: Selector;
  /** Chooses the node for an address with `dns+`. @default {the platform resolves the name when it connects} */
  readonly balanced?: BalancedAddresses | undefined;
  /** Transports, the preferred one first. */
  readonly transports: readonly Transport[];
  /** Carries events. */
  readonly broker: Broker;
  /** Returns the name and address of the broker, without credentials. @default {its name} */
  readonly brokerName?: () => string;
  /** Whether the process is meant for several hosts. @default {false} */
  readonly isMultiHost?: boolean | undefined;
  /** Why the process must name its store and its broker. @default {it may use the default files} */
  readonly exposure?: Exposure;
  /** Whether the mesh only serves to check a start, and must neither reach a server nor write. @default {false} */
  readonly isOffline?: boolean | undefined;
  /** Finds the queues that are only on other brokers. @default {none are known} */
  readonly findElsewhere?: FindElsewhere | undefined;
  /** Loads the access to the timers in the process's stores. @default {only the stores of `uses` are reached} */
  readonly timerStores?: OptionalParts["timerStores"];
  /** Risks of the stores and brokers. @default {they are not reported} */
  readonly dataRisks?: DataRisks | undefined;
  /** Encode and decode values. */
  readonly codecs: Codecs;
  /** Finds the services of this process if the registry does not. @default {they are not found} */
  readonly own?: OwnNodes;
  /** The services of this process, and the transport for calls between them. @default {none} */
  readonly within?: { readonly neighbours: Neighbours; readonly transport: () => Promise<Transport> };
  /** Finds the versions that break a caller with a definition. @default {all versions count as compatible} */
  readonly compatibility?: (options: CompatibilityOptions) => Compatibility;
  /** Settings and plugins for resources. @default {those passed in code} */
  readonly resources?: ResourceSettings;
  /** On the edge, what outlives the mesh of a request. @default {the mesh lasts as long as its process} */
  readonly isolate?: Isolate | undefined;
  /** On the edge, what nodes have told earlier requests about their readiness. @default {nothing} */
  readonly probeResults?: ProbeResults;
  /** On the edge, what nodes have told earlier requests about their methods. @default {nothing} */
  readonly declaredResults?: DeclaredResults;
  /** On the edge, the link to `muon os`. @default {none} */
  readonly os?: {
    /** The login of the registry. */
    readonly credentials: Credentials;
    /** Whether `muon os` has the broker of this mesh, so that it publishes the outbox of its store. */
    readonly sharesBroker: boolean;
  };
  /** Parts that are closed with the mesh, in this order. Parts that the program passed are not in it. */
  readonly owned: readonly AsyncDisposable[];
}

/** Creates the parts that options choose. */
export interface Assembler {
  /** muon's own implementations, and the defaults among them. */
  readonly builtIn: BuiltIn;
  /** The other parts that are loaded only when a program needs them. */
  readonly optional: OptionalParts;
  /** Clock, random numbers and machine of this runtime. */
  system(): Promise<System>;
  /**
   * Loads and creates one of each. `origins` says which flag or variable chose what, for errors; `signal` ends the wait
   * for plugins.
   *
   * @throws {TypeError} If a name is unknown, or a plugin creates something else than it says.
   * @throws {StartError} If a plugin fails.
   */
  assemble(
    options: MeshOptions,
    context: PartOptions,
  ): Promise<Components>;
  /** Returns the definition of a class or instance, and the object that serves it. */
  scan(target: object): { readonly definition: ServiceDefinition; readonly implementation: object };
  /** Throws if guards of an implementation's class would be lost, because it is served with a definition. */
  checkUnusedDecorators?(definition: ServiceDefinition, implementation: object): void;
}

/** Returns the system that a mesh or a service runs on: the given one, as its sandbox changes it. */
export function inSandbox(system: System, { sandbox }: MeshOptions): System {
  return sandbox?.(system) ?? system;
}

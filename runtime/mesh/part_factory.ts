/**
 * Creates the implementations that the options select, such as a registry, a broker and a transport.
 *
 * @module
 */

import type { Codec } from "../codec/codec.ts";
import type { MeshOptions } from "../config/options.ts";
import { Origins } from "../config/settings.ts";
import { connectionTimesOf } from "../base/http/connection_times.ts";
import { type Limits, limitsOf } from "../base/model/policy.ts";
import {
  type Advertised,
  type ConfiguredPlugin,
  isConfigured,
  type PluginKind,
  type PluginKinds,
} from "../plugin/plugin.ts";
import type { Registry } from "../registry/registry.ts";
import { type Logger, loggerFor, type LogLine } from "../base/log/log.ts";
import { redactAddress } from "../base/log/redact.ts";
import { DataRisks } from "../base/system/data_risks.ts";
import type { System } from "../base/system/platform.ts";
import {
  checkNamespaceOf,
  type CreatedPlugin,
  instantiatePlugin,
  type PartContext,
} from "./create_plugin.ts";
import { ErrorReports } from "../base/log/error_reports.ts";
import type { Exposure } from "../base/system/unshared_files.ts";
import type { WithScope } from "../base/system/scopes.ts";

/** The context in which plugin implementations are created. */
export interface PartOptions {
  /** The clock, the random numbers and the platform. */
  readonly system: System;
  /** The name of the service for which the implementations are created. @default {there is no service} */
  readonly service?: string | undefined;
  /** How other processes can reach this process. @default {other processes cannot reach it} */
  readonly advertised?: Advertised | undefined;
  /** Why other machines may reach the process. @default {it listens only on loopback} */
  readonly exposure?: Exposure;
  /** Whether the default broker is the file, even with the registry `memory`. @default {false} */
  readonly storesEvents?: boolean;
  /**
   * Records which flag or environment variable set each option, for error messages.
   * @default {all options were set in code}
   */
  readonly origins?: Origins | undefined;
  /** Cancels the wait for plugins. */
  readonly signal?: AbortSignal | undefined;
  /** The option `withScope` of the service. @default {none} */
  readonly withScope?: WithScope | undefined;
  /**
   * The registry that the options select, if it is already open. The code that opened it must close it.
   * @default {the factory opens the registry}
   */
  readonly openedRegistry?: Registry | undefined;
  /** Called with each log line. @default {nothing is called} */
  readonly record?: ((line: LogLine) => void) | undefined;
}

/** Creates plugin implementations in sequence, so that a later implementation can use the earlier implementations. */
export class ComponentFactory {
  readonly log: Logger;
  readonly limits: Limits;
  /** Only a service has this, because only a service reports its health. */
  readonly dataRisks: DataRisks | undefined;
  /**
   * The created implementations, newest first. They are closed in this order, because a newer implementation may use
   * older implementations.
   */
  readonly owned: AsyncDisposable[] = [];
  readonly #options: MeshOptions;
  readonly #context: PartOptions;
  readonly #codecs: Codec[] = [];
  #registry: Registry | undefined;

  constructor(options: MeshOptions, context: PartOptions) {
    const { log, logLevel: level, logFormat: format, logFile: file, onError } = options;
    this.log = loggerFor(context.system, { log, level, format, file, record: context.record });
    if (onError !== undefined) {
      this.log = this.addOwned(new ErrorReports({ onError, log: this.log }, context.system.clock)).log;
    }
    this.limits = limitsOf(options.limits);
    this.dataRisks = context.advertised && this.addOwned(new DataRisks(context.system.clock, this.log));
    this.#options = options;
    this.#context = context;
  }

  addOwned<T extends AsyncDisposable>(implementation: T): T {
    this.owned.unshift(implementation);
    return implementation;
  }

  /** Creates the implementation of a plugin. An implementation passed in code is returned unchanged. */
  async create<K extends PluginKind>(
    kind: K,
    choice: unknown,
    { chosen = true }: { readonly chosen?: boolean } = {},
  ): Promise<PluginKinds[K]> {
    this.#refuseAddress(kind, choice);
    let implementation: PluginKinds[K];
    if (kind === "registry" && this.#context.openedRegistry !== undefined) {
      implementation = this.#context.openedRegistry as PluginKinds[K];
    } else if (isConfigured(choice)) {
      const createdPlugin = await this.open(choice as ConfiguredPlugin<K>, {
        chosen,
        signal: this.#context.signal,
        opensLater: kind === "broker" && this.#context.advertised !== undefined,
      });
      this.addOwned(createdPlugin.closing);
      implementation = createdPlugin.part;
    } else {
      implementation = choice as PluginKinds[K];
      if (kind === "registry" || kind === "broker") {
        checkNamespaceOf(implementation as Registry, this.#options.namespace);
      }
    }
    if (kind === "registry") this.#registry = implementation as Registry;
    if (kind === "codec") this.#codecs.push(implementation as Codec);
    return implementation;
  }

  /** Creates the implementation of a plugin, which the caller must close. `signal` aborts the wait. */
  open<K extends PluginKind>(
    plugin: ConfiguredPlugin<K>,
    openOptions: Pick<PartContext, "chosen" | "signal" | "external" | "opensLater">,
  ): Promise<CreatedPlugin<K>> {
    const { system, service, advertised } = this.#context;
    return instantiatePlugin(plugin, {
      system,
      service,
      log: this.log,
      namespace: this.#options.namespace,
      tls: this.#options.tls,
      acceptDataLoss: this.#options.acceptDataLoss,
      dataRisks: this.dataRisks,
      limits: this.limits,
      connectionTimes: connectionTimesOf(this.#options),
      registry: this.#registry,
      ...(advertised === undefined ? {} : { advertised }),
      codecs: this.#codecs,
      ...openOptions,
    });
  }

  /** Throws if an address is configured for an implementation that takes no address. */
  #refuseAddress(kind: PluginKind, choice: unknown): void {
    if (kind !== "registry" && kind !== "broker" && kind !== "transport") return;
    const settingName = `${kind}Address` as const;
    const configuredPlugin = isConfigured(choice) ? choice : undefined;
    const address = configuredPlugin === undefined
      ? this.#options[settingName]
      : configuredPlugin.settings.address;
    if (
      address === undefined ||
      (configuredPlugin !== undefined && configuredPlugin.plugin.takesAddress !== false)
    ) return;
    const implementationName = configuredPlugin?.plugin.name ?? (choice as { readonly name: string }).name;
    const { origins = new Origins() } = this.#context;
    throw origins.wrong(
      [settingName],
      `The ${kind} "${implementationName}" takes no address: current value of ${
        origins.nameOf(settingName)
      } is ${JSON.stringify(redactAddress(String(address)))}${
        implementationName === "ws" ? ". For NATS over WebSocket, write nats:ws://host" : ""
      }`,
    );
  }
}

/**
 * Creates only the registry, for tools that read it and need no mesh.
 *
 * @returns The registry, and a disposable that closes it. The disposable is `undefined` for a registry that was passed
 *   in code.
 * @throws {StartError} If the registry's plugin fails.
 */
export async function openRegistry(
  options: MeshOptions,
  context: PartOptions,
): Promise<{ readonly registry: Registry; readonly closing: AsyncDisposable | undefined }> {
  const factory = new ComponentFactory(options, context);
  const registry = await factory.create("registry", options.registry);
  return { registry, closing: factory.owned[0] };
}

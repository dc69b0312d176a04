/**
 * Creates the implementations that the options choose: a registry, a broker, a transport.
 *
 * @module
 */

import type { Codec } from "../codec/codec.ts";
import type { MeshOptions } from "../config/options.ts";
import { Origins } from "../config/setting_source.ts";
import { connectionTimesOf } from "../system/connection_times.ts";
import { type Limits, limitsOf } from "../model/policy.ts";
import {
  type Advertised,
  type ConfiguredPlugin,
  isConfigured,
  type PluginKind,
  type PluginKinds,
} from "../plugin/plugin.ts";
import type { Registry } from "../registry/registry.ts";
import { type Logger, loggerFor, type LogLine } from "../system/log.ts";
import { withoutLogin } from "../system/redact.ts";
import type { System } from "../system/platform.ts";
import { checkNamespaceOf, type Created, createPart } from "./create_plugin.ts";
import { ErrorReports } from "../system/error_reports.ts";
import type { WithScope } from "../system/scopes.ts";

/** Context in which implementations are created. */
export interface PartOptions {
  /** Clock, random numbers and the machine. */
  readonly system: System;
  /** The name of the service that they are for. @default {there is no service} */
  readonly service?: string | undefined;
  /** How other processes reach this one. @default {they cannot} */
  readonly advertised?: Advertised | undefined;
  /** The host on which the service listens. @default {there is no service} */
  readonly listensOn?: string | undefined;
  /** Says which flag or variable chose what, for errors. @default {code chose everything} */
  readonly origins?: Origins | undefined;
  /** Cancels the wait for plugins. */
  readonly signal?: AbortSignal | undefined;
  /** The option `withScope` of the service. @default {none} */
  readonly withScope?: WithScope | undefined;
  /** The registry that the options choose, if it is open already. Its owner closes it. @default {it is opened} */
  readonly openedRegistry?: Registry | undefined;
  /** Gets each log line. @default {nothing does} */
  readonly record?: ((line: LogLine) => void) | undefined;
}

/** Creates implementations one after the other. Later ones can use earlier ones. */
export class PartFactory {
  readonly log: Logger;
  readonly limits: Limits;
  /**
   * The created implementations, the last one first. They close in this order, because a later one may use earlier
   * ones.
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
      this.log = this.own(new ErrorReports({ onError, log: this.log }, context.system.clock)).log;
    }
    this.limits = limitsOf(options.limits);
    this.#options = options;
    this.#context = context;
  }

  own<T extends AsyncDisposable>(part: T): T {
    this.owned.unshift(part);
    return part;
  }

  /** Creates the implementation of a plugin. An implementation passed in code is returned unchanged. */
  async create<K extends PluginKind>(
    kind: K,
    choice: unknown,
    { chosen = true }: { readonly chosen?: boolean } = {},
  ): Promise<PluginKinds[K]> {
    this.#refuseAddress(kind, choice);
    let part: PluginKinds[K];
    if (kind === "registry" && this.#context.openedRegistry !== undefined) {
      part = this.#context.openedRegistry as PluginKinds[K];
    } else if (isConfigured(choice)) {
      const created = await this.open(choice as ConfiguredPlugin<K>, {
        chosen,
        signal: this.#context.signal,
      });
      this.own(created.closing);
      part = created.part;
    } else {
      part = choice as PluginKinds[K];
      if (kind === "registry" || kind === "broker") {
        checkNamespaceOf(part as Registry, this.#options.namespace);
      }
    }
    if (kind === "registry") this.#registry = part as Registry;
    if (kind === "codec") this.#codecs.push(part as Codec);
    return part;
  }

  /** Creates the implementation of a plugin, which the caller must close. `signal` ends the wait. */
  open<K extends PluginKind>(
    plugin: ConfiguredPlugin<K>,
    how: { readonly chosen: boolean; readonly signal: AbortSignal | undefined },
  ): Promise<Created<K>> {
    const { system, service, advertised } = this.#context;
    return createPart(plugin, {
      system,
      service,
      log: this.log,
      namespace: this.#options.namespace,
      tls: this.#options.tls,
      limits: this.limits,
      connectionTimes: connectionTimesOf(this.#options),
      registry: this.#registry,
      ...(advertised === undefined ? {} : { advertised }),
      codecs: this.#codecs,
      ...how,
    });
  }

  /** Throws if an address is set that the implementation does not use. */
  #refuseAddress(kind: PluginKind, choice: unknown): void {
    if (kind !== "registry" && kind !== "broker" && kind !== "transport") return;
    const setting = `${kind}Address` as const;
    const plugin = isConfigured(choice) ? choice : undefined;
    const address = plugin === undefined ? this.#options[setting] : plugin.settings.address;
    if (address === undefined || (plugin !== undefined && plugin.plugin.takesAddress !== false)) return;
    const name = plugin?.plugin.name ?? (choice as { readonly name: string }).name;
    const { origins = new Origins() } = this.#context;
    throw origins.wrong(
      [setting],
      `The ${kind} "${name}" takes no address: current value of ${origins.nameOf(setting)} is ${
        JSON.stringify(withoutLogin(String(address)))
      }${name === "ws" ? ". For NATS over WebSocket, write nats:ws://host" : ""}`,
    );
  }
}

/**
 * Creates only the registry, for tools that read it and need no mesh.
 *
 * @returns The registry, and what closes it; `undefined` for a registry passed in code.
 * @throws {StartError} If its plugin fails.
 */
export async function openRegistry(
  options: MeshOptions,
  context: PartOptions,
): Promise<{ readonly registry: Registry; readonly closing: AsyncDisposable | undefined }> {
  const parts = new PartFactory(options, context);
  const registry = await parts.create("registry", options.registry);
  return { registry, closing: parts.owned[0] };
}

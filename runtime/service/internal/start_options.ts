/**
 * Computes and validates the options that a service starts with, from the options in code and the settings of flags and
 * variables.
 *
 * @module
 */

import type { OptionalParts } from "../../mesh/optional_parts.ts";
import { type HostPort, parseAddress } from "../../base/system/host_port.ts";
import { type Origins, type Settings, withSettings } from "../../config/settings.ts";
import type { ServiceOptions, ServiceTls } from "../../config/options.ts";
import { hostsProblemOf } from "../web.ts";
import type { TlsOptions } from "../../base/http/host.ts";
import type { System } from "../../base/system/platform.ts";
import { type Exposure, exposureOfPorts } from "../../base/system/unshared_files.ts";
import type { StartProblems } from "../../base/system/start_problems.ts";
import type { Components } from "../../mesh/components.ts";
import { type PublicPort, publicPort } from "./public_port.ts";
import { checkTimes } from "../registration.ts";
import type { Routes } from "../routes.ts";
import type { Handled } from "../../base/model/definition.ts";
import { servedBy, type Subscribed } from "../../server/served.ts";
import { checkExposure, checkTls, listenTls } from "../tls.ts";
import { tlsReader } from "./tls_renewal.ts";
import { checkNotWaitingForSelf } from "./wait_for.ts";

/** The options of a process whose only listener is its web site. */
export interface OnlySite {
  /**
   * Whether the platform routes requests by host name, so that every host name that reaches the process belongs to the
   * site.
   */
  readonly routesByHost: boolean;
}

/** Options of the parts of a service. */
export interface ServiceRuntimeOptions extends Pick<ServiceDeclarations, "handled" | "routes"> {
  /** The parts outside of the core. */
  readonly optional: OptionalParts;
  /** Clock, random numbers and platform. */
  readonly system: System;
  /**
   * The registry, selector, transports, broker and codecs. The components that muon created are closed when the service
   * stops.
   */
  readonly components: Components;
  /** Options of the code, with the settings from flags and variables applied. */
  readonly options: ServiceOptions;
  /** Says which flag or variable set an option, for errors. */
  readonly origins: Origins;
  /** Host and port to listen on. */
  readonly listen: HostPort;
  /** The public port: a second port, which serves only the site. */
  readonly open?: PublicPort;
  /** Reads renewed keys and certificates. */
  readonly readTls?: () => ServiceTls | Promise<ServiceTls>;
  /** Key and certificate to listen with; `undefined`: no TLS. */
  readonly tls: TlsOptions | undefined;
  /** Whether another server passes requests to this service through `fetchHandler`. @default {false} */
  readonly hasFetchHandler?: boolean;
  /** Set if the site is the only listener. @default {the service has its own port} */
  readonly onlySite?: OnlySite | undefined;
  /** Whether a class was refused, so that `handled` lacks it. The start then fails. @default {false} */
  readonly lacksServices?: boolean;
  /** Returns the state of the service, for `Debug.Health`, `/healthz` and `/readyz`. */
  readonly health: () => string;
}

/** What a program has passed to `createService`, `handle`, `subscribe` and `app`. */
export interface ServiceDeclarations {
  /** Options of the service. */
  readonly options: ServiceOptions;
  /** Definitions and the objects that implement them. */
  readonly handled: readonly Handled[];
  /** Functions that handle events. */
  readonly subscribed: readonly Subscribed[];
  /** The program's own routes. */
  readonly routes: readonly Routes[];
  /** The errors of the classes that `run` could not add to `handled`. @default {[]} */
  readonly refusals?: readonly unknown[];
  /** Returns whether the program has called `fetchHandler`. @default {it has not} */
  readonly hasFetchHandler?: () => boolean;
  /** Returns the site's options if the site is the only listener. @default {the service has its own port} */
  readonly onlySite?: () => OnlySite | undefined;
}

/** The validated options that a service starts with. */
export interface StartOptions {
  /** The options for the runtime parts of the service. */
  readonly runtimeOptions: Omit<ServiceRuntimeOptions, "system" | "optional" | "components" | "health">;
  /** Problems of the keys and certificates that do not prevent the start. */
  readonly warnings: readonly string[];
  /** Why other machines may reach the service. */
  readonly exposure: Exposure;
}

/**
 * Computes and validates the options that a service starts with. If `problems` gets an error, the result is only good
 * for further checks: nothing may listen with it.
 */
export function startOptions(
  declared: ServiceDeclarations,
  { system, settings, problems }: {
    readonly system: System;
    readonly settings: Settings;
    readonly problems: StartProblems;
  },
): StartOptions {
  const { origins } = settings;
  const options = withSettings(declared.options, settings);
  const listenAddress = problems.check(() => parseAddress(options.address ?? "")) ?? parseAddress("");
  const readTls = tlsReader(settings.readTls, options);
  let listenerTls: TlsOptions | undefined;
  try {
    listenerTls = listenTls(options.tls, { enabled: settings.tls.enabled, origins });
  } catch (error) {
    problems.add(error);
    // The program asks for TLS, so its ports must not be refused for having none.
    listenerTls = { cert: "", key: "" };
  }
  const tls = listenerTls === undefined || readTls === undefined
    ? listenerTls
    : { ...listenerTls, renewable: true };
  problems.check(() => checkExposure(listenAddress.hostname, { tls, options, origins }));
  const onlySite = declared.onlySite?.();
  const publicPortOptions = problems.check(() =>
    publicPort(options, {
      tls,
      hasAppRoutes: declared.routes.length > 0,
      routesByHost: onlySite?.routesByHost === true,
      origins,
      problems,
    })
  );
  const hasFetchHandler = declared.hasFetchHandler?.() === true;
  // A test's site needs no host names, because nobody else sends it requests.
  const isSiteOfTest = options.web !== undefined && options.sandbox !== undefined;
  const hostsProblem = hasFetchHandler && !isSiteOfTest
    ? hostsProblemOf(options.web, "fetchHandler")
    : undefined;
  if (hostsProblem !== undefined) problems.add(new TypeError(hostsProblem));
  problems.check(() => checkTimes(options, origins));
  const warnings = problems.check(() => checkTls(system, { tls: options.tls, origins })) ?? [];
  const lacksServices = (declared.refusals ?? []).length > 0;
  // If all classes were refused, it is no further problem that there is nothing to serve.
  const handled = lacksServices && declared.handled.length === 0
    ? []
    : problems.check(() => servedBy(declared, { ...options, named: settings.options.name, origins })) ??
      declared.handled;
  problems.check(() =>
    checkNotWaitingForSelf(options, { services: handled.map(({ definition }) => definition.name), origins })
  );
  return {
    runtimeOptions: {
      options,
      origins,
      listen: listenAddress,
      ...(publicPortOptions === undefined ? {} : { open: publicPortOptions }),
      tls,
      ...(readTls === undefined ? {} : { readTls }),
      handled,
      routes: declared.routes,
      hasFetchHandler,
      onlySite,
      lacksServices,
    },
    warnings,
    exposure: hasFetchHandler ? "has a fetchHandler" : exposureOfPorts([
      { ...listenAddress, setting: origins.nameOf("address") },
      ...publicPortOptions ? [{ ...publicPortOptions, setting: origins.nameOf("publicAddress") }] : [],
    ]),
  };
}

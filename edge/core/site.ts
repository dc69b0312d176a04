/**
 * Chooses the site that serves the `http` routes on the edge.
 *
 * @module
 */

import type { ServiceDefinition } from "../../runtime/base/model/definition.ts";
import { missingWebMessage, type Web } from "../../runtime/service/web.ts";
import { importApart } from "../../runtime/base/system/async_context.ts";
import type { Platform } from "../../runtime/base/system/platform.ts";
import { type Loaders, missingPartError } from "./parts.ts";

/**
 * Checks that services can do without the option `web`. Their routes can only on a platform that routes by host name,
 * because elsewhere the default site would refuse the program's own domain.
 *
 * @throws {TypeError} If they need the option.
 */
export function checkDefaultSite(
  services: readonly ServiceDefinition[],
  { routesByHost }: Pick<Platform, "routesByHost">,
): void {
  if (routesByHost || !hasHttpRoutes(services)) return;
  throw new TypeError(missingWebMessage("Outside of workerd and Deno Deploy, a method with an http route"));
}

/**
 * Returns the site for services without the option `web`, or `undefined` if they have no routes.
 *
 * @throws {TypeError | MuonError} If the platform or the bundle has no default site.
 */
export async function defaultSiteOf(
  services: readonly ServiceDefinition[],
  { platform, loaders }: { readonly platform: Platform; readonly loaders: Loaders },
): Promise<Web | undefined> {
  checkDefaultSite(services, platform);
  if (!hasHttpRoutes(services)) return undefined;
  if (loaders.routes === undefined) throw missingPartError("A method has an http route", "withRoutes");
  return (await importApart(loaders.routes)).defineWeb();
}

/** Whether any endpoint of the services declares a route. */
export function hasHttpRoutes(services: readonly ServiceDefinition[]): boolean {
  return services.some(({ endpoints }) => endpoints.some(({ http }) => http !== undefined));
}

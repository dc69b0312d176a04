/**
 * Refuses a program in which a guard was probably lost, or in which `allowPublic` has no effect.
 *
 * @module
 */

import type { EndpointDefinition, ServiceDefinition } from "../../base/model/definition.ts";
import { StartProblems } from "../../base/system/start_problems.ts";
import type { Web } from "../../service/web.ts";
import { type AnyInterceptor, checksCredential } from "./guards.ts";
import { type Intercepted, interceptorsOf } from "./interceptor_needs.ts";

/** The options of a process that decide which of its methods need a guard. */
export interface GuardedProcess extends Intercepted {
  /** The site of the process. @default {none} */
  readonly web?: Pick<Web, "exposes"> | undefined;
}

/**
 * Checks that each method for outside callers says who may call it, once there is any guard. With `web`, a guard
 * anywhere in the process counts, because its services share one site. Otherwise only a guard of the same service
 * counts. Beside a class with a guard, all methods of the service must say it, so that a method cannot lose that guard
 * by moving to another class.
 *
 * @throws {TypeError} If such a method has no guard, or if a guard runs before an `allowPublic`.
 */
export function checkGuards(services: readonly ServiceDefinition[], process: GuardedProcess): void {
  const { web } = process;
  const problems = new StartProblems();
  const methodsWhere = (
    isWrong: (service: ServiceDefinition, endpoint: EndpointDefinition) => boolean,
  ): string =>
    services.flatMap((service) =>
      service.endpoints.filter((endpoint) => isWrong(service, endpoint))
        .map(({ member }) => `${service.name}.${member}`)
    ).join(", ");

  const closedMethods = methodsWhere((service, endpoint) =>
    hasGuardBeforePublic([process, service, endpoint].flatMap(interceptorsOf))
  );
  if (closedMethods !== "") {
    problems.add(
      new TypeError(
        `allowPublic has no effect on ${closedMethods}, because a guard of the process, the class or the method runs ` +
          "first: move that guard to the methods that need it",
      ),
    );
  }

  const namesOf = (some: readonly ServiceDefinition[]): Set<string> => new Set(some.map(({ name }) => name));
  const guardedServices = namesOf(
    services.filter((service) => [service, ...service.endpoints, ...service.subscriptions].some(hasGuard)),
  );
  const servicesWithGuardedClass = namesOf(
    services.filter((service) => interceptorsOf(service).some(checksCredential)),
  );
  const openMethods = methodsWhere((service, endpoint) => {
    if ([process, service, endpoint].some(hasGuard)) return false;
    const isForOutside = endpoint.http !== undefined || web?.exposes(service, endpoint) === true;
    return servicesWithGuardedClass.has(service.name) ||
      isForOutside && (web === undefined ? guardedServices.has(service.name) : guardedServices.size > 0);
  });
  if (openMethods !== "") {
    problems.add(
      new TypeError(
        `Anyone could call ${openMethods}, although other methods have guards: add allow(…) to the ` +
          "interceptors of the method or its class, or allowPublic if everybody may call. " +
          (web === undefined
            ? ""
            : "To hide a method from the site, exclude it in expose, as in !shop.inner. ") +
          "A guard of your own counts if it comes from describeGuard",
      ),
    );
  }
  problems.throwAny();
}

/** Whether a list of interceptors has one of muon's guards, including `allowPublic`, or a guard with a description. */
function hasGuard(holder: Intercepted): boolean {
  const interceptors: readonly AnyInterceptor[] = interceptorsOf(holder);
  return interceptors.some(({ checksWith, guardDescription }) =>
    (checksWith ?? guardDescription) !== undefined
  );
}

function hasGuardBeforePublic(outermostFirst: readonly AnyInterceptor[]): boolean {
  return outermostFirst.some(({ ignoresToken }, at) =>
    ignoresToken && outermostFirst.slice(0, at).some(checksCredential)
  );
}

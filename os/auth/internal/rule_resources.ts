/**
 * Determines which resources a call to one of muon's services uses, for rules that name a `resource`.
 *
 * @module
 */

import type { Invocation } from "../../../runtime/base/model/interceptor.ts";
import { ALL_RESOURCES, NO_RESOURCE } from "../rules.ts";

/** The input of a call. Its fields may have any type, because a guard runs before the input is validated. */
type Input = Readonly<Record<string, unknown>>;
type ResourceFinder = (input: Input) => readonly string[];

/**
 * Returns a value as a resource name. Anything but a non-empty string counts as all resources, so that an invalid value
 * cannot pass as a harmless name.
 */
function resourceNameOf(value: unknown): string {
  return typeof value === "string" && value !== "" ? value : ALL_RESOURCES;
}

function prefixResource(prefix: unknown): string {
  return typeof prefix === "string" ? `${prefix}*` : ALL_RESOURCES;
}

const resourceInField = (key: string): ResourceFinder => (input) => [resourceNameOf(input[key])];
const rowResource: ResourceFinder = ({ table, key }) => [`${resourceNameOf(table)}/${resourceNameOf(key)}`];
const tableResource: ResourceFinder = ({ table }) => [`${resourceNameOf(table)}/*`];
const registeredServiceResource: ResourceFinder = ({ service }) => [resourceNameOf(Object(service).name)];
const topicResources: ResourceFinder = ({ topic, topics }) =>
  topic == null && Array.isArray(topics) && topics.length > 0
    ? topics.map(resourceNameOf)
    : [topics == null ? resourceNameOf(topic) : ALL_RESOURCES];
const keyPrefixResource: ResourceFinder = ({ prefix }) => [prefixResource(prefix)];

/** Matches the keys that every client of a store reads, whichever buckets it uses. */
const COMMON_STORE_KEY_PATTERN = /^muon\.(?:ready|[\w./]+\/!format)$/;

function resourceOfStep({ key, value, ttl }: Input): string {
  // A step that only checks a lock's fence needs no grant, because it changes nothing. The lock may belong to another
  // service.
  return value === undefined && ttl === undefined && resourceNameOf(key).startsWith("muon.locks/")
    ? NO_RESOURCE
    : resourceNameOf(key);
}

const STORE_METHOD_RESOURCES: Readonly<Record<string, ResourceFinder>> = {
  abilities: () => [NO_RESOURCE],
  get: ({ key }) => [COMMON_STORE_KEY_PATTERN.test(resourceNameOf(key)) ? NO_RESOURCE : resourceNameOf(key)],
  commit: ({ steps }) =>
    Array.isArray(steps) && steps.length > 0
      ? steps.map((step) => resourceOfStep(Object(step)))
      : [NO_RESOURCE],
  list: keyPrefixResource,
  watch: keyPrefixResource,
};

/**
 * Converts the name of a config into a resource name. So a rule for `shop` covers the config in every environment, and
 * a rule for `shop/staging` covers `shop@staging`.
 */
function resourceOfConfig(configName: string): string {
  return configName.replace("@", "/");
}

function forMethods(members: string, resources: ResourceFinder): Readonly<Record<string, ResourceFinder>> {
  return Object.fromEntries(members.split(" ").map((member) => [member, resources]));
}

/**
 * The functions that find a call's resources, by service and method. A method that is not listed counts as using all
 * resources.
 */
const RESOURCE_FINDERS: Readonly<Record<string, Readonly<Record<string, ResourceFinder>>>> = {
  "muon.config": {
    ...forMethods(
      "read create update delete rollback auditLog watch",
      (input) => [resourceOfConfig(resourceNameOf(input.name))],
    ),
    search: ({ prefix }) => [resourceOfConfig(prefixResource(prefix))],
  },
  "muon.db": {
    ...STORE_METHOD_RESOURCES,
    ...forMethods("read create update delete", rowResource),
    ...forMethods("search count find index", tableResource),
  },
  "muon.discovery": {
    ...forMethods("register renew deregister", registeredServiceResource),
    ...forMethods("getService watch", resourceInField("service")),
    snapshot: ({ services }) =>
      Array.isArray(services) ? [NO_RESOURCE, ...services.map(resourceNameOf)] : [ALL_RESOURCES],
  },
  "muon.event": {
    ...forMethods("create read publish cancel", resourceInField("topic")),
    ...forMethods("search stream", topicResources),
    ...forMethods("abilities joined", () => [NO_RESOURCE]),
  },
  "muon.kv": { ...STORE_METHOD_RESOURCES, ...forMethods("put del", resourceInField("key")) },
  "muon.log": forMethods("read", resourceInField("service")),
  "muon.monitor": forMethods("status healthChecks stats watch", resourceInField("service")),
  "muon.ring": STORE_METHOD_RESOURCES,
  "muon.router": forMethods("create read update delete search select stats", resourceInField("service")),
  "muon.sync": forMethods("acquire renew release", resourceInField("lock")),
  "muon.trace": forMethods("search", resourceInField("service")),
};

/**
 * Returns the resources that a call uses, in the format of `Called.resource`. Returns `undefined` if the called service
 * has no resources.
 */
export function resourcesOf(
  { service, definition, input }: Pick<Invocation, "service" | "definition" | "input">,
): readonly string[] | undefined {
  const serviceKind = service.startsWith("muon.ring.") ? "muon.ring" : service;
  if (!Object.hasOwn(RESOURCE_FINDERS, serviceKind)) return undefined;
  return RESOURCE_FINDERS[serviceKind]![definition?.member ?? ""]?.(Object(input)) ?? [ALL_RESOURCES];
}

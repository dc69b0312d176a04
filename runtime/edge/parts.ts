/**
 * The parts of the edge that a bundle may leave out. `edge` has all of them, and `leanEdge` those that a program lists.
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";
import type { LoadProtobuf } from "../server/endpoint_lookup.ts";
import type { EdgeBuiltIn } from "./settings.ts";

/** A part for `leanEdge`. */
export interface EdgePart {
  /** Name of its export. */
  readonly name: string;
}

/** The code of parts. A bundler keeps only that of the parts which a program imports. */
export interface Loaders {
  /** The registry, calls, publishing, resources and plugins. */
  readonly link?: () => Promise<typeof import("./system_link.ts")>;
  /** Records spans. */
  readonly recorder?: () => Promise<typeof import("../tracing/recorder.ts")>;
  /** muon's own registries and brokers. */
  readonly builtIn?: EdgeBuiltIn;
  /** The `http` routes of methods. */
  readonly routes?: () => Promise<typeof import("../rest/service_routes.ts")>;
  /** `@Subscribe`. */
  readonly events?: () => Promise<typeof import("./push.ts")>;
  /** `@Every`. */
  readonly jobs?: () => Promise<typeof import("./jobs.ts")>;
  /** Protobuf for methods with schemas. */
  readonly protobuf?: LoadProtobuf;
}

/** The code of `withCalls`, to which the entry adds that of its platform. */
export const calls: Loaders = {
  link: () => import("./system_link.ts"),
  recorder: () => import("../tracing/recorder.ts"),
  builtIn: {
    registry: { muon: () => import("../registry/muon/muon.ts") },
    broker: { muon: () => import("./system_broker.ts") },
  },
};
const routes: EdgePart & Loaders = { name: "withRoutes", routes: () => import("../rest/service_routes.ts") };
const events: EdgePart & Loaders = {
  name: "withEvents",
  events: () => import("./push.ts"),
  jobs: () => import("./jobs.ts"),
};
const protobuf: EdgePart & Loaders = {
  name: "withProtobuf",
  protobuf: () => import("../protobuf/protobuf.ts"),
};

/** Serves the `http` routes of methods. */
export const withRoutes: EdgePart = routes;
/** Runs `@Subscribe` and `@Every`. */
export const withEvents: EdgePart = events;
/** Serves methods with schemas in protobuf, and gRPC's health and reflection. A service of a `.proto` file needs none. */
export const withProtobuf: EdgePart = protobuf;

/**
 * Returns the code of some parts.
 *
 * @throws {TypeError} If one is no part.
 */
export function loadersOf(parts: readonly EdgePart[]): Loaders {
  if (Array.isArray(parts) && parts.every((part) => /^with[A-Z]/.test(part?.name))) {
    return Object.assign({}, ...parts);
  }
  throw new TypeError("The parts of leanEdge must be a list such as [withCalls, withRoutes]");
}

/** Returns the error for what needs a part that is left out. */
export function lacksPart(what: string, part: string): MuonError {
  return new MuonError("unimplemented", `${what}: add ${part} to the parts of leanEdge`, {
    id: "muon.edge",
    notProcessed: true,
  });
}

/**
 * The optional parts of the edge, which a bundle may leave out. `edge` includes all of them, and `leanEdge` only those
 * that the program lists.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import type { Web } from "../../runtime/service/web.ts";
import type { LoadProtobuf } from "../../runtime/server/server.ts";
import type { EdgeBuiltIn } from "./settings.ts";

/** An optional feature that can be passed to `leanEdge`, such as `withRoutes`. */
export interface EdgePart {
  /** The name under which the part is exported, such as `withRoutes`. */
  readonly name: string;
}

/**
 * Functions that import the code of the optional parts. A bundler includes only the code of the parts that the program
 * imports.
 */
export interface Loaders {
  /** Imports the code for the registry, calls, publishing, resources and plugins. */
  readonly link?: () => Promise<typeof import("./internal/system_client.ts")>;
  /** Imports the span recorder. */
  readonly recorder?: () => Promise<typeof import("../../runtime/tracing/recorder.ts")>;
  /** The loaders of muon's built-in registries and brokers. */
  readonly builtIn?: EdgeBuiltIn;
  /** Imports the code of the default site, which serves the `http` routes of methods. */
  readonly routes?: () => Promise<{ defineWeb(): Web }>;
  /** Imports the code for `@Subscribe`. */
  readonly events?: () => Promise<typeof import("./internal/push.ts")>;
  /** Imports the code for `@Every`. */
  readonly jobs?: () => Promise<typeof import("./internal/jobs.ts")>;
  /** Imports the protobuf support for methods with schemas. */
  readonly protobuf?: LoadProtobuf;
}

/** The loaders of the part `withCalls`. Each entry module adds the loaders of its platform to them. */
export const calls: Loaders = {
  link: () => import("./internal/system_client.ts"),
  recorder: () => import("../../runtime/tracing/recorder.ts"),
  builtIn: {
    registry: { muon: () => import("../../runtime/registry/muon/muon.ts") },
    broker: { muon: () => import("./internal/system_broker.ts") },
  },
};
const events: EdgePart & Loaders = {
  name: "withEvents",
  events: () => import("./internal/push.ts"),
  jobs: () => import("./internal/jobs.ts"),
};
const protobuf: EdgePart & Loaders = {
  name: "withProtobuf",
  protobuf: () => import("../../interop/grpc/services/protobuf_services.ts"),
};

/** Runs `@Subscribe` and `@Every`. */
export const withEvents: EdgePart = events;
/**
 * Serves methods with schemas in protobuf, and gRPC's health and reflection services. A service that is defined by a
 * `.proto` file does not need this part.
 */
export const withProtobuf: EdgePart = protobuf;

/**
 * Merges the loaders of the given parts.
 *
 * @throws {TypeError} If an item of the list is not a part.
 */
export function loadersOf(parts: readonly EdgePart[]): Loaders {
  if (Array.isArray(parts) && parts.every((part) => /^with[A-Z]/.test(part?.name))) {
    return Object.assign({}, ...parts);
  }
  throw new TypeError("The parts of leanEdge must be a list such as [withCalls, withRoutes]");
}

/** Returns the error for a feature that needs a part which was not passed to `leanEdge`. */
export function missingPartError(feature: string, part: string): MuonError {
  return new MuonError("unimplemented", `${feature}: add ${part} to the parts of leanEdge`, {
    id: "muon.edge",
    notProcessed: true,
  });
}

/**
 * The parts outside of the core that the core loads when a program needs them. `preset.ts` says where they are.
 *
 * @module
 */

import type { Codec, CodecName } from "../codec/codec.ts";
import type { ServiceDefinition } from "../base/model/definition.ts";
import type { Resource } from "../base/model/resource.ts";
import type { LoadProtobuf } from "../server/server.ts";
import type { System } from "../base/system/platform.ts";
import type { Settings } from "../config/settings.ts";
import type { MeshOptions } from "../config/options.ts";

/** Returns the response of a site whose service is not running. */
export type Unavailable = (request: Request, reason: string) => Response;

/** Functions that each import one part. */
export interface OptionalParts {
  /** The codecs that a program can choose by name. */
  readonly codecs: Readonly<Record<CodecName, (limits: { readonly maxDepth: number }) => Promise<Codec>>>;
  /** Protobuf for methods with schemas, and gRPC's standard services. */
  readonly protobuf: LoadProtobuf;
  /** Checks the protobuf field numbers of services. */
  fieldNumbers(): Promise<{ checkFieldNumbers(definitions: readonly ServiceDefinition[]): void }>;
  /** Prints the `.proto` files of services. */
  protoFiles(): Promise<{ protoSources(definitions: readonly ServiceDefinition[]): unknown }>;
  /** Reaches the store of a Cloudflare Worker. */
  worker(): Promise<{
    settingsForWorker(
      url: string,
      from: { readonly settings: Settings; readonly code: MeshOptions; readonly system: System },
    ): Promise<Settings>;
  }>;
  /** Opens the process's stores, so that their timers can be replaced and canceled. */
  timerStores(): Promise<{ readonly timerStores: Resource<() => Promise<void>> }>;
  /** Refuses the requests of `fetchHandler`. */
  refusal(): Promise<{ readonly unavailable: Unavailable }>;
  /**
   * Imports the code for outgoing calls in advance. If it were imported at the first call, `npm ci` might just have
   * removed the files, and the runtime would cache that failed import permanently. Never rejects: the call that needs a
   * module reports its failure.
   */
  clients(): Promise<unknown>;
}

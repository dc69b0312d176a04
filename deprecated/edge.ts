/**
 * Deprecated exports of both `@muon/muon/edge` and `@muon/muon`.
 *
 * @module
 */

export type {
  /** @deprecated Import it from `@muon/muon/plugin`. */
  Codec,
  /** @deprecated It has no public successor. */
  LegacyTypeInfo as TypeInfo,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  Marshal,
} from "../runtime/codec/codec.ts";
export {
  /** @deprecated It has no public successor. */
  Values,
} from "../runtime/model/context.ts";
export type {
  /** @deprecated It has no public successor. */
  Attempt,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  MuonErrorOptions,
  /** @deprecated It has no public successor. */
  Where,
} from "../runtime/model/errors.ts";
export type {
  /** @deprecated Import it from `@muon/muon/plugin`. */
  MetadataInit,
} from "../runtime/model/metadata.ts";
export type {
  /** @deprecated Import it from `@muon/muon/plugin`. */
  EndpointRecord,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  Node,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  ServiceRecord,
} from "../runtime/model/record/record.ts";
export type {
  /** @deprecated Import it from `@muon/muon/plugin`. */
  Candidate,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  PickContext,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  Strategy,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  Weight,
} from "../runtime/model/selection.ts";
export {
  /** @deprecated Import it from `@muon/muon/plugin`. */
  createPolledRegistry,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  type PolledBackend,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  type PolledRegistryOptions,
} from "../runtime/registry/polled.ts";
export type {
  /** @deprecated Import it from `@muon/muon/plugin`. */
  RegistryEvent,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  WatchOptions,
} from "../runtime/registry/registry.ts";
export {
  /** @deprecated Import it from `@muon/muon/selector`. */
  formatDecision,
} from "../runtime/selector/decision.ts";
export {
  /** @deprecated Import it from `@muon/muon/selector`. */
  byAddress,
  /** @deprecated Import it from `@muon/muon/selector`. */
  byEndpoint,
} from "../runtime/selector/filters.ts";
export {
  /** @deprecated Import it from `@muon/muon/selector`. */
  byLabelWeight,
  /** @deprecated Import it from `@muon/muon/selector`. */
  byOwnWeight,
} from "../runtime/selector/weights.ts";
export {
  /** @deprecated Import it from `@muon/muon/plugin`. */
  type Clock,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  sleep,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  type Timer,
} from "../runtime/system/clock.ts";
export type {
  /** @deprecated Import it from `@muon/muon/plugin`. */
  System,
} from "../runtime/system/platform.ts";

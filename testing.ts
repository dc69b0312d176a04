/**
 * For tests of services: a clock that the test turns, machines and networks in memory, a simulator for faults, and a
 * check for changes that break callers.
 *
 * ```ts
 * import { createService } from "@muon/muon";
 * import { createVirtualSystem, VirtualClock } from "@muon/muon/testing";
 *
 * const clock = new VirtualClock();
 * const system = createVirtualSystem({ clock, seed: 1 });
 * const service = createService({ name: "clockwork", system, registry: "memory", transport: "memory", broker: "memory" });
 * await service.start();
 * await clock.advance(60_000);
 * await service.stop();
 * ```
 *
 * @module
 */

// muon loads implementations when they are chosen. That takes real time, which a virtual clock does not wait for: so they
// are loaded with this module.
import "./runtime/registry/file/file.ts";
import "./runtime/registry/gossip/gossip.ts";
import "./runtime/registry/memory/memory.ts";
import "./interop/go_micro/mdns/mdns.ts";
import "./runtime/broker/http/http.ts";
import "./runtime/broker/memory/memory.ts";
import "./engines/sqlite/broker/sqlite.ts";
import "./interop/grpc/grpc.ts";
import "./runtime/transport/http/http.ts";
import "./runtime/transport/memory/memory.ts";
import "./interop/go_micro/mucp/connection.ts";
import "./interop/go_micro/mucp/mucp.ts";
import "./interop/go_micro/mucp/server.ts";
import "./runtime/transport/ws/ws.ts";

export { inMemory, type InMemoryOptions } from "./testing/in_memory.ts";
export { fakeConfig, type SomeSettings } from "./testing/fake_config.ts";
export { type FakeContext, fakeContext, type FakeContextOptions } from "./testing/fake_context.ts";
export type { FakeEvent } from "./testing/fake_events.ts";
export { type FakeOutbox, fakeOutbox } from "./testing/fake_outbox.ts";
export { type Fake, replace } from "./testing/replace.ts";
export { replay } from "./testing/replay.ts";
export type { ExportedJournal } from "./runtime/server/workflows.ts";
export { simulate, type SimulateOptions, SimulationError } from "./testing/simulate.ts";
export type {
  SimulatedProcess,
  Simulation,
  SimulationResult,
  SpawnOptions,
  World,
} from "./testing/simulation.ts";
export type { NetworkConditions } from "./testing/network_faults.ts";
export { VirtualClock } from "./testing/virtual_clock.ts";
export {
  createVirtualSystem,
  VirtualFiles,
  VirtualPlatform,
  type VirtualSystem,
  type VirtualSystemOptions,
} from "./testing/virtual_platform.ts";
export { VirtualNetwork } from "./testing/virtual_network.ts";
export { type Random, seeded } from "./runtime/base/system/random.ts";
export { type BreakingChange, breakingChanges } from "./runtime/base/schema/breaking_changes.ts";
export { type DataChange, type DataChanges, dataChanges } from "./runtime/base/schema/data_changes.ts";
export type { Description } from "./runtime/server/debug.ts";

// Loads the names that declaration files need for inferred types.
export type {} from "./testing/inferred.ts";

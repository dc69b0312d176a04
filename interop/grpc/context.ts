/**
 * What the clients and the server of one gRPC transport share.
 *
 * @module
 */

import type { PluginContext } from "../../runtime/plugin/plugin.ts";
import type { System } from "../../runtime/base/system/platform.ts";
import type { TimerWheel } from "../../runtime/base/util/timer_wheel.ts";

/** Id of the errors that this transport creates. */
export const GRPC_ERROR_ID = "muon.grpc";

/** The dependencies and settings of a transport. */
export interface GrpcContext
  extends
    Pick<System, "clock" | "platform" | "entropy">,
    Pick<PluginContext, "limits" | "connectionTimes" | "tls"> {
  /** Longer keepalive intervals, in ms, by the address of each server that has refused pings at `keepaliveTime`. */
  readonly slowerPings?: Map<string, number>;
  /** Timers for deadlines. */
  readonly wheel: TimerWheel;
}

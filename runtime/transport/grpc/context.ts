/**
 * What the clients and the server of one gRPC transport share.
 *
 * @module
 */

import type { Limits } from "../../model/policy.ts";
import type { ConnectionTimes } from "../../system/connection_times.ts";
import type { DialTlsOptions, System } from "../../system/platform.ts";
import type { TimerWheel } from "../../util/timer_wheel.ts";

/** Id of the errors that this transport creates. */
export const ID = "muon.grpc";

/** The dependencies and settings of a transport. */
export interface GrpcContext extends Pick<System, "clock" | "platform" | "entropy"> {
  /** Limits of this process. */
  readonly limits: Limits;
  /** Keepalive of outgoing connections. @default {none is set} */
  readonly connectionTimes?: ConnectionTimes | undefined;
  /** The time between pings for the addresses of servers that have refused `keepaliveTime`, in ms. */
  readonly slowerPings?: Map<string, number>;
  /** Timers for deadlines. */
  readonly wheel: TimerWheel;
  /** TLS options for outgoing connections. */
  readonly tls: DialTlsOptions | undefined;
}

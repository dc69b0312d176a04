/**
 * What the clients and the server of one gRPC transport share.
 *
 * @module
 */

import type { Limits } from "../../model/policy.ts";
import type { DialTlsOptions, System } from "../../system/platform.ts";
import type { TimerWheel } from "../../util/timer_wheel.ts";

/** Id of the errors that this transport creates. */
export const ID = "muon.grpc";

/** The dependencies and settings of a transport. */
export interface GrpcContext extends Pick<System, "clock" | "platform" | "entropy"> {
  /** Limits of this process. */
  readonly limits: Limits;
  /** Timers for deadlines. */
  readonly wheel: TimerWheel;
  /** TLS options for outgoing connections. */
  readonly tls: DialTlsOptions | undefined;
}

/**
 * Types that the signatures of `testing` yield. The compiler names them in your declaration files, so you need not import them.
 *
 * @module
 */

export type { Http2ServerOptions } from "../runtime/http2/server.ts";
export type {
  FetchProtocol,
  ProtocolRouter,
  Refusal,
  SocketProtocol,
} from "../runtime/system/protocol_router.ts";
export type { EventLoop } from "./event_loop.ts";
export type { Channel, NetworkFaults } from "./network_faults.ts";
export type { VirtualLink } from "./virtual_link.ts";

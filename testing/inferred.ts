/**
 * Types that appear in the signatures of `testing`. They are exported so that the compiler can name them in your
 * declaration files. You do not need to import them.
 *
 * @module
 */

export type { Http2ServerOptions } from "../runtime/base/http/http2/server.ts";
export type {
  FetchProtocol,
  ProtocolRouter,
  Refusal,
  SocketProtocol,
} from "../runtime/base/http/protocol_router.ts";
export type { EventLoop } from "./event_loop.ts";
export type { Channel, NetworkFaults } from "./network_faults.ts";
export type { VirtualLink } from "./virtual_link.ts";
export type { Upload } from "../runtime/base/model/http_route.ts";
export type { VerifiedAccount } from "../runtime/server/guard.ts";

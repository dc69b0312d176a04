/**
 * Typed services, clients and topics from `.proto` files. Needs the package `@bufbuild/protobuf`, and code that
 * `muon gen` or `protoc-gen-es` generated.
 *
 * @example
 * ```ts
 * import { proto } from "@muon/muon/protobuf";
 * import { Shop } from "./proto/shop_pb.ts";
 *
 * const ShopService = proto(Shop);
 * createService().handle(ShopService, { getItem: ({ id }) => ({ id, name: "thing" }) });
 * await mesh.client(ShopService).getItem({ id: 5n });
 * ```
 *
 * @module
 */

export { message, type MessageOptions, type MessageSchema } from "./internal/message.ts";
export {
  proto,
  type ProtoCalls,
  type ProtoContract,
  type ProtoHandlers,
  type ProtoMethodOptions,
  type ProtoOptions,
  type ProtoService,
} from "./internal/proto.ts";

// Loads the names that declaration files need for inferred types.
export type {} from "./inferred.ts";

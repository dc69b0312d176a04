/**
 * Types that the signatures of `protobuf` yield. The compiler names them in your declaration files, so you need not import them.
 *
 * @module
 */

export type { Misfit } from "../decorators/types.ts";
export type { ProtoErrors } from "./proto.ts";
export type { DroppedKey, TypeInfo } from "../runtime/codec/codec.ts";

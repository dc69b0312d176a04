/**
 * Types that appear in the inferred types of the `protobuf` API. The compiler refers to them in your declaration files;
 * you do not need to import them.
 *
 * @module
 */

export type { Misfit } from "../../decorators/types.ts";
export type { ProtoErrors } from "./internal/proto.ts";
export type { TypeInfo } from "../../runtime/codec/codec.ts";

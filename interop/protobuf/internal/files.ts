/**
 * Reads the descriptors of `.proto` files that are embedded in generated code.
 *
 * @module
 */

import { createRegistry, type DescFile, type Registry, toBinary } from "@bufbuild/protobuf";
import { FileDescriptorProtoSchema } from "@bufbuild/protobuf/wkt";
import type { ProtoFile } from "../../../runtime/base/model/proto_file.ts";

const protoFilesByDescriptor = new WeakMap<DescFile, ProtoFile>();

/** Returns a file and its imports for gRPC reflection. */
export function fileOf(desc: DescFile): ProtoFile {
  let file = protoFilesByDescriptor.get(desc);
  if (file === undefined) {
    file = {
      name: desc.proto.name,
      descriptor: toBinary(FileDescriptorProtoSchema, desc.proto),
      imports: desc.dependencies.map(fileOf),
    };
    protoFilesByDescriptor.set(desc, file);
  }
  return file;
}

/** Returns the types of a file and of all files that it imports, directly or not. */
export function registryOf(desc: DescFile): Registry {
  const allFiles = new Set([desc]);
  for (const file of allFiles) for (const imported of file.dependencies) allFiles.add(imported);
  return createRegistry(...allFiles);
}

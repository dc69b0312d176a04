/**
 * What the core knows about `.proto` files.
 *
 * @module
 */

/** A compiled `.proto` file, as gRPC reflection sends it. */
export interface ProtoFile {
  /** The path of the file in `import` statements, such as `acme/shop.proto`. */
  readonly name: string;
  /** The encoded `google.protobuf.FileDescriptorProto`. */
  readonly descriptor: Uint8Array;
  /** The files that this file imports. */
  readonly imports: readonly ProtoFile[];
}

/**
 * Returns the protobuf package of a service: the package of its `.proto` file, or else the service's name converted to
 * protobuf identifiers.
 *
 * @example
 * ```ts
 * packageOf({ name: "shop", type: "acme.shop.v1.Shop" }); // "acme.shop.v1"
 * packageOf({ name: "acme.user-ledger" }); // "acme.user_ledger"
 * ```
 */
export function packageOf(
  { name, type }: { readonly name: string; readonly type?: string | undefined },
): string {
  if (type !== undefined) return type.slice(0, Math.max(0, type.lastIndexOf(".")));
  return name.split(".").map(identifierOf).join(".");
}

/**
 * Returns gRPC's name of an endpoint in a protobuf package.
 *
 * @example
 * ```ts
 * grpcMethodOf("acme.shop.v1", "Shop.GetItem"); // "acme.shop.v1.Shop/GetItem"
 * ```
 */
export function grpcMethodOf(packageName: string, endpoint: string): string {
  return (packageName === "" ? "" : `${packageName}.`) + endpoint.replace(/\.(?=[^.]*$)/, "/");
}

/** Converts a name to a protobuf identifier: ASCII letters, digits and `_`, with no digit at the start. */
export function identifierOf(name: string): string {
  return name.replace(/\W/g, "_").replace(/^(?=\d|$)/, "_");
}

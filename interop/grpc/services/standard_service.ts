/**
 * Builds the definitions of gRPC's standard services.
 *
 * @module
 */

import { PROTOBUF, type TypeInfo } from "../../../runtime/codec/codec.ts";
import {
  DEFAULT_VERSION,
  type Kind,
  type ServiceDefinition,
} from "../../../runtime/base/model/definition.ts";
import type { AnySchema } from "../../../runtime/base/schema/schema.ts";
import { compileFile, type FileDeclaration } from "../../protobuf/derived/descriptor.ts";
import type { MessageType } from "../../protobuf/derived/message_type.ts";

/** A method of one of gRPC's standard services. The implementation's method has the same name. */
export interface StandardMethod {
  /** The method's name. */
  readonly name: string;
  /** Which side streams. */
  readonly kind: Kind;
  /** The type of the method's requests. */
  readonly input: MessageType;
  /** The type of the method's responses. */
  readonly output: MessageType;
}

/** Returns the definition of a standard service, which is the only service in its `.proto` file. */
export function standardDefinition(
  declared: Omit<FileDeclaration, "services">,
  { handler, methods }: { readonly handler: string; readonly methods: readonly StandardMethod[] },
): ServiceDefinition {
  const methodDeclarations = methods.map((method) => ({
    ...method,
    input: method.input.name,
    output: method.output.name,
  }));
  const file = () => compileFile({ ...declared, services: [{ name: handler, methods: methodDeclarations }] });
  // The JavaScript values of these messages are already their JSON form, so other codecs need no conversion.
  const schemaOf = (type: MessageType): AnySchema & { readonly "~codec": TypeInfo } => ({
    "~standard": { version: 1, vendor: "protobuf", validate: (value) => ({ value }) },
    "~codec": {
      name: type.name,
      file,
      marshal: (contentType, plain) => contentType === PROTOBUF ? type : plain,
    },
  });
  return {
    name: declared.package,
    type: `${declared.package}.${handler}`,
    file,
    version: DEFAULT_VERSION,
    handler,
    metadata: {},
    forward: [],
    subscriptions: [],
    endpoints: methods.map(({ name, kind, input, output }) => ({
      name: `${handler}.${name}`,
      member: name,
      kind,
      input: schemaOf(input),
      output: schemaOf(output),
      idempotent: true,
    })),
  };
}

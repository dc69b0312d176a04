/**
 * Builds the definitions of gRPC's standard services.
 *
 * @module
 */

import { PROTOBUF, type TypeInfo } from "../codec/codec.ts";
import { DEFAULT_VERSION, type Kind, type ServiceDefinition } from "../model/definition.ts";
import type { AnySchema } from "../model/schema/schema.ts";
import { compileFile, type FileDeclaration } from "./descriptor.ts";
import type { MessageType } from "./message_type.ts";

/** A method of a standard service. Its member has the same name. */
export interface StandardMethod {
  /** Its name. */
  readonly name: string;
  /** Which side streams. */
  readonly kind: Kind;
  /** Type of its requests. */
  readonly input: MessageType;
  /** Type of its responses. */
  readonly output: MessageType;
}

/** A standard service, ready to be served. */
export interface StandardService {
  /** Its definition. */
  readonly definition: ServiceDefinition;
  /** Its handlers. */
  readonly implementation: object;
}

/** Returns the definition of the only service of a file. */
export function standardDefinition(
  declared: Omit<FileDeclaration, "services">,
  { handler, methods }: { readonly handler: string; readonly methods: readonly StandardMethod[] },
): ServiceDefinition {
  const named = methods.map((method) => ({
    ...method,
    input: method.input.name,
    output: method.output.name,
  }));
  const file = () => compileFile({ ...declared, services: [{ name: handler, methods: named }] });
  // The values of these messages are their JSON form, so other codecs need no conversion.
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

/**
 * Derives a `.proto` file from services that have schemas, so that any gRPC client can call them.
 *
 * @module
 */

import { type Marshal, typeOf } from "../../../runtime/codec/codec.ts";
import type { ServiceDefinition } from "../../../runtime/base/model/definition.ts";
import type { Endpoint } from "../../../runtime/base/model/endpoint.ts";
import { packageOf } from "../../../runtime/base/model/proto_file.ts";
import { type FileDeclaration, type MethodDeclaration, shortName } from "./descriptor.ts";
import { decodeError } from "../../../runtime/codec/errors.ts";
import type { MessageType } from "./message_type.ts";
import { isSmallFieldNumber, SchemaTypes, takesBytes } from "./schema_types.ts";
import { Reader } from "./wire.ts";

/**
 * The protobuf codecs of an endpoint. The input or output has no codec here if its values are bytes or generated
 * messages.
 */
export interface EndpointMarshals {
  /** Decodes inputs. */
  readonly input?: Marshal;
  /** Encodes outputs. */
  readonly output?: Marshal;
}

/** The protobuf definition that was derived for the services of one package. */
export interface DerivedPackage {
  /** The `.proto` file that declares the services. */
  readonly file: FileDeclaration;
  /** The codecs of the services' endpoints. */
  readonly marshals: ReadonlyMap<Endpoint, EndpointMarshals>;
}

/** Groups the services that need a derived file by their package. */
export function derivablePackages(
  definitions: readonly ServiceDefinition[],
): Map<string, ServiceDefinition[]> {
  return Map.groupBy(definitions.filter(({ file, endpoints }) => !file && endpoints.length > 0), packageOf);
}

/**
 * Derives the file of one package. The method `hello` gets the messages `HelloRequest` and `HelloResponse`.
 *
 * @throws {TypeError} If a field number is invalid, or two fields of a message have the same number.
 */
export function derivePackage(name: string, definitions: readonly ServiceDefinition[]): DerivedPackage {
  const endpointsByProtoService = Map.groupBy(
    definitions.flatMap(({ endpoints }) => endpoints),
    protoServiceOf,
  );
  const types = new SchemaTypes(name, [...endpointsByProtoService.keys()]);
  const marshalsByEndpoint = new Map<Endpoint, EndpointMarshals>();
  const methodOf = (endpoint: Endpoint): MethodDeclaration => {
    const input = deriveSide(endpoint, "input", types);
    const output = deriveSide(endpoint, "output", types);
    marshalsByEndpoint.set(endpoint, { input: input.marshal, output: output.marshal });
    return {
      name: shortName(endpoint.name),
      kind: endpoint.kind ?? "unary",
      input: input.name,
      output: output.name,
      idempotency: endpoint.readOnly ? "NO_SIDE_EFFECTS" : endpoint.idempotent ? "IDEMPOTENT" : undefined,
      comment: endpoint.description,
    };
  };
  const services = [...endpointsByProtoService].map(([name, endpoints]) => ({
    name,
    methods: endpoints.map(methodOf),
  }));
  const byName = new Map([...types.imports].map((file) => [file.name, file]));
  const imports = [...byName.keys()].sort().map((name) => byName.get(name)!);
  // Put the file into the folder `muon/`, to avoid a name conflict with a file of the user.
  return {
    file: { name: `muon/${name}.proto`, package: name, imports, messages: types.messages, services },
    marshals: marshalsByEndpoint,
  };
}

/**
 * Checks that files can be derived for some services.
 *
 * @throws {TypeError} As {@link derivePackage}.
 */
export function checkFieldNumbers(definitions: readonly ServiceDefinition[]): void {
  for (const [name, packageServices] of derivablePackages(definitions)) derivePackage(name, packageServices);
}

/** Returns the part of an endpoint's name before the last dot, which is the name of its service in protobuf. */
export function protoServiceOf({ name }: Endpoint): string {
  return name.slice(0, name.lastIndexOf("."));
}

function deriveSide(
  endpoint: Endpoint,
  side: "input" | "output",
  types: SchemaTypes,
): { readonly name: string; readonly marshal?: Marshal } {
  const schema = endpoint[side];
  const generatedType = typeOf(schema);
  if (generatedType !== undefined) {
    types.imports.add(generatedType.file());
    return { name: generatedType.name };
  }
  // A handler that takes bytes decodes its messages itself. Their fields are unknown here, so the messages are declared
  // as empty.
  const isRaw = [endpoint.input, endpoint.output].every((sideSchema) =>
    sideSchema === undefined || takesBytes(sideSchema)
  );
  const name = shortName(endpoint.name) + (side === "input" ? "Request" : "Response");
  const type = types.derive(isRaw ? undefined : schema, { name, side });
  return { name: type.name, marshal: isRaw ? undefined : withFieldNumberCheck(type) };
}

/**
 * Wraps a type's decoder so that it detects a caller with the wrong field numbers. A caller with a hand-written
 * `.proto` numbers the fields from 1. Protobuf would ignore all of them, and the handler would run with an empty input.
 * So if the type has only derived (large) numbers, a message with only small numbers is an error.
 */
function withFieldNumberCheck(type: MessageType): Marshal {
  if (type.fields.length === 0 || type.fields.some(({ number }) => isSmallFieldNumber(number))) return type;
  return {
    encode: (value) => type.encode(value),
    decode(bytes) {
      const value = type.decode(bytes);
      if (bytes.length === 0) return value;
      for (const reader = new Reader(bytes); reader.more;) {
        const tag = reader.tag();
        if (!isSmallFieldNumber(tag >>> 3)) return value;
        reader.skip(tag);
      }
      throw decodeError(
        type.name,
        "the caller uses other field numbers. Generate it from the output of muon proto, set the numbers with " +
          ".meta({ proto: 1 }), or call it with application/json",
      );
    },
  };
}

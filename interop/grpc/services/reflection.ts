/**
 * {@link https://github.com/grpc/grpc/blob/master/doc/server-reflection.md | gRPC server reflection}, with which tools
 * such as grpcurl download the `.proto` files of a server.
 *
 * @module
 */

import type { Context } from "../../../runtime/base/model/context.ts";
import type { Handled, ServiceDefinition } from "../../../runtime/base/model/definition.ts";
import type { ProtoFile } from "../../../runtime/base/model/proto_file.ts";
import { iterateUntil } from "../../../runtime/base/util/async.ts";
import { type ProtoSymbol, symbolsOf } from "../../protobuf/derived/descriptor.ts";
import { type Field, type Fields, MessageType } from "../../protobuf/derived/message_type.ts";
import { SCALARS } from "../../protobuf/derived/scalars.ts";
import { standardDefinition } from "./standard_service.ts";

/** gRPC status codes. */
const INVALID_ARGUMENT = 3;
const NOT_FOUND = 5;

interface Request {
  readonly host?: string;
  readonly fileByFilename?: string;
  readonly fileContainingSymbol?: string;
  readonly fileContainingExtension?: { readonly containingType: string; readonly extensionNumber: number };
  readonly allExtensionNumbersOfType?: string;
  readonly listServices?: string;
}

/** An index of a server's `.proto` files and services, which responds to reflection requests. */
export class ReflectionIndex {
  readonly #services: readonly string[];
  readonly #filesByName = new Map<string, ProtoFile>();
  readonly #symbolsByName = new Map<string, ProtoSymbol & { readonly file: ProtoFile }>();

  /**
   * @param services Full names of the services.
   * @param files The services' files. If two files or imports have the same name, the first one is used.
   */
  constructor(services: readonly string[], files: readonly ProtoFile[]) {
    this.#services = services;
    for (const file of files) this.#add(file);
  }

  #add(file: ProtoFile): void {
    if (this.#filesByName.has(file.name)) return;
    this.#filesByName.set(file.name, file);
    for (const symbol of symbolsOf(file)) {
      if (!this.#symbolsByName.has(symbol.name)) this.#symbolsByName.set(symbol.name, { ...symbol, file });
    }
    for (const imported of file.imports) this.#add(imported);
  }

  /**
   * Returns the `message_response` for a request.
   *
   * @param sent The names of the files that the caller already has. This method adds the files that it sends.
   */
  respond(request: Request, sent: Set<string>): Fields {
    const { fileByFilename: path, fileContainingSymbol: symbol, fileContainingExtension: extension } =
      request;
    const { allExtensionNumbersOfType: type } = request;
    const fileResponse = (file: ProtoFile | undefined, description: string) =>
      file === undefined
        ? notFound(description)
        : { fileDescriptorResponse: { fileDescriptorProto: [...this.#descriptorsOf(file, sent)] } };
    if (request.listServices !== undefined) {
      return { listServicesResponse: { service: this.#services.map((name) => ({ name })) } };
    }
    if (path !== undefined) return fileResponse(this.#filesByName.get(path), `file ${path}`);
    if (symbol !== undefined) return fileResponse(this.#symbolsByName.get(symbol)?.file, `symbol ${symbol}`);
    if (extension) {
      const { containingType, extensionNumber } = extension;
      const file = this.#extensionFilesOf(containingType).get(extensionNumber);
      return fileResponse(file, `extension ${extensionNumber} of ${containingType}`);
    }
    if (type === undefined) {
      return {
        errorResponse: { errorCode: INVALID_ARGUMENT, errorMessage: "The request has no message_request" },
      };
    }
    if (!this.#symbolsByName.has(type)) return notFound(`type ${type}`);
    return {
      allExtensionNumbersResponse: {
        baseTypeName: type,
        extensionNumber: [...this.#extensionFilesOf(type).keys()],
      },
    };
  }

  /** Yields the descriptor of a file, and then the descriptors of its imports that the caller does not have yet. */
  *#descriptorsOf(file: ProtoFile, sent: Set<string>): Generator<Uint8Array> {
    sent.add(file.name);
    yield file.descriptor;
    for (const { name } of file.imports) {
      if (!sent.has(name)) yield* this.#descriptorsOf(this.#filesByName.get(name)!, sent);
    }
  }

  /** Returns the files that extend a message, by field number. */
  #extensionFilesOf(type: string): Map<number, ProtoFile> {
    const filesByNumber = new Map<number, ProtoFile>();
    for (const { extension, file } of this.#symbolsByName.values()) {
      if (extension !== undefined && extension.of === type) filesByNumber.set(extension.number, file);
    }
    return filesByNumber;
  }
}

function notFound(description: string): Fields {
  return { errorResponse: { errorCode: NOT_FOUND, errorMessage: `This node has no ${description}` } };
}

/**
 * Creates `ServerReflection`. The two versions differ only in their package. Older tools know only `v1alpha`.
 *
 * @param index Returns the server's index. Called for each request.
 */
export function reflectionService(version: "v1" | "v1alpha", index: () => ReflectionIndex): Handled {
  const implementation = {
    async *ServerReflectionInfo(requests: AsyncIterable<Request | undefined>, { stopping }: Context) {
      const sentFileNames = new Set<string>();
      // End the stream when the service stops: tools keep it open, and it must not delay a graceful shutdown.
      for await (const item of iterateUntil(requests, stopping)) {
        const request = item ?? {};
        yield {
          validHost: request.host,
          originalRequest: request,
          ...index().respond(request, sentFileNames),
        };
      }
    },
  };
  return { definition: definitionOf(version), implementation };
}

function definitionOf(version: string): ServiceDefinition {
  const { string, int32, bytes } = SCALARS;
  const messages: MessageType[] = [];
  const message = (name: string, fields: readonly Field[]) => {
    const type = new MessageType(`grpc.reflection.${version}.${name}`).define(fields);
    messages.push(type);
    return type;
  };
  const extensionRequestType = message("ExtensionRequest", [
    { number: 1, key: "containingType", type: string },
    { number: 2, key: "extensionNumber", type: int32 },
  ]);
  const requestType = message("ServerReflectionRequest", [
    { number: 1, key: "host", type: string },
    { number: 3, key: "fileByFilename", type: string, oneof: "message_request" },
    { number: 4, key: "fileContainingSymbol", type: string, oneof: "message_request" },
    { number: 5, key: "fileContainingExtension", type: extensionRequestType, oneof: "message_request" },
    { number: 6, key: "allExtensionNumbersOfType", type: string, oneof: "message_request" },
    { number: 7, key: "listServices", type: string, oneof: "message_request" },
  ]);
  const filesResponseType = message("FileDescriptorResponse", [
    { number: 1, key: "fileDescriptorProto", type: bytes, repeated: true },
  ]);
  const numbersResponseType = message("ExtensionNumberResponse", [
    { number: 1, key: "baseTypeName", type: string },
    { number: 2, key: "extensionNumber", type: int32, repeated: true },
  ]);
  const service = message("ServiceResponse", [{ number: 1, key: "name", type: string }]);
  const services = message("ListServiceResponse", [{
    number: 1,
    key: "service",
    type: service,
    repeated: true,
  }]);
  const error = message("ErrorResponse", [
    { number: 1, key: "errorCode", type: int32 },
    { number: 2, key: "errorMessage", type: string },
  ]);
  const responseType = message("ServerReflectionResponse", [
    { number: 1, key: "validHost", type: string },
    { number: 2, key: "originalRequest", type: requestType },
    { number: 4, key: "fileDescriptorResponse", type: filesResponseType, oneof: "message_response" },
    { number: 5, key: "allExtensionNumbersResponse", type: numbersResponseType, oneof: "message_response" },
    { number: 6, key: "listServicesResponse", type: services, oneof: "message_response" },
    { number: 7, key: "errorResponse", type: error, oneof: "message_response" },
  ]);
  return standardDefinition(
    { name: `grpc/reflection/${version}/reflection.proto`, package: `grpc.reflection.${version}`, messages },
    {
      handler: "ServerReflection",
      methods: [{ name: "ServerReflectionInfo", kind: "bidi", input: requestType, output: responseType }],
    },
  );
}

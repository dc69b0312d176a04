/** Derived files, reflection and health. buf compiles the files, and protobuf-es is the caller's codec. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import {
  createFileRegistry,
  fromBinary,
  fromJson,
  fromJsonString,
  type JsonValue,
  toBinary,
  toJson,
} from "@bufbuild/protobuf";
import { FileDescriptorProtoSchema, FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";
import * as v from "valibot";
import { z } from "zod";
import {
  createService,
  definitionOf,
  type Interceptor,
  type Mesh,
  Method,
  MuonError,
  Service,
  SILENT,
} from "../../../mod.ts";
import { message } from "../../protobuf/mod.ts";
import { Ledger } from "../../../tests/fixtures/ledger.ts";
import { MirrorService } from "../../../tests/fixtures/proto/fields_muon.ts";
import { type Offer, OfferSchema } from "../../../tests/fixtures/proto/shop_pb.ts";
import { ProtoShop } from "../../../tests/fixtures/proto_shop.ts";
import { runBuf } from "../../../toolkit/codegen/buf.ts";
import { ROOT } from "../../../tools/runtimes.ts";
import { PROTOBUF } from "../../../runtime/codec/codec.ts";
import type { AnySchema } from "../../../runtime/base/schema/schema.ts";
import { derivePackage } from "../../protobuf/derived/derive.ts";
import { compileFile } from "../../protobuf/derived/descriptor.ts";
import { fieldNumber, SchemaTypes } from "../../protobuf/derived/schema_types.ts";
import { STRUCT_FILE, Value } from "../../protobuf/derived/well_known.ts";

const compiled = createFileRegistry(fromJsonString(
  FileDescriptorSetSchema,
  await runBuf(
    [
      "build",
      join(ROOT, "tests/fixtures/ledger.proto"),
      "--as-file-descriptor-set",
      "--exclude-source-info",
      "-o",
      "-#format=json",
    ],
    { signal: new AbortController().signal, next: "" },
  ),
));

const newService = (interceptors: Interceptor[] = []) =>
  createService({ registry: "memory", log: SILENT, interceptors });
const typeOf = (schema: AnySchema) =>
  new SchemaTypes("test", []).derive(schema, { name: "Request", side: "input" });

async function* streamOf<T>(items: readonly T[]): AsyncGenerator<T> {
  yield* items;
}

/** Calls the ledger as a client that was generated from its `.proto`. */
async function callLedger(mesh: Mesh, name: string, ...inputs: JsonValue[]): Promise<JsonValue[]> {
  const { methods } = compiled.getService("acme.user_ledger.UserLedger")!;
  const { input, output, methodKind } = methods.find((method) => method.name === name)!;
  const sent = inputs.map((json) => toBinary(input, fromJson(input, json)));
  const body = methodKind === "client_streaming" ? streamOf(sent) : sent[0];
  const call = mesh.call<Uint8Array>("acme.user-ledger", `UserLedger.${name}`, body, {
    contentType: PROTOBUF,
  });
  const received = methodKind === "server_streaming" ? await Array.fromAsync(call) : [await call];
  return received.map((bytes) => toJson(output, fromBinary(output, bytes)));
}

test("reflection sends the descriptors that buf compiles from the printed file", () => {
  const derived = compileFile(derivePackage("acme.user_ledger", [definitionOf(Ledger)]).file);
  for (const [file, name] of [[derived, "ledger.proto"], [STRUCT_FILE, STRUCT_FILE.name]] as const) {
    const ours = Object.assign(fromBinary(FileDescriptorProtoSchema, file.descriptor), { name });
    const theirs = Object.assign(compiled.getFile(name)!.proto, { options: undefined });
    assert.deepEqual(toJson(FileDescriptorProtoSchema, ours), toJson(FileDescriptorProtoSchema, theirs));
  }
});

test("a service with schemas takes and returns protobuf", async () => {
  await using service = newService().handle(Ledger);
  await service.start();
  const entry = {
    id: "-9007199254740991",
    isPaid: true,
    count: -2,
    serial: 0,
    amount: 1.5,
    total: "9223372036854775807",
    state: "open",
    bookedAt: "2026-01-02T03:04:05.000Z",
    "2nd-note": "",
    receipt: "AQI=",
    tags: ["a", ""],
    taxRates: { de: 0.19, none: 0 },
    account: { name: "a", children: [{ name: "b" }] },
    matrix: [[1], []],
    extra: { source: "import", more: { a: null, b: false } },
  };
  // Both calls arrive before the protobuf code is loaded.
  assert.deepEqual(
    await Promise.all([callLedger(service, "Book", entry), callLedger(service, "Book", {})]),
    [[entry], [{ count: 1, "2nd-note": null }]],
  );
  assert.deepEqual(await callLedger(service, "Count", { value: 2 }), [{ value: "1" }, { value: "2" }]);
  assert.deepEqual(await callLedger(service, "Collect", null, { a: 0 }), [{ value: [null, { a: 0 }] }]);
  assert.deepEqual(await callLedger(service, "Ping", {}), [{}]);
  await assert.rejects(callLedger(service, "Book", { state: "lost" }), {
    status: "invalid_argument",
    detail: /state/,
  });
  await assert.rejects(callLedger(service, "Book", { id: "9007199254740993" }), {
    status: "invalid_argument",
    detail: /beyond 2\^53/,
  });
});

test("field numbers come from names, so fields can be added, removed and moved", () => {
  // The hash is a test vector of FNV-1a.
  assert.equal(fieldNumber("foobar"), 20_000 + 0xbf9cf968 % (2 ** 25 - 20_000));
  const before = typeOf(z.object({ a: z.string(), b: z.int32(), gone: z.string() }));
  const after = typeOf(z.object({ constructor: z.array(z.string()).optional(), b: z.int(), a: z.string() }));
  assert.deepEqual(after.decode(before.encode({ a: "x", b: -1, gone: "y" })), { a: "x", b: -1 });
  assert.deepEqual(before.decode(after.encode({ a: "x", b: -1 })), { a: "x", b: -1, gone: "" });
});

test("a caller that numbers the fields from 1 gets an error, not a call with an empty input", async () => {
  await using service = newService().handle(Ledger);
  await service.start();
  const call = service.call("acme.user-ledger", "UserLedger.Count", Uint8Array.of(8, 2), {
    contentType: PROTOBUF,
  });
  await assert.rejects(Array.fromAsync(call), { status: "invalid_argument", detail: /other field numbers/ });
});

test("two names with one number fail protobuf calls, and the start if gRPC was asked for", async () => {
  @Service("words")
  class Words {
    @Method({ output: z.object({ costarring: z.int(), liquid: z.int() }) })
    count() {
      return { costarring: 1, liquid: 2 };
    }
  }
  const both = /"costarring" and "liquid" of words\.CountResponse both have/;
  await assert.rejects(
    createService({ registry: "memory", log: SILENT, grpc: true }).handle(Words).start(),
    both,
  );
  await using service = newService().handle(Words);
  await service.start();
  await assert.rejects(service.client<Words>("words", { contentType: PROTOBUF }).count(), both);
  assert.equal((await service.client<Words>("words").count()).liquid, 2);
});

test("a field number that protobuf does not allow is an error", () => {
  for (const proto of [0, 1.5, 19_000, 2 ** 29, "1"]) {
    assert.throws(() => typeOf(z.object({ a: z.string().meta({ proto }) })), /number of the field "a"/);
  }
});

test("a schema without JSON Schema is a Value, which refuses what JSON cannot carry", () => {
  assert.equal(typeOf(v.object({ name: v.string() })), Value);
  const hostile = JSON.parse('{"__proto__":{"admin":true}}');
  assert.deepEqual(Value.decode(Value.encode(hostile)), hostile);
  for (const value of [new Map(), NaN, 2n ** 60n, [undefined], () => {}]) {
    assert.throws(() => Value.encode({ value }), /expected a JSON value/);
  }
});

test("reflection finds services, symbols and extensions, and sends each import once", async () => {
  await using service = newService().handle(Ledger).handle(ProtoShop).handle(MirrorService, {
    reflect: (one) => one,
  });
  await service.start();
  const options = "google.protobuf.FieldOptions";
  const cases: [object, unknown][] = [
    [{ listServices: "" }, [
      "acme.user_ledger.UserLedger",
      "acme.shop.v1.Shop",
      "Mirror",
      "grpc.health.v1.Health",
      "grpc.reflection.v1.ServerReflection",
      "grpc.reflection.v1alpha.ServerReflection",
    ]],
    [{ fileContainingSymbol: "acme.shop.v1.Shop.Watch" }, ["shop", "any", "timestamp"]],
    [{ fileContainingSymbol: "acme.shop.v1.COLOR_RED" }, ["shop"]],
    [{ fileByFilename: "muon/acme.user_ledger.proto" }, ["acme.user_ledger", "empty", "struct"]],
    [{ fileContainingExtension: { containingType: options, extensionNumber: 50_000 } }, [
      "fields",
      "descriptor",
      "wrappers",
    ]],
    [{ allExtensionNumbersOfType: options }, [50_000]],
    [{ fileContainingSymbol: "acme.shop.v1.Shop.Missing" }, 5],
    [{}, 3],
  ];
  const fileName = (bytes: Uint8Array) =>
    fromBinary(FileDescriptorProtoSchema, bytes).name.replace(/.*\/|\.proto$/g, "");
  for (const version of ["v1", "v1alpha"]) {
    const responses = service.call<{
      listServicesResponse?: { service: { name: string }[] };
      fileDescriptorResponse?: { fileDescriptorProto: Uint8Array[] };
      allExtensionNumbersResponse?: { extensionNumber: number[] };
      errorResponse?: { errorCode: number };
    }>(
      `grpc.reflection.${version}`,
      "ServerReflection.ServerReflectionInfo",
      streamOf(cases.map(([one]) => one)),
      {
        address: service.address,
      },
    );
    assert.deepEqual(
      await Array.fromAsync(responses, (one) =>
        one.listServicesResponse?.service.map(({ name }) => name) ??
          one.fileDescriptorResponse?.fileDescriptorProto.map(fileName) ??
          one.allExtensionNumbersResponse?.extensionNumber ?? one.errorResponse?.errorCode),
      cases.map(([, expected]) => expected),
    );
  }
});

test("health checks pass no interceptors, and are in no record and no count", async () => {
  const deny: Interceptor = () => () => Promise.reject(new MuonError("permission_denied", "no"));
  await using service = newService([deny]).handle(Ledger);
  await service.start();
  const check = (input: unknown, contentType?: string) =>
    service.call("grpc.health.v1", "Health.Check", input, { address: service.address, contentType });
  assert.deepEqual([...await check(undefined, PROTOBUF) as Uint8Array], [8, 1]);
  for (const name of ["acme.user-ledger", "acme.user_ledger.UserLedger"]) {
    assert.deepEqual(await check({ service: name }), { status: "SERVING" });
  }
  await assert.rejects(check({ service: "other" }), { status: "not_found" });
  assert.deepEqual(await service.registry.getService("grpc.health.v1"), []);
  assert.equal((await service.call<{ requests: number }>("acme.user-ledger", "Debug.Stats")).requests, 0);
});

test("a stop reports NOT_SERVING, and ends the streams of health and reflection", async () => {
  await using caller = newService().handle(ProtoShop);
  const service = createService({ registry: "memory", log: SILENT, stopTimeout: 3_600_000 }).handle(Ledger);
  await Promise.all([caller.start(), service.start()]);
  const open = (name: string, endpoint: string, input: unknown) =>
    caller.call(name, endpoint, input, { address: service.address })[Symbol.asyncIterator]();
  async function* staysOpen() {
    yield {};
    await new Promise(() => {});
  }
  const health = open("grpc.health.v1", "Health.Watch", {});
  const reflection = open("grpc.reflection.v1", "ServerReflection.ServerReflectionInfo", staysOpen());
  assert.deepEqual((await health.next()).value, { status: "SERVING" });
  await reflection.next();
  const stopped = service.stop();
  assert.deepEqual((await health.next()).value, { status: "NOT_SERVING" });
  assert.equal((await health.next()).done, true);
  await assert.rejects(reflection.next(), { status: "unavailable" });
  await stopped;
});

test("buf curl calls over gRPC, with both versions of reflection", async () => {
  @Service("prices")
  class Prices {
    @Method({ input: message(OfferSchema), output: z.object({ cents: z.int32() }) })
    convert({ euros }: Offer) {
      return { cents: euros * 100 };
    }
  }
  await using service = newService().handle(Prices).handle(MirrorService, { reflect: (one) => one });
  await service.start();
  const curl = async (version: string, path: string, input: object) => {
    const flags = ["--protocol", "grpc", "--http2-prior-knowledge", "--reflect-protocol", `grpc-${version}`];
    const args = ["curl", ...flags, "--data", JSON.stringify(input), `http://${service.address}/${path}`];
    return JSON.parse(await runBuf(args, { signal: new AbortController().signal, next: "" }));
  };
  assert.deepEqual(await curl("v1", "prices.Prices/Convert", { euros: 2 }), { cents: 200 });
  assert.deepEqual(await curl("v1alpha", "Mirror/Reflect", { oneSint64: "-5" }), { oneSint64: "-5" });
});

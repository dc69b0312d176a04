/** The text of generated types. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { describeEndpoint } from "../../runtime/base/schema/description.ts";
import { protoSources } from "../../interop/protobuf/derived/print.ts";
import { definition, endpoints, name, serviceOf, version } from "../../tests/fixtures/described_services.ts";
import { SCHEMAS } from "../../tests/fixtures/schemas.ts";
import { typeText } from "../cli/view/type.ts";
import { generateTypesFile, interfaceName } from "./typescript.ts";

test("texts of a service stay texts", () => {
  const odd = "\x1b[31m\x9b\u202e\u2028alert(1) */ *\u200b/";
  const schema = z.object({ [odd]: z.literal(odd) }).meta({ id: odd });
  const text = generateTypesFile([serviceOf(odd, { [odd]: schema }, odd)]);
  assert.doesNotMatch(text.replaceAll("\n", ""), /[\p{Cc}\u202e\u2028]/u);
  assert.doesNotMatch(text.replaceAll(/"(?:\\.|[^"\\\n])*"|\/\/.*|\/\*.*?\*\//g, ""), /alert\(/);
  const parts = {
    ...definition,
    endpoints: [{ ...definition.endpoints[0]!, input: schema, description: odd }],
  };
  assert.doesNotMatch(protoSources([parts])[0]!.proto.replaceAll("\n", ""), /[\p{Cc}\u202e\u2028]/u);
});

test("muon get shows a list of a union in parentheses", () => {
  assert.equal(typeText(z.toJSONSchema(SCHEMAS.listOfUnion)), "({ card: string } | { iban: string })[]");
  assert.equal(typeText(z.toJSONSchema(z.array(z.object({ a: z.enum(["|", "}"]) })))), '{ a: "|" | "}" }[]');
});

test("without schemas, the types come from the record, as for services of Go Micro", () => {
  const text = generateTypesFile([{ name, version, endpoints, describe: null }]);
  assert.match(text, /get\(input: { id\?: string }\): Promise</);
  assert.match(text, /watch\(input: { id\?: string }\): AsyncIterable<{ n\?: number; at\?: unknown }>;/);
  assert.match(text, / {2}ping\(\): Promise<void>;/);
});

test("a method without an output schema may return anything", () => {
  const describe = { endpoints: definition.endpoints.map(describeEndpoint) };
  assert.match(generateTypesFile([{ name, version, endpoints, describe }]), / {2}ping\(\): Promise<any>;/);
});

test("the name of an interface comes from the service's", () => {
  assert.equal(interfaceName("shop.user-orders"), "ShopUserOrders");
  assert.equal(interfaceName("3d.printer"), "_3dPrinter");
});

// test: heavy
import { Validator } from "@seriousme/openapi-schema-validator";
import { Ajv2020 } from "ajv/dist/2020.js";
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, createService, Method, Service, SILENT } from "../../mod.ts";
import { Orders } from "../../tests/fixtures/rest_orders.ts";
import { ECHO, SAMPLES } from "../../tests/fixtures/schemas.ts";
import { once } from "../../os/mod.ts";
import { inMemory } from "../../testing.ts";
import { openApiDocument, openApiHandler } from "./openapi.ts";
import { testGateway } from "../../tests/support/gateway.ts";

const Comment: z.ZodType<{ text: string; replies?: unknown[] }> = z.object({
  text: z.string(),
  get replies() {
    return z.array(Comment).optional();
  },
});

@Service("blog.posts", { version: "1.0.0" })
class Posts {
  @Method({
    input: z.object({ id: z.string(), full: z.boolean().default(false) }),
    output: z.object({ comments: z.array(Comment) }),
    http: "GET /posts/:id",
    description: "One post",
  })
  get(_: { id: string; full: boolean }) {
    return { comments: [] };
  }

  @Method({ input: z.object({ id: z.string(), comment: Comment }), http: "POST /posts/:id/comments" })
  comment(_: { id: string; comment: { text: string } }) {}

  @Method({ input: Comment, output: Comment })
  echo(comment: { text: string }) {
    return comment;
  }

  @Method({ output: z.number(), readOnly: true })
  async *ticks() {
    yield 1;
  }

  @Method()
  nothing() {}
}

test("declared errors are responses, which the real ones fit, and once adds its header", async () => {
  const errors = {
    Spam: {
      status: "failed_precondition",
      data: z.object({
        at: z.date(),
        like: Comment,
        ids: z.array(z.bigint()),
        photo: z.instanceof(Uint8Array),
      }),
      message: "Not again",
    },
    Empty: { status: "invalid_argument" },
    NoPost: { status: "not_found" },
  };
  @Service("blog.spam")
  class Spam {
    @Method({ errors, http: "POST /spam", interceptors: [once({ compare: () => "anyone" })] })
    post(_, ctx) {
      throw ctx.error("Spam", {
        at: new Date(0),
        like: { text: "a", replies: [{ text: "b" }] },
        ids: [1n, -(2n ** 70n)],
        photo: new Uint8Array(2),
      });
    }
  }
  const memory = { ...inMemory({ isolated: true }), log: SILENT };
  await using service = createService(memory).handle(Spam);
  await service.start();
  await using mesh = await connect(memory);
  await using gateway = await testGateway({
    mesh,
    expose: "blog.*",
    handlers: [openApiDocument],
  });
  const document = await (await gateway.fetch(new Request("http://127.0.0.1/openapi.json"))).json();
  const { valid, errors: issues } = await new Validator().validate(structuredClone(document));
  assert.ok(valid, JSON.stringify(issues));
  const { responses, parameters } = document.paths["/spam"].post;
  assert.deepEqual(parameters.map(({ name, in: place }) => [name, place]), [["Idempotency-Key", "header"]]);
  assert.deepEqual([responses[400].description, responses[404].description], [
    "Spam: Not again; Empty",
    "NoPost",
  ]);
  const response = await gateway.fetch(new Request("http://127.0.0.1/spam", { method: "POST" }));
  const body = await response.json();
  const { schema } = responses[response.status].content["application/json"];
  const fits = (schema, value) =>
    new Ajv2020({ strict: false, logger: false }).validate(
      { ...schema, components: document.components },
      value,
    );
  const [spam, empty] = schema.allOf[1].properties.details.items.anyOf;
  assert.deepEqual([fits(schema, body), fits(spam, body.details[0]), fits(empty, body.details[0])], [
    true,
    true,
    false,
  ]);
});

test("the document is valid OpenAPI 3.1, with the references of recursive schemas", async () => {
  const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
  await using service = createService(memory).handle(Posts);
  await service.start();
  await using mesh = await connect(memory);
  await using gateway = await testGateway({ mesh, expose: "blog.*", handlers: [openApiDocument] });
  const response = await gateway.fetch(new Request("http://127.0.0.1/openapi.json"));
  const document = await response.json();
  const validator = new Validator();
  const { valid, errors } = await validator.validate(structuredClone(document));
  assert.ok(valid, JSON.stringify(errors));
  assert.equal(validator.version, "3.1");

  assert.deepEqual(Object.keys(document.paths).sort(), [
    "/blog.posts/echo",
    "/blog.posts/nothing",
    "/blog.posts/ticks",
    "/posts/{id}",
    "/posts/{id}/comments",
  ]);
  const { get } = document.paths["/posts/{id}"];
  assert.equal(get.summary, "One post");
  assert.deepEqual(
    get.parameters.map(({ name, in: place, required }: Record<string, unknown>) => [name, place, required]),
    [["id", "path", true], ["full", "query", false]],
  );
  const { post } = document.paths["/posts/{id}/comments"];
  assert.deepEqual(Object.keys(post.requestBody.content["application/json"].schema.properties), ["comment"]);
  assert.ok(post.responses[204]);
  assert.ok(document.paths["/blog.posts/ticks"].get.responses[200].content["text/event-stream"]);
  // Every reference leads to something.
  for (const [, path] of JSON.stringify(document).matchAll(/"\$ref":"#\/([^"]+)"/g)) {
    const found = path!.split("/").reduce((at, key) => at?.[key], document);
    assert.notEqual(found, undefined, path);
  }
});

/** Starts a gateway for the services `echo` and `shop`, and reads its document. */
async function serve(auth) {
  const stack = new AsyncDisposableStack();
  const options = { ...inMemory(), log: SILENT };
  await stack.use(createService(options).handle(...ECHO).handle(Orders)).start();
  const mesh = stack.use(await connect(options));
  const handlers = [openApiHandler({ auth })];
  const gateway = stack.use(await testGateway({ mesh, expose: "*", handlers }));
  const fetch = (path, init) => gateway.fetch(new Request(`http://127.0.0.1${path}`, init));
  const document = await (await fetch("/openapi.json")).json();
  const { valid, errors } = await new Validator().validate(structuredClone(document));
  assert.ok(valid, JSON.stringify(errors));
  return { fetch, document, [Symbol.asyncDispose]: () => stack.disposeAsync() };
}

test("for schemas of every form, requests and responses fit the document", async () => {
  await using api = await serve();
  const { paths, components } = api.document;
  const ajv = new Ajv2020({ strict: false, validateFormats: false });
  const fits = ({ content }, value) =>
    ajv.validate({ ...content["application/json"].schema, components }, value);
  for (const [name, sample] of Object.entries(SAMPLES)) {
    const { requestBody, responses } = paths[`/echo/${name}`].post;
    assert.ok(sample === undefined ? !requestBody?.required : fits(requestBody, sample), name);
    const headers = { "content-type": "application/json" };
    const response = await api.fetch(`/echo/${name}`, {
      method: "POST",
      headers,
      body: JSON.stringify(sample),
    });
    const text = await response.text();
    assert.ok(response.status in responses, `${name}: ${text}`);
    if (sample !== undefined) assert.ok(fits(responses[200], JSON.parse(text)), name);
    if (requestBody !== undefined && name !== "json") assert.ok(!fits(requestBody, 1.5), name);
    const empty = await api.fetch(`/echo/${name}`, { method: "POST" });
    assert.equal(
      empty.status === 400,
      requestBody?.required ?? false,
      `${name} without a body: ${await empty.text()}`,
    );
  }
  assert.deepEqual(paths["/echo/json"].post.responses[200].content["application/json"].schema, {});
  assert.doesNotMatch(JSON.stringify(api.document), /x-type|\$defs|\$schema/);
  assert.deepEqual(Object.keys(components.schemas).filter((name) => name.includes("Address")), ["Address"]);
});

test("each field is described where a request has it", async () => {
  await using api = await serve();
  const { paths, components } = api.document;
  const placesOf = ({ parameters = [], requestBody }) => [
    ...parameters.map((one) =>
      `${one.in} ${one.name}${one.required ? "" : "?"}${
        one.style ? ` ${one.style}` : one.content ? " JSON" : ""
      }`
    ),
    ...Object.keys(requestBody?.content ?? {}).map((type) => `${type}${requestBody.required ? "" : "?"}`),
  ];
  const operations = Object.values(paths).flatMap(Object.values).filter(({ tags }) => tags[0] === "shop");
  assert.deepEqual(Object.fromEntries(operations.map((one) => [one.operationId.slice(5), placesOf(one)])), {
    list: [
      "query owner",
      "query since?",
      "query ids?",
      "query price? deepObject",
      "query sort? JSON",
      "query limit?",
    ],
    place: ["application/json"],
    get: ["path id"],
    remove: ["path id"],
    change: ["path id", "application/json?"],
    pay: ["path id", "path kind", "application/json"],
    address: ["path id", "query notify?", "application/json"],
    attach: ["path id", "application/json", "multipart/form-data"],
    sign: ["path id", "application/octet-stream?"],
    invoice: ["path id"],
    track: ["path id"],
    count: ["application/json"],
  });
  assert.deepEqual(components.schemas.Order.properties.at, { type: "string", format: "date-time" });
  assert.deepEqual(Object.keys(paths["/orders/{id}/invoice"].get.responses[200].content), ["*/*"]);
});

test("the security schemes follow --api_auth, and show none of its paths and addresses", async () => {
  for (
    const [auth, expected] of Object.entries({
      "none": undefined,
      "keys:/etc/inside": ["apiKey", "bearer"],
      "https://inside.example": ["bearer"],
      "keys:/etc/inside, jwks:https://inside.example,none": ["apiKey", "bearer", ""],
      "inside.login": ["apiKey", "bearer", ""],
    })
  ) {
    await using api = await serve(auth);
    const { security, components: { securitySchemes = {} } } = api.document;
    assert.deepEqual(security?.map((one) => Object.keys(one).join()), expected);
    assert.deepEqual(Object.keys(securitySchemes), expected?.filter(Boolean) ?? []);
    assert.doesNotMatch(JSON.stringify(api.document), /inside/);
  }
});

test("a query parameter that may be a text is not described as JSON, which would quote it", async () => {
  const Flat = z.object({ a: z.string() });
  const input = z.object({
    tag: z.union([z.string(), z.array(z.string())]),
    day: z.union([z.date(), z.array(z.date())]),
    owner: z.union([z.string(), Flat]).describe("Whose"),
    size: z.union([z.number(), Flat]),
  });
  @Service("tags")
  class Tags {
    @Method({ input, http: "GET /tags" })
    list(_: unknown) {}
  }
  const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
  await using service = createService(memory).handle(Tags);
  await service.start();
  await using mesh = await connect(memory);
  await using gateway = await testGateway({ mesh, expose: "tags", handlers: [openApiDocument] });
  const { paths } = await (await gateway.fetch(new Request("http://127.0.0.1/openapi.json"))).json();
  const [tag, day, owner, size] = paths["/tags"].get.parameters;
  assert.deepEqual([tag.schema?.anyOf.length, day.schema?.anyOf.length], [2, 2]);
  assert.deepEqual(owner.schema, { type: "string" });
  assert.match(owner.description, /^Whose\n\n.*JSON/);
  assert.ok(size.content["application/json"]);
});

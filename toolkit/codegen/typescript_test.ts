/** The types of a running service, checked by the compiler where a caller uses them. */
// test: slow, on bun
// test: heavy
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { z } from "zod";
import { type Context, definitionOf, type Input, Method, Service, type Throws } from "../../mod.ts";
import { describeEndpoint } from "../../runtime/model/description.ts";
import { protoSources } from "../../runtime/protobuf/print.ts";
import { describeService } from "../../runtime/server/debug.ts";
import { recordOf } from "../../runtime/server/records.ts";
import { SCHEMAS } from "../../tests/fixtures/schemas.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { typeText } from "../cli/view/type.ts";
import { interfaceName, typesFile } from "./typescript.ts";

const Comment = z.object({
  text: z.string(),
  get replies() {
    return z.array(Comment).optional();
  },
});
const Post = z.object({ id: z.string(), state: z.enum(["draft", "public"]), comments: z.array(Comment) });
const List = z.object({ limit: z.int().default(10), "order-by": z.string().optional() });

const errors = {
  Late: { status: "aborted", data: z.object({ at: z.date() }) },
  "no.post": { status: "not_found" },
} as const;

@Service("blog.posts", { version: "1.2.0" })
class Posts {
  @Method({ input: z.object({ id: z.string() }), output: Post, description: "One post */ alert(1) /*" })
  get({ id }: { id: string }): z.infer<typeof Post> {
    return { id, state: "draft", comments: [] };
  }

  @Method({ input: List, output: z.array(Post) })
  list(_: Input<typeof List>): z.infer<typeof Post>[] {
    return [];
  }

  @Method({
    input: z.object({ id: z.string() }),
    output: z.object({ n: z.number(), at: z.date().optional() }),
  })
  async *watch(_: { id: string }) {
    yield { n: 1 };
  }

  @Method({ input: z.string(), output: z.int(), kind: "client" })
  async load(_: AsyncIterable<string>) {
    return await Promise.resolve(1);
  }

  @Method({ input: Comment })
  comment(_: z.infer<typeof Comment>) {}

  @Method({ errors })
  publish(_: void, _ctx: Context & Throws<typeof errors>) {}

  @Method()
  ping() {}
}

const definition = definitionOf(Posts);
const { name, version, endpoints } = recordOf(definition, { id: "1", address: "", metadata: {} });

const USE = `
import { type Mesh, safe } from "../../mod.ts";
import type { BlogPosts } from "./types.ts";
export async function use(mesh: Mesh): Promise<void> {
  const posts = mesh.client<BlogPosts>("blog.posts");
  const { state, comments: [first] } = await posts.get({ id: "1" });
  const known: "draft" | "public" = state;
  first?.replies?.[0]?.replies?.[0]?.text.toUpperCase();
  (await posts.list({}))[0]?.id.toUpperCase();
  await posts.list({ limit: 3, "order-by": "id" });
  for await (const { n, at } of posts.watch({ id: "1" })) n.toFixed(at?.getDay());
  async function* lines() { yield "a"; }
  (await posts.load(lines())).toFixed();
  await posts.comment({ text: "a", replies: [{ text: "b" }] });
  const nothing: void = await posts.ping();
  const { error } = await safe(posts.publish());
  if (error?.type === "Late") error.data.at.getDay();
  else error?.type satisfies "no.post" | undefined;
  // @ts-expect-error: an id is a text
  await posts.get({ id: 1 });
  // @ts-expect-error: there is no such field
  (await posts.get({ id: "1" })).title;
  void [known, nothing];
}
`;

/** Returns what the compiler says about some files. */
async function compile(files: Record<string, string>) {
  const folder = await mkdtemp(join(ROOT, "toolkit", ".scratch-types-"));
  try {
    for (const [name, text] of Object.entries(files)) await writeFile(join(folder, name), text);
    const config = { extends: "../../tsconfig.json", include: ["*.ts"] };
    await writeFile(join(folder, "tsconfig.json"), JSON.stringify(config));
    const tsc = join(ROOT, "node_modules/typescript/bin/tsc");
    return await new Promise<string>((resolve) => {
      execFile(
        "node",
        [tsc, "-p", folder, "--pretty", "false"],
        (_, stdout, stderr) => resolve(stdout + stderr),
      );
    });
  } finally {
    await rm(folder, { recursive: true });
  }
}

/** Describes a service whose methods take and return these schemas. */
function serviceOf(name: string, schemas: Record<string, z.ZodType>, description = "") {
  const methods = Object.entries(schemas).map(([member, schema]) => ({
    name: `S.${member}`,
    member,
    input: schema,
    output: schema,
    description,
    idempotent: false,
  }));
  return {
    name,
    version: description,
    endpoints: methods.map(({ name, member }) => ({
      name,
      metadata: { member },
      request: null,
      response: null,
    })),
    describe: { endpoints: methods.map(describeEndpoint) },
  };
}

test("a caller compiles against the types of a running service, which equal those of the schemas", async () => {
  const text = typesFile([
    { name, version, endpoints, describe: describeService(definition) },
    serviceOf("all", SCHEMAS),
    // These hide types of the language, or have the name of another interface.
    ...["promise", "date", "record", "all.", "日本"].map((name) => serviceOf(name, { at: SCHEMAS.native })),
  ]);
  const checks = Object.keys(SCHEMAS).flatMap((name) => [
    `true satisfies Same<Awaited<ReturnType<All["${name}"]>>, z.output<typeof SCHEMAS["${name}"]>>;`,
    `true satisfies Same<InputOf<All["${name}"]>, z.input<typeof SCHEMAS["${name}"]>>;`,
  ]);
  const same = `import type { z } from "zod";
import type { SCHEMAS } from "../../tests/fixtures/schemas.ts";
import type { All } from "./types.ts";
type Same<A, B> = [A, B] extends [B, A] ? true : false;
type InputOf<F extends (input: any) => unknown> = Parameters<F> extends [] ? void : Parameters<F>[0];
${checks.join("\n")}`;
  const errors = await compile({ "types.ts": text, "use.ts": USE, "same.ts": same });
  assert.equal(errors.replaceAll(/\S*same\.ts\((\d+)/g, (_, line) => checks[line - 6]!), "");
});

test("texts of a service stay texts", () => {
  const odd = "\x1b[31m\x9b\u202e\u2028alert(1) */ *\u200b/";
  const schema = z.object({ [odd]: z.literal(odd) }).meta({ id: odd });
  const text = typesFile([serviceOf(odd, { [odd]: schema }, odd)]);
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
  const text = typesFile([{ name, version, endpoints, describe: null }]);
  assert.match(text, /get\(input: { id\?: string }\): Promise</);
  assert.match(text, /watch\(input: { id\?: string }\): AsyncIterable<{ n\?: number; at\?: unknown }>;/);
  assert.match(text, / {2}ping\(\): Promise<void>;/);
});

test("a method without an output schema may return anything", () => {
  const describe = { endpoints: definition.endpoints.map(describeEndpoint) };
  assert.match(typesFile([{ name, version, endpoints, describe }]), / {2}ping\(\): Promise<any>;/);
});

test("the name of an interface comes from the service's", () => {
  assert.equal(interfaceName("shop.user-orders"), "ShopUserOrders");
  assert.equal(interfaceName("3d.printer"), "_3dPrinter");
});

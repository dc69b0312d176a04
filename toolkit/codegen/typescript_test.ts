/** The types of a running service, checked by the compiler where a caller uses them. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { z } from "zod";
import { definitionOf, type Input, Method, Service } from "../../mod.ts";
import { describeService } from "../../runtime/server/debug.ts";
import { recordOf } from "../../runtime/service/records.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { interfaceName, serviceTypes } from "./typescript.ts";

const Comment = z.object({
  text: z.string(),
  get replies() {
    return z.array(Comment).optional();
  },
});
const Post = z.object({ id: z.string(), state: z.enum(["draft", "public"]), comments: z.array(Comment) });
const List = z.object({ limit: z.int().default(10), "order-by": z.string().optional() });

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

  @Method()
  ping() {}
}

const definition = definitionOf(Posts);
const { name, version, endpoints } = recordOf(definition, { id: "1", address: "", metadata: {} });

const USE = `
import type { Mesh } from "../../mod.ts";
import type { BlogPosts } from "./types.d.ts";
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
  // @ts-expect-error: an id is a text
  await posts.get({ id: 1 });
  // @ts-expect-error: there is no such field
  (await posts.get({ id: "1" })).title;
  void [known, nothing];
}
`;

test("a caller compiles against the types of a running service", async () => {
  const folder = await mkdtemp(join(ROOT, "toolkit", ".scratch-types-"));
  try {
    const text = serviceTypes({ name, version, endpoints, describe: describeService(definition) });
    await writeFile(join(folder, "types.d.ts"), text);
    await writeFile(join(folder, "use.ts"), USE);
    const config = { extends: "../../tsconfig.json", include: ["*.ts"] };
    await writeFile(join(folder, "tsconfig.json"), JSON.stringify(config));
    const tsc = join(ROOT, "node_modules/typescript/bin/tsc");
    const errors = await new Promise<string>((resolve) => {
      execFile(
        "node",
        [tsc, "-p", folder, "--pretty", "false"],
        (_, stdout, stderr) => resolve(stdout + stderr),
      );
    });
    assert.equal(errors, "", text);
  } finally {
    await rm(folder, { recursive: true });
  }
});

test("without schemas, the types come from the record, as for services of Go Micro", () => {
  const text = serviceTypes({ name, version, endpoints, describe: null });
  assert.match(text, /get\(input: { id\?: string }\): Promise</);
  assert.match(text, /watch\(input: { id\?: string }\): AsyncIterable<{ n\?: number; at\?: unknown }>;/);
  assert.match(text, / {2}ping\(\): Promise<void>;/);
});

test("the name of an interface comes from the service's", () => {
  assert.equal(interfaceName("shop.user-orders"), "ShopUserOrders");
  assert.equal(interfaceName("3d.printer"), "_3dPrinter");
});

/** The types of a running service, checked by the compiler where a caller uses them. */
// test: slow, on bun
// test: heavy
import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { describeService } from "../../runtime/server/debug.ts";
import { definition, endpoints, name, serviceOf, version } from "../../tests/fixtures/described_services.ts";
import { SCHEMAS } from "../../tests/fixtures/schemas.ts";
import { typeErrors } from "../../tests/support/type_errors.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { generateTypesFile } from "./typescript.ts";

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
    return await typeErrors(join(folder, "tsconfig.json"));
  } finally {
    await rm(folder, { recursive: true });
  }
}

test("a caller compiles against the types of a running service, which equal those of the schemas", async () => {
  const text = generateTypesFile([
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

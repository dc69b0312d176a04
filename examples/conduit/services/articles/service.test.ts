// The service `articles` alone, with a fake in place of the service `users`.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createService } from "@muon/muon";
import { auth } from "@muon/muon/os";
import { inMemory, replace } from "@muon/muon/testing";
import { Articles, people } from "./service.ts";

const ada = { username: "Ada", bio: null, image: null, following: false };

test("only the author deletes an article", async () => {
  const fake = replace(people, { profiles: () => Promise.resolve({ ada }) });
  await using service = createService({ ...inMemory({ isolated: true }), uses: [fake] }).handle(Articles);
  await service.start();

  async function clientOf(id: string) {
    const token = await service.use(auth).issue({ id });
    return service.client<Articles>("articles", { metadata: { authorization: `Bearer ${token}` } });
  }
  const author = await clientOf("ada");
  const reader = await clientOf("bob");

  const { article } = await author.create({ article: { title: "Tea", description: "How", body: "Boil" } });
  assert.deepEqual(article.author, ada);

  const { slug } = article;
  await assert.rejects(reader.delete({ slug }), { type: "Forbidden" });
  await author.delete({ slug });
  await assert.rejects(reader.get({ slug }), { type: "NotFound" });
});

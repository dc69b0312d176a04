// test: once
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { parseAllDocuments } from "yaml";
import { ROOT } from "../../tools/runtimes.ts";
import { blocksOf } from "../support/snippets.ts";
import { shopFiles } from "../support/tutorial_shop.ts";

test("examples/deploy has the tutorial's shop", async () => {
  for (const [name, text] of Object.entries(await shopFiles())) {
    assert.equal(readFileSync(join(ROOT, "examples/deploy", name), "utf8"), text, name);
  }
});

const documentsOf = (yaml: string) =>
  parseAllDocuments(yaml, { merge: true }).map((document) => document.toJS());

/** Returns `whole` without the keys and items that `excerpt` leaves out. Items with a `name` are matched by it. */
function trimTo(whole: unknown, excerpt: unknown): unknown {
  if (Array.isArray(whole) && Array.isArray(excerpt)) {
    return excerpt.map((item, index) =>
      trimTo(item.name ? whole.find(({ name }) => name === item.name) : whole[index], item)
    );
  }
  if (!(whole instanceof Object && excerpt instanceof Object)) return whole;
  return Object.fromEntries(
    Object.entries(excerpt).map(([key, value]) => [key, trimTo(Reflect.get(whole, key), value)]),
  );
}

function excerptAndFile(guide: string, file: string) {
  const blocks = blocksOf(readFileSync(join(ROOT, "docs/guides", guide), "utf8"));
  const excerpt = blocks.find(({ code }) => code.startsWith(`# An excerpt of ${file}`));
  assert.ok(excerpt, `${guide} has no excerpt of ${file}`);
  return [excerpt.code, readFileSync(join(ROOT, "examples/deploy", file), "utf8")].map(documentsOf);
}

for (const [guide, file] of [["docker.md", "compose.yaml"], ["kubernetes.md", "kubernetes/catalog.yaml"]]) {
  test(`the excerpt of ${file} in ${guide} agrees with examples/deploy`, () => {
    const [excerpt, whole] = excerptAndFile(guide, file);
    assert.deepEqual(trimTo(whole, excerpt), excerpt);
  });
}

test("the gateway's variables in kubernetes.md agree with examples/deploy", () => {
  const [[excerpt], whole] = excerptAndFile("kubernetes.md", "kubernetes/gateway.yaml");
  const [container] = whole.find(({ kind }) => kind === "Deployment").spec.template.spec.containers;
  assert.deepEqual(trimTo(container, excerpt), excerpt);
});

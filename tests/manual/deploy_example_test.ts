// test: once
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { parseAllDocuments } from "yaml";
import { ROOT } from "../../tools/runtimes.ts";
import { blockWith } from "../support/project.ts";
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

async function excerptAndFile(guide: string, file: string) {
  return [
    documentsOf(await blockWith(`docs/guides/${guide}`, `# An excerpt of ${file}`)),
    documentsOf(readFileSync(join(ROOT, "examples/deploy", file), "utf8")),
  ];
}

for (const [guide, file] of [["docker.md", "compose.yaml"], ["kubernetes.md", "kubernetes/catalog.yaml"]]) {
  test(`the excerpt of ${file} in ${guide} agrees with examples/deploy`, async () => {
    const [excerpt, whole] = await excerptAndFile(guide, file);
    assert.deepEqual(trimTo(whole, excerpt), excerpt);
  });
}

test("the gateway's variables in kubernetes.md agree with examples/deploy", async () => {
  const [[excerpt], whole] = await excerptAndFile("kubernetes.md", "kubernetes/gateway.yaml");
  const [container] = whole.find(({ kind }) => kind === "Deployment").spec.template.spec.containers;
  assert.deepEqual(trimTo(container, excerpt), excerpt);
});

// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { deadLinks } from "./dead_links.ts";

/** Returns the dead links of a site in which `docs/a.html` has this content. */
function check(html: string): string[] {
  const files = new Map([["index.html", '<h1 id="muon">muon</h1>'], [
    "docs/a.html",
    `<h2 class="x" id="größe">Größe</h2>${html}`,
  ], ["logo.svg", undefined]]);
  return deadLinks(files, "/muon/");
}

test("links to pages, folders, files and headings are alive, and those to other sites are not checked", () => {
  const links =
    "/muon/ /muon/#muon ./../ ../index.html#muon #gr%C3%B6%C3%9Fe # ../logo.svg https://example.com/x";
  assert.deepEqual(check(links.split(" ").map((link) => `<a href="${link}">x</a>`).join("")), []);
});

test("a link in a block of code is text", () => {
  assert.deepEqual(check('<code>&lt;script src="/page.js"></code>'), []);
});

for (
  const [link, problem] of [
    ["./b.html", "the site has no docs/b.html"],
    ["#size", "docs/a.html has no such heading"],
    ["../#größe", "index.html has no such heading"],
    ["../examples/main.ts", "the site has no examples/main.ts"],
    ["../../index.html", "the site has no ../index.html"],
    ["/index.html", "it is outside of /muon/"],
  ]
) {
  test(`${link} is dead`, () => {
    assert.deepEqual(check(`<a class="x" href="${link}">x</a>`), [
      `docs/a.html links ${link}, but ${problem}`,
    ]);
  });
}

test("a missing image is dead", () => {
  assert.deepEqual(check('<img src="x.png">'), ["docs/a.html links x.png, but the site has no docs/x.png"]);
});

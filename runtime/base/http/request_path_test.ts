import assert from "node:assert/strict";
import { test } from "node:test";
import { pathOfTarget, pathOfUrl } from "./request_path.ts";

test("a request has one path, whichever way it is written", () => {
  for (
    const [target, path] of [
      ["/healthz", "/healthz"],
      ["/healthz?a=http://b/c", "/healthz?a=http://b/c"],
      ["http://other.example/healthz?x", "/healthz?x"],
      ["http://other.example?x=/y", "/?x=/y"],
      ["http://other.example", "/"],
      ["//healthz", "//healthz"],
      ["/?", "/?"],
      ["/a/../healthz", "/healthz"],
      ["/a/%2E%2e/healthz?b=/../c", "/healthz?b=/../c"],
      ["/.well-known/x", "/.well-known/x"],
      ["*", "/*"],
    ] as const
  ) assert.equal(pathOfTarget(target), path, target);
  assert.equal(pathOfUrl("http://a b/healthz"), "/healthz");
  assert.equal(pathOfUrl("/healthz"), "/healthz");
  assert.equal(pathOfUrl("http://other.example"), "/");
  assert.equal(pathOfUrl("http://other.example?x=/healthz"), "/?x=/healthz");
});

/** npm refuses to install muon beside a release that a peer range excludes, even if muon would never load it. */
// test: once
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import semver from "semver";
import manifest from "../../package.json" with { type: "json" };

for (const [name, range] of Object.entries(manifest.peerDependencies)) {
  test(`the peer range of ${name} includes its newest release`, async () => {
    const { stdout } = await promisify(execFile)("npm", ["view", name, "dist-tags.latest"]);
    const newest = stdout.trim();
    assert.ok(
      semver.satisfies(newest, range),
      `Test muon with ${name} ${newest}, then widen "${range}" in package.json`,
    );
  });
}

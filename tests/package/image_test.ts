/** The Dockerfile of `muon new` builds from a clean checkout, and its image serves as another user than root. */
// test: once
// test: installs
// test: posix
// test: very heavy
import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { without } from "../../tools/programs.ts";
import { RUNTIMES } from "../../tools/runtimes.ts";
import { buildImage } from "../support/dockerfiles.ts";
import { Project } from "../support/project.ts";

const WITH_STORE = `import { connect } from "@muon/muon";
import { kv } from "@muon/muon/os";
import * as z from "zod";
await using mesh = await connect();
console.log(await mesh.use(kv("starts", z.number())).update("all", (count = 0) => count + 1));
`;

const SECRETS = [
  ".env",
  ".env.production",
  ".npmrc",
  "key.pem",
  "private/tls.key",
  "shop.jsonl",
  "private/kv.db",
  "kv.db-wal",
];

for (const runtime of RUNTIMES) {
  // Only root can create namespaces, and only root can change to another user.
  test(`the image of a project for ${runtime}`, { skip: without("git", "namespaces") }, async () => {
    await using project = await Project.of("greeter");
    await project.link(["cbor-x"]);
    await project.write("store.ts", WITH_STORE);
    await project.sh(`bun node_modules/@muon/muon/dist/bin/muon.mjs new hello --runtime ${runtime}
      mv store.ts hello && cd hello
      git init -q && git add -A && git -c user.name=test -c user.email=test@example.com commit -qm first
      git clone -q . ../checkout && cd ../checkout
      mkdir private && echo SECRET=1 | tee -a ${SECRETS.join(" ")}`);
    const image = await buildImage(project, join(project.folder, "checkout"));
    assert.deepEqual([...SECRETS, ".git"].filter((name) => existsSync(join(image.root, "app", name))), []);

    await using service = image.run({ env: { MUON_PUBLIC_ADDRESS: "127.0.0.1:0", MUON_LOG_FORMAT: "text" } });
    const [, address] = await service.ready(/public +(?:http:\/\/)?(127\.0\.0\.1:\d+)/);
    assert.match(readFileSync(`/proc/${service.pid}/status`, "utf8"), /^Uid:\s+1000\s/m);
    assert.equal(await (await fetch(`http://${address}/readyz`)).text(), '{"status":"ready"}');
    const headers = { "content-type": "application/json" };
    const response = await fetch(`http://${address}/hello/hello`, {
      method: "POST",
      headers,
      body: '{"name":"Ann"}',
    });
    assert.deepEqual(await response.json(), { greeting: "Hello Ann" });
    assert.equal(await service.stop("SIGTERM"), 0, service.stderr);
    assert.doesNotMatch(service.stderr, /warn|error|denied|download/i);

    for (const count of ["1\n", "2\n"]) {
      await using script = image.run({ args: ["store.ts"], env: { MUON_NAMESPACE: "hello" } });
      assert.equal(await script.exited, 0, script.stderr);
      assert.equal(script.stdout, count);
    }
  });
}

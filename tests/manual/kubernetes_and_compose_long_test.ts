/** The guides to Docker and Kubernetes, with `examples/deploy` and the Dockerfile of `muon new`. */
// test: once
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { pathOf, without } from "../../tools/programs.ts";
import { ROOT, runCommand } from "../../tools/runtimes.ts";
import { fromConda, installed } from "../../tools/servers/install.ts";
import { KUBECTL } from "../../tools/servers/kubernetes.ts";
import { buildImage } from "../support/dockerfiles.ts";
import { POD_NETWORK } from "../support/kubelet.ts";
import { spawnProgram } from "../support/processes.ts";
import { blockWith, Project } from "../support/project.ts";

const MUON = "bun node_modules/@muon/muon/dist/bin/muon.mjs";
const EXAMPLE = join(ROOT, "examples/deploy");

describe(
  "the guides to containers",
  { skip: without("kubernetes", "etcd", "postgres", "namespaces") },
  () => {
    let project: Project;
    before(async () => {
      // Nothing can be downloaded in the network namespace.
      installed("kubernetes");
      fromConda(KUBECTL);
      project = await Project.of("greeter");
      await project.link(["cbor-x"]);
      const steps = await blockWith("examples/deploy/README.md", "muon new");
      await project.sh(steps.replace("npx muon", MUON).replace("/path/to/muon", ROOT));
    });
    after(() => project?.[Symbol.asyncDispose]());

    async function follow(section: string, name: string): Promise<void> {
      const { root } = await buildImage(project, join(project.folder, name));
      const words = [section, project.parent, name, root];
      const { file, args, env } = runCommand("node", "tests/fixtures/container_guides.ts", words);
      const network = `ip link set lo up && ip address add ${POD_NETWORK}.1/24 dev lo && exec "$@"`;
      await using run = spawnProgram(pathOf("namespaces"), {
        args: ["-n", "sh", "-c", network, "sh", file, ...args],
        env,
      });
      assert.equal(await run.exited, 0, run.stderr);
    }

    test("the shop runs as compose.yaml says", () => follow("compose", "shop"));

    test("the shop survives a late database, and a rolling update under load loses no order", () =>
      follow("shop", "shop"));

    test("a project of muon new reaches three replicas when only names change", async () => {
      const guide = readFileSync(join(ROOT, "docs/guides/kubernetes.md"), "utf8");
      const names = [...guide.matchAll(/^\| `([\w.,]+)`.*\| `([\w.]+)` +\|$/gm)];
      assert.equal(names.length, 4);
      // The test's requests have the example's domain.
      const replacements = [
        ...names.map(([, old, now]) => `s/${old}/${now}/g`),
        "s/hello.example/shop.example/",
      ];
      await project.sh(`${MUON} new hello --runtime deno && cd hello
      cp -R '${EXAMPLE}/gateway.ts' '${EXAMPLE}/kubernetes' . && deno install && deno add npm:postgres
      cd kubernetes && rm orders.yaml && mv catalog.yaml hello.yaml
      sed -i 's/ orders.yaml,//; ${replacements.join("; ")}' *.yaml`);
      await follow("own", "hello");
    });
  },
);

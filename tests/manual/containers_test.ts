/**
 * The shop of docs/guides/docker.md works as the guide says. There is no Docker here: its containers are
 * network namespaces, each with its own loopback and address, in which the commands of its Dockerfile and its compose.yaml
 * run. The name `nats` is replaced by the server's address, which is the work of Docker's DNS.
 */
// test: once
// test: very heavy
import assert from "node:assert/strict";
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { after, before, describe, test } from "node:test";
import { parse } from "yaml";
import { without } from "../../tools/programs.ts";
import { binaryOf, ROOT } from "../../tools/runtimes.ts";
import type { Spawned } from "../support/processes.ts";
import { type Namespace, Network } from "../support/namespace.ts";
import { snippetsOf } from "../support/snippets.ts";

interface Container {
  readonly command: string;
  readonly namespace: Namespace;
  readonly address: string;
  process?: Spawned;
}

describe("four services in containers", { skip: without("namespaces", "nats") }, () => {
  // Inside the tree, so that the services find the package.
  const app = join(ROOT, "tests", `.scratch-containers-${process.pid}`);
  const containers = new Map<string, Container>();
  let network: Network;
  let data: string;
  let env: Record<string, string>;

  before(async () => {
    const page = await readFile(join(ROOT, "docs", "guides", "docker.md"), "utf8");
    const guide = page.slice(page.indexOf("## Run four services with Compose"));
    await mkdir(app);
    for (const { file, code } of snippetsOf(guide)) await writeFile(join(app, file!), code);
    data = await mkdtemp(join(tmpdir(), "muon-containers-"));
    network = await Network.open();
    const { services } = parse(block(guide, "yaml")) as {
      services: Record<string, { readonly command: string }>;
    };
    for (const [name, { command }] of Object.entries(services)) {
      containers.set(name, { command, ...await network.join() });
    }
    env = Object.fromEntries(
      [...block(guide, "dockerfile").matchAll(/^ENV (\w+)=(.*)$/gm)]
        .map(([, name, value]) => [name, value!.replace("//nats:", `//${containers.get("nats")!.address}:`)]),
    );
    for (const name of containers.keys()) start(name);
  });
  after(async () => {
    for (const { process } of containers.values()) await process?.[Symbol.asyncDispose]();
    await network?.[Symbol.asyncDispose]();
    for (const folder of [app, data]) await rm(folder, { recursive: true, force: true });
  });

  /** Starts a container, as `docker compose start` does. */
  function start(name: string): Spawned {
    const container = containers.get(name)!;
    const args = container.command.split(" ");
    return container.process = name === "nats"
      ? container.namespace.spawn("nats-server", { args: args.map((arg) => arg.replace("/data", data)) })
      : container.namespace.spawn(binaryOf("deno"), { args, env, cwd: app });
  }

  /** What `docker compose run --rm orders run -A buy.ts` prints. */
  async function buy(): Promise<string> {
    const { namespace } = containers.get("orders")!;
    await using program = namespace.spawn(binaryOf("deno"), { args: ["run", "-A", "buy.ts"], env, cwd: app });
    assert.equal(await program.exited, 0, `${program.stderr}\n${processOf("orders").stderr}`);
    return program.stdout;
  }

  const processOf = (name: string) => containers.get(name)!.process!;

  test("find and call each other, and receive each other's events", async () => {
    for (const name of ["prices", "orders", "mailer", "reports"]) {
      await processOf(name).ready(new RegExp(`address +${containers.get(name)!.address}:8080`));
    }
    assert.equal(await buy(), "ordered tea for 8\n");
    await processOf("mailer").ready(/mail about tea to ann@example\.com/);
    await processOf("reports").ready(/revenue 8/);
  });

  test("lose no event while a container is down", async () => {
    await processOf("mailer").stop("SIGKILL");
    assert.equal(await buy(), "ordered tea for 8\n");
    await start("mailer").ready(/mail about tea to ann@example\.com/);
  });

  test("go on after the NATS server was killed and started again", async () => {
    await processOf("nats").stop("SIGKILL");
    await processOf("orders").ready(/connection to NATS is lost/);
    start("nats");
    for (const name of containers.keys()) {
      if (name !== "nats") await processOf(name).ready(/connected to NATS again/);
    }
    assert.equal(await buy(), "ordered tea for 8\n");
    await processOf("reports").ready(/revenue 24/);
    await processOf("reports").stop();
    await start("reports").ready(/revenue 24/);
  });
});

/** Returns the first block of a language in a page. */
function block(page: string, language: string): string {
  return new RegExp(`^\`\`\`${language}\\n([^]*?)^\`\`\``, "m").exec(page)![1]!;
}

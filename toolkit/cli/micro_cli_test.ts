/** Compares `contributing/micro_cli.md` with the help text of Go Micro's `micro`, and tries each of its rows. */
// test: heavy
import assert from "node:assert/strict";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { Hono } from "hono";
import { createService } from "../../mod.ts";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../../tests/fixtures/tls.ts";
import { runMuon, startMuon } from "../../tests/support/command.ts";
import { type NotesWorld, startNotes } from "../../tests/support/notes.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { freePort } from "../sidecar/program.ts";
import { findCommand } from "./commands.ts";
import { defineWeb } from "../../web/site/mod.ts";

const read = (path: string) => readFileSync(join(ROOT, path), "utf8");
const rows = read("contributing/micro_cli.md").split("\n").filter((line) => /^\| `(?!micro`)/.test(line))
  .map((line) => line.replaceAll("`", "").split("|").slice(1, -1).map((cell) => cell.trim()));
const commands = rows.filter(([name]) => !name!.startsWith("-"));
const flags = rows.filter(([, variable]) => variable!.startsWith("MICRO_"));

let world: NotesWorld;
const file = (name: string) => join(world.folder, name);
before(async () => {
  world = await startNotes();
  for (const [name, pem] of Object.entries({ CA_CERT, SERVER_CERT, SERVER_KEY })) {
    writeFileSync(file(name), pem);
  }
});
after(() => world[Symbol.asyncDispose]());

test("the tables have each line of micro's help, in its order", () => {
  const lines = read("tests/fixtures/micro_help.txt").split("COMMANDS:")[1]!.split("\n").filter((line) =>
    /^ +\S/.test(line)
  );
  assert.deepEqual(rows.map(([name]) => name), lines.map((line) => /[\w-]+(?:, [\w-]+)?/.exec(line)![0]));
  assert.deepEqual(
    flags.map(([, variable]) => variable),
    lines.flatMap((line) => /\[\$(\w+)\]/.exec(line)?.[1] ?? []),
  );
});

test("each command exists, and has --help and -h", async () => {
  for (const [, line] of commands) {
    const { name } = findCommand(line!.replace("registry ", "").split(" ")[1]!)!;
    for (const flag of ["--help", "-h"]) {
      assert.match(await runMuon(`${line!.slice(5)} ${flag}`), new RegExp(`^muon ${name}\\b`));
    }
  }
});

test("a flag that a command does not use gives one line, and the command runs", async () => {
  const list = await runMuon("list", world);
  for (const [flag, , users] of flags.filter(([, , users]) => !/all|list/.test(users!))) {
    const [note, ...rest] =
      (await runMuon(`${flag} ${flag!.startsWith("--enable") ? "" : "api"} list`, world)).split("\n");
    assert.match(note!, new RegExp(`^${flag} has no effect on muon list: \\w`));
    assert.equal(rest.join("\n"), list);
    for (const name of users!.split(", ")) {
      assert.ok((await runMuon(`help ${name}`)).includes(`  ${flag} `));
    }
  }
});

for (const form of ["flag", "variable"]) {
  test(`each ${form} has its effect`, async () => {
    const tried = new Set<string>();
    /** Starts a command with settings, spelled as in the table. */
    const start = (command: string, settings: Record<string, string>) => {
      const written = Object.entries(settings).map(([name, value]) => {
        const [flag, variable] = flags.find(([flag]) => flag === `--${name}`)!;
        tried.add(flag!);
        return [form === "flag" ? flag! : variable!, value];
      });
      return form === "flag"
        ? startMuon(`${written.map((pair) => `'${pair.join("=")}'`).join(" ")} ${command}`, world)
        : startMuon(command, { ...world, env: Object.fromEntries(written) });
    };
    const prints = async (command: string, settings: Record<string, string>, pattern: RegExp) => {
      await using muon = start(command, settings);
      await muon.printed(pattern);
    };
    const origin = "https://shop.example";
    const assertCalls = async (url: string) => {
      const response = await fetch(url, {
        method: "POST",
        headers: { origin, "content-type": "application/json" },
        body: `{"id":1}`,
      });
      assert.deepEqual([await response.json(), response.headers.get("access-control-allow-origin")], [{
        text: "note 1",
      }, origin]);
    };

    const api_address = `127.0.0.1:${await freePort()}`;
    await using api = start("api --expose acme.*", {
      api_address,
      api_cors: origin,
      api_namespace: "acme",
      enable_stats: "true",
    });
    await api.printed(/muon api on/);
    await assertCalls(`http://${api_address}/notes/get`);
    assert.match(await (await fetch(`http://${api_address}/stats`)).text(), /"200":1/);
    await prints("api", { api_handler: "event" }, /Which topics/);

    const sidecar_address = `127.0.0.1:${await freePort()}`;
    await using sidecar = start("sidecar", {
      sidecar_address,
      sidecar_cors: origin,
      server_name: "py",
      server_version: "1.1.0",
      server_id: "one",
      server_address: api_address,
      server_advertise: "localhost:9",
      server_metadata: "zone=a",
    });
    await sidecar.printed(/ready/);
    await assertCalls(`http://${sidecar_address}/acme.notes/get`);
    await prints("get py", {}, /py 1\.1\.0[^]* one +localhost:9 +connect +zone=a/);
    await prints("sidecar", { register_ttl: "10", register_interval: "6" }, /6000 ms and 10000 ms/);

    await using secure = start("sidecar --sidecar_address :0", {
      enable_tls: "true",
      tls_cert_file: file("SERVER_CERT"),
      tls_key_file: file("SERVER_KEY"),
    });
    const proxy_address = await secure.printed(/https:\S+/);
    await prints(`list --registry_address '${file("empty")}' --tls_ca_file '${file("CA_CERT")}'`, {
      proxy_address,
    }, /acme.notes/);

    await prints("list", { registry: "memory" }, /memory/);
    await prints("list", { registry_address: file("empty") }, /Nothing is registered/);
    await prints("publish review.scored", { broker: "memory" }, /taken by 0/);
    await prints("publish a", { broker_address: file(`${form}.db`) }, /taken by/);
    assert.ok(existsSync(file(`${form}.db`)));
    await prints("call acme.notes get id=1 --why", { selector: "roundrobin" }, /picked by roundrobin/);
    await prints(
      "call acme.notes get id=1",
      { transport: "http", transport_address: "a:1" },
      /transport "http" takes no address/,
    );

    await prints(
      "sidecar --sidecar_address :0",
      { register_ttl: "0", register_interval: "0" },
      /ready|muon sidecar on/,
    );

    const web_address = `127.0.0.1:${await freePort()}`;
    const site = defineWeb({ app: new Hono().get("/cart", (c) => c.text("empty")), cors: [origin] });
    await using app = createService({ ...world.code, name: "acme.web.shop", web: site, publicAddress: ":0" });
    await app.start();
    await using web = start("web", { web_address, web_namespace: "acme.web", web_cors: origin });
    await web.printed(new RegExp(`muon web on http://${web_address}`));
    const cart = await fetch(`http://${web_address}/shop/cart`, { headers: { origin } });
    assert.deepEqual([await cart.text(), cart.headers.get("access-control-allow-origin")], ["empty", origin]);
    assert.deepEqual(tried, new Set(flags.map(([flag]) => flag)));
  });
}

/** docs/tutorial.md as one shell script, from the packed package. Only its optional last step uses Deno. */
// test: installs
// test: once
// test: very heavy
// test: posix
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { without } from "../../tools/programs.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { freePorts } from "../../tools/servers/server.ts";
import { builtPackage } from "../support/package.ts";
import { Project } from "../support/project.ts";
import { blocksOf } from "../support/snippets.ts";

// A reader is slower than a process starts. So `prints` repeats a command until the output is that of the page.
const PRELUDE = `shopt -s expand_aliases
trap 'kill $(jobs -p) 2> /dev/null || true' EXIT
prints() {
  for _ in $(seq 150); do
    actual=$(eval "$1") || true
    if [ "$actual" = "$2" ]; then return; fi
    sleep 0.2
  done
  echo "$1 prints: $actual" >&2
  exit 1
}`;

const quoted = (text) => `'${text.replaceAll("'", "'\\''")}'`;

/** Returns the commands that a reader types for a block, and the waits between them. */
function commandsOf({ language, code, path }) {
  if (path !== undefined) {
    const save = `printf %s ${quoted(code)} > ${path}`;
    if (path === "gateway.ts") return [save, "kill $DEV", "wait"];
    const [, version] = /@Service\("orders".* version: "(.+?)"/.exec(code) ?? [];
    const versions = String.raw`muon get orders | grep -o '^orders [0-9.]*'`;
    return version === undefined ? [save] : [save, `prints ${quoted(versions)} 'orders ${version}'`];
  }
  if (code === "muon dev\n") return ["muon dev &", "DEV=$!", "prints 'muon list | xargs' 'catalog shop'"];
  if (language === "sh") {
    // The page offers Deno's runner, too.
    const withDeno = "$& && deno test -A --sanitize-ops --sanitize-resources shop_test.ts";
    return [
      code.replace("bun test shop_test.ts", withDeno).replace(/^muon doctor$/m, "prints '$& >&2; echo $?' 0"),
    ];
  }
  if (language !== "console") return [];
  return code.split(/^\$ /m).slice(1).map((step) => {
    const [command, ...output] = step.trimEnd().split("\n");
    return output.length === 0 ? command : `prints ${quoted(command)} ${quoted(output.join("\n"))}`;
  });
}

test(
  "docs/tutorial.md leads from muon new to binaries on gossip, as printed",
  { skip: without("bash", "curl") },
  async () => {
    const [api, web] = await freePorts(2);
    const page = await readFile(join(ROOT, "docs/tutorial.md"), "utf8");
    const commands = blocksOf(
      page.replaceAll("localhost:8080", `127.0.0.1:${api}`)
        // Use the package that is built already. `first_hour_test.ts` runs this command as it is.
        .replace("bun /path/to/muon/tools/new.ts", "bunx --bun muon new"),
    ).flatMap(commandsOf);
    assert.ok(commands.length > 40);

    await using project = await Project.of("greeter");
    await project.sh(`npm install "${(await builtPackage()).tarball}" zod`);
    await project.write("tutorial.sh", [PRELUDE, ...commands].join("\n"));
    const env = { MUON_API_ADDRESS: `127.0.0.1:${api}`, MUON_WEB_ADDRESS: `127.0.0.1:${web}` };
    const printed = await project.sh("bash -e tutorial.sh", { env });
    assert.match(printed, /waiting/, "muon workflows lists the run that waits for its payment");
    assert.equal(await project.sh(`"${join(ROOT, "node_modules", ".bin", "tsc")}" -p shop`), "");
  },
);

/** Bun and Deno do not enforce peer ranges, so muon refuses an older package itself. */
// test: once
// test: installs
// test: posix
// test: very heavy
import assert from "node:assert/strict";
import { cp } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { fromNpm } from "../../tools/servers/install.ts";
import { Project } from "../support/project.ts";

const project = await Project.of("greeter");
after(() => project[Symbol.asyncDispose]());
before(async () => {
  await project.link([]);
  // The `exports` of croner hide its manifest.
  await cp(join(fromNpm("croner@10.0.1"), "croner"), join(project.folder, "node_modules/croner"), {
    recursive: true,
  });
  await project.write("bun.lock", "{}");
  await project.write("package.json", `{ "type": "module", "dependencies": { "@muon/muon": "*" } }`);
  await project.write(
    "main.ts",
    `import { createService, Service, SILENT } from "@muon/muon";
    import { Every } from "@muon/muon/os";
    import { inMemory } from "@muon/muon/testing";
    @Service("reports") class Reports { @Every("0 0 12 * * ?") send() {} }
    const options = { ...inMemory(), log: SILENT };
    await using service = createService(options).handle(Reports);
    console.log(await service.start().then(() => "started", (error) => error.message));`,
  );
}, { timeout: 300_000 });

for (
  const [way, command] of Object.entries({
    "Deno": "deno run -A main.ts",
    "Deno without the permission to read": "deno run --allow-net --allow-sys --allow-env --no-prompt main.ts",
    "Bun": "bun main.ts",
    "a Bun binary": "bun build --compile main.ts --outfile ../program > /dev/null && cd .. && ./program",
    "Node": "esbuild main.ts --target=node26 --outfile=main.js && node main.js",
  })
) {
  test(`${way}: an older croner fails the start, and the error names the needed one`, async () => {
    assert.match(
      await project.sh(command),
      /A cron expression needs croner 11\.0\.0 or later, but 10\.0\.1 is installed\. Run: .* croner@11 /,
    );
  });
}

test("an older protobuf-es is refused where a message is declared", async () => {
  await using project = await Project.of("greeter");
  await project.link([]);
  const path = "@bufbuild/protobuf";
  await cp(join(fromNpm(`${path}@2.16.0`), path), join(project.folder, "node_modules", path), {
    recursive: true,
  });
  await project.write(
    "main.js",
    `import { StructSchema } from "@bufbuild/protobuf/wkt";
    import { message } from "@muon/muon/protobuf";
    message(StructSchema);`,
  );
  await assert.rejects(
    project.sh("bun main.js"),
    /google\.protobuf\.Struct needs @bufbuild\/protobuf 2\.17\.0 or later/,
  );
});

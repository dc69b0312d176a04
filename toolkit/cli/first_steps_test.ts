/** The output of the commands that need real files and processes. */
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { assertGolden, runMuon, startMuon } from "../../tests/support/command.ts";
import { startNotes } from "../../tests/support/notes.ts";
import { ROOT, RUNTIMES } from "../../tools/runtimes.ts";

test("the output of muon new, dev and subscribe", async () => {
  await using world = await startNotes();
  using _ = { [Symbol.dispose]: () => process.chdir(ROOT) };
  process.chdir(world.folder);
  let text = `$ muon dev\n${await runMuon("dev", world)}\n`;
  for (const line of [...RUNTIMES.map((name) => `new on-${name} --runtime ${name}`), "new hello --json"]) {
    text += `$ muon ${line}\n${await runMuon(line)}\n`;
  }

  process.chdir(join(ROOT, "examples", "greeter"));
  const places = `--registry_address '${world.code.registryAddress}' --broker memory`;
  await using dev = startMuon(`dev main.ts ${places} --web_address :0 --api_address :0`);
  await dev.printed(/web +http/);
  text += `$ muon dev main.ts\n${dev.output.replace(/\d+ ms/, "177 ms").replaceAll(/:\d+/g, ":49152")}\n`;

  await using subscriber = startMuon("subscribe news --first 1", world);
  await subscriber.printed(/Waiting/);
  await world.mesh.publish("news", { id: 1 });
  await subscriber.exited;
  assertGolden("first_steps", `${text}$ muon subscribe news --first 1\n${subscriber.output}`);
});

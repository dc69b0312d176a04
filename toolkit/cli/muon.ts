#!/usr/bin/env node
/**
 * The entry point of the `muon` executable.
 *
 * @module
 */

import process from "node:process";

// Check the Node version before importing anything else: an older Node cannot load the other modules, and would not say
// why.
const isNode = !("Deno" in globalThis) && !("Bun" in globalThis);
if (isNode && parseInt(process.versions.node) < 26) {
  process.stderr.write(
    `error  muon needs Node 26 or later, and this is Node ${process.versions.node}\n` +
      `    → install a newer Node, or put "bun" or "deno run -A" before ${process.argv[1]}\n`,
  );
  process.exit(2);
}
const [{ main }, { createTerminalIo }, { commandSystem }] = await Promise.all([
  import("./main.ts"),
  import("./internal/terminal.ts"),
  import("./internal/command_system.ts"),
]);
// Keep the process alive with a timer. Watching a registry does not do that, so Node would exit while a command waits.
setInterval(() => {}, 2 ** 30);
process.exit(await main(process.argv.slice(2), createTerminalIo(), { system: await commandSystem() }));

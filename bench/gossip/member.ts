/**
 * A member of a ring. It prints each change with its time, and reads commands: `register <id>`, `cpu <label>`.
 *
 *   member.ts <id> [seed]
 */
import process from "node:process";
import { createInterface } from "node:readline";
import { startMember } from "../../tests/support/gossip.ts";

const [id, ...seeds] = process.argv.slice(2);
const registry = await startMember({ seeds });
const register = (name: string) => {
  const nodes = [{ id: name, address: "127.0.0.1:1", metadata: {} }];
  return registry.register({ name, version: "1", metadata: {}, endpoints: [], nodes }, { ttl: 3_600_000 });
};

void (async () => {
  for await (const event of registry.watch()) {
    if (event.type !== "sync") console.log(`${event.type} ${event.service.name} ${Date.now()}`);
  }
})();
await register(id!);
console.log(`ready ${registry.address}`);
for await (const line of createInterface({ input: process.stdin })) {
  const [command, argument] = line.split(" ");
  const { user, system } = process.cpuUsage();
  if (command === "cpu") console.log(`${line} ${user + system}`);
  else await register(argument!);
}

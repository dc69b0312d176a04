/** `muon types` */
import { interfaceName, serviceTypes } from "../../codegen/typescript.ts";
import { CommandError, defineCommand } from "../command.ts";
import { writeNote } from "../errors.ts";
import { describeRecord } from "../nodes.ts";
import { OUT_FLAG, writeOutput } from "../output_file.ts";
import { recordsNamed } from "../services.ts";

export default defineCommand({
  summary: "Writes the TypeScript types of running services, for callers without their source",
  usage: "[SERVICE…]",
  words: ["service"],
  examples: ["types shop.orders", "types shop.orders shop.users --out shop.d.ts"],
  details:
    'A caller writes  mesh.client<ShopOrders>("shop.orders").  Without a name it writes those of all services.',
  flags: OUT_FLAG,
  needs: "mesh",
  async run(io, line) {
    const records = await recordsNamed(await line.registry(), line.words, io.signal);
    const [first] = records;
    if (first === undefined) {
      throw new CommandError("No service is running, so there are no types to write", {
        next: "muon doctor",
      });
    }
    const described = await Promise.all(records.map((record) => describeRecord(line, record, io.signal)));
    const parts = described.map(serviceTypes);
    for (const { name } of described.filter(({ describe }) => describe === null)) {
      writeNote(
        io,
        `No node of ${name} sent its schemas, so its types may be incomplete`,
        `muon health ${name}`,
      );
    }
    const usage = `//   mesh.client<${interfaceName(first.name)}>(${JSON.stringify(first.name)})\n`;
    await writeOutput(
      io,
      `// Types of running services, written by muon types.\n${usage}\n${parts.join("\n")}`,
      line.flags.out,
    );
    return 0;
  },
});

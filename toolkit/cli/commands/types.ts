/** `muon types` */
import { generateTypesFile } from "../../codegen/typescript.ts";
import { CommandError, defineCommand } from "../command.ts";
import { writeNote } from "../internal/errors.ts";
import { describedServices } from "../internal/described_services.ts";
import { OUT_FLAG, writeOutput } from "../internal/output_file.ts";

export default defineCommand({
  summary: "Writes the TypeScript types of services, for callers without their source",
  usage: "[SERVICE|FILE…]",
  words: ["service"],
  examples: ["types shop.orders", "types orders.ts", "types shop.orders shop.users --out shop.d.ts"],
  details:
    'A caller writes  mesh.client<ShopOrders>("shop.orders").  Without a name it writes those of all services.',
  flags: OUT_FLAG,
  needs: "mesh",
  async run(io, commandLine) {
    const describedRecords = await describedServices(io, commandLine);
    const uniqueServices = [...new Map(describedRecords.map((service) => [service.name, service])).values()];
    if (uniqueServices.length === 0) {
      throw new CommandError("No service is running, so there are no types to write", {
        next: "muon doctor",
      });
    }
    for (
      const { name } of uniqueServices.filter(({ describe: serviceDescription }) =>
        serviceDescription === null
      )
    ) {
      writeNote(
        io,
        `No node of ${name} sent its schemas, so its types may be incomplete`,
        `muon health ${name}`,
      );
    }
    for (const { name, nodes, endpoints } of uniqueServices) {
      if (endpoints.length > 0 || nodes[0]?.metadata.sidecar === undefined) continue;
      writeNote(
        io,
        `The methods of ${name} are not known`,
        "start its sidecar with --sidecar_describe openapi.json",
      );
    }
    await writeOutput(io, generateTypesFile(uniqueServices), commandLine.flags.out);
    return 0;
  },
});

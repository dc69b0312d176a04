/** `muon openapi` */
import { exposureOf } from "../../exposure.ts";
import { openApi } from "../../gateway/handlers/openapi.ts";
import { Routes } from "../../gateway/routes.ts";
import { CommandError, defineCommand } from "../command.ts";
import { describeRecord } from "../nodes.ts";
import { OUT_FLAG, writeOutput } from "../output_file.ts";
import { allServices, findService } from "../services.ts";

export default defineCommand({
  summary: "Describes the REST API of running services in OpenAPI 3.1",
  usage: "[SERVICE…]",
  words: ["service"],
  examples: ["openapi", "openapi shop.orders --out openapi.json"],
  details:
    "It has all methods of the services that are named; without a name, those that declare http. muon api serves\n" +
    "the same at /openapi.json for what it exposes.",
  flags: OUT_FLAG,
  needs: "mesh",
  async run(io, line) {
    const registry = await line.registry();
    // Names the nearest service if one is not there.
    for (const name of line.words) await findService(registry, name, io.signal);
    const records = (await allServices(registry, io.signal)).flatMap((service) => service.records);
    const { methods } = new Routes({ records }, { exposure: exposureOf(line.words.join(",")) });
    const chosen = line.words.length === 0
      ? methods
      : methods.filter(({ service }) => line.words.includes(service));
    if (chosen.length === 0 && line.words.length > 0) {
      throw new CommandError(`No method of ${line.words.join(", ")} can be served over HTTP`, {
        next: `muon get ${line.words[0]}`,
      });
    }
    if (chosen.length === 0) {
      throw new CommandError("No method declares a route", { next: "name a service: muon openapi SERVICE" });
    }
    const describe = async (record: typeof records[number]) =>
      (await describeRecord(line, record, io.signal)).describe ?? undefined;
    const document = await openApi({ methods: chosen, catalog: { describe } });
    await writeOutput(io, `${JSON.stringify(document, undefined, io.json ? 0 : 2)}\n`, line.flags.out);
    return 0;
  },
});

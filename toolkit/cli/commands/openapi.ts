/** `muon openapi` */
import { exposureOf } from "../../../web/routing/exposure.ts";
import { buildOpenApiDocument } from "../../../web/openapi/openapi.ts";
import { Routes } from "../../../web/routing/routes.ts";
import { CommandError, defineCommand } from "../command.ts";
import { describedServices } from "../internal/described_services.ts";
import { OUT_FLAG, writeOutput } from "../internal/output_file.ts";
import { escapeControlCharacters } from "../../../runtime/base/log/control_characters.ts";

export default defineCommand({
  summary: "Describes the REST API of services in OpenAPI 3.1",
  usage: "[SERVICE|FILE…]",
  words: ["service"],
  examples: ["openapi", "openapi orders.ts", "openapi shop.orders --out openapi.json"],
  details:
    "It has all methods of the services that are named; without a name, those that declare http. muon api serves\n" +
    "the same at /openapi.json for what it exposes.",
  flags: {
    ...OUT_FLAG,
    api_auth: { type: "string", help: "The --api_auth of muon api, for the security schemes" },
  },
  needs: "mesh",
  async run(io, commandLine) {
    const records = await describedServices(io, commandLine);
    const routes = new Routes({ records }, {
      exposure: exposureOf(commandLine.words.length > 0 ? "*" : ""),
    });
    const { methods: exposedMethods } = routes;
    if (exposedMethods.length === 0 && commandLine.words.length > 0) {
      throw new CommandError(`No method of ${commandLine.words.join(", ")} can be served over HTTP`, {
        next: `muon get ${records[0]?.name ?? "SERVICE"}`,
      });
    }
    if (exposedMethods.length === 0) {
      throw new CommandError("No method declares a route", { next: "name a service: muon openapi SERVICE" });
    }
    const describeRecord = (record: unknown) =>
      Promise.resolve(records.find((candidate) => candidate === record)?.describe ?? undefined);
    const openApiDocument = await buildOpenApiDocument({ routes, catalog: { describe: describeRecord } }, {
      auth: commandLine.flags.api_auth,
    });
    await writeOutput(
      io,
      `${escapeControlCharacters(JSON.stringify(openApiDocument, undefined, io.json ? 0 : 2))}\n`,
      commandLine.flags.out,
    );
    return 0;
  },
});

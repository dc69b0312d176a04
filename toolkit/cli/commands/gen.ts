/** `muon gen` */
import { statSync } from "node:fs";
import { dirname, join } from "node:path";
import { buf, commandOf } from "../../codegen/buf.ts";
import { createPlugin, loadPackages } from "../../codegen/protoc_plugin.ts";
import { defineCommand, wrongUse } from "../command.ts";
import { writeOutput } from "../output_file.ts";
import { jsonLine } from "../view/json.ts";
import { pathExists } from "../local_file.ts";

const OPTIONS = "target=ts,import_extension=ts";

/** The files that `buf build` prints as JSON. */
type Image = { file: { name: string; bufExtension?: { isImport?: boolean } }[] };

export default defineCommand({
  summary: "Generates typed services and clients from .proto files",
  usage: "[FOLDER]",
  words: ["any"],
  examples: ["gen", "gen api --out src/gen"],
  details:
    "For shop.proto, it writes the messages to shop_pb.ts and the services to shop_muon.ts. The default folder\n" +
    "is proto, or the current one. It needs the packages @bufbuild/buf and @bufbuild/protoc-gen-es.",
  flags: { out: { type: "string", help: "Folder for the generated files (default: FOLDER)" } },
  needs: "nothing",
  async run(io, line) {
    const [folder = pathExists("proto") ? "proto" : ".", extra] = line.words;
    if (extra !== undefined) throw wrongUse(`gen takes one folder, but also got ${extra}`, "muon help gen");
    if (!pathExists(folder)) throw wrongUse(`There is no folder ${folder}`, "muon help gen");
    if (!statSync(folder).isDirectory()) {
      throw wrongUse("gen takes a folder, not a file", `muon gen ${dirname(folder)}`);
    }
    const { out = folder } = line.flags;
    const packages = join(folder, "node_modules");
    const input = [`${folder}#format=dir`, ...pathExists(packages) ? ["--exclude-path", packages] : []];
    const how = {
      signal: io.signal,
      next: `check the .proto files in ${folder}; imports are relative to that folder`,
    };

    // Without erasable_syntax, the code has enums, which Node cannot run.
    const plugin = {
      local: commandOf("protoc-gen-es"),
      out,
      opt: `${OPTIONS},erasable_syntax=true`,
      strategy: "all",
    };
    const template = JSON.stringify({ version: "v2", plugins: [plugin] });
    const image: Image = JSON.parse(await buf(["build", ...input, "--output", "-#format=json"], how));
    await buf(["generate", ...input, "--include-imports", "--template", template], how);

    const own = image.file.filter(({ bufExtension }) => !bufExtension?.isImport).map(({ name }) => name);
    const services = generateServices(image, own);
    for (const { name, content } of services) await writeOutput(io, content, join(out, name));
    const written = [
      ...own.map((name) => name.replace(/\.proto$/, "_pb.ts")),
      ...services.map(({ name }) => name),
    ]
      .map((name) => join(out, name)).sort();
    io.out(`${io.json ? jsonLine(written) : written.join("\n")}\n`);
    return 0;
  },
});

/** Runs `protoc-gen-muon` in this process: if muon is a single binary, there is no script that buf could start. */
function generateServices(image: Image, fileToGenerate: string[]) {
  const packages = loadPackages();
  const request = packages.protobuf.fromJson(
    packages.wkt.CodeGeneratorRequestSchema,
    { fileToGenerate, parameter: OPTIONS, protoFile: image.file },
    { ignoreUnknownFields: true },
  );
  return createPlugin(packages).run(request).file;
}

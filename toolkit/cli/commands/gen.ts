/** `muon gen` */
import { readFileSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { protobufToolCommand, runBuf } from "../../codegen/buf.ts";
import { createPlugin, loadPackages } from "../../codegen/protoc_plugin.ts";
import { CommandError, defineCommand, type Io, wrongUse } from "../command.ts";
import { writeNote } from "../internal/errors.ts";
import { writeOutput } from "../internal/output_file.ts";
import { jsonLine } from "../view/json.ts";
import { pathExists } from "../internal/local_file.ts";
import { shell } from "../../shell.ts";

const PLUGIN_OPTIONS = "target=ts,import_extension=ts";

/** The JSON output of `buf build`, which buf calls an image: the descriptors of the `.proto` files. */
type BufImage = { file: { name: string; bufExtension?: { isImport?: boolean } }[] };

/** The fields of a file descriptor that hold declarations from which code is generated. */
const DECLARATION_FIELDS = ["messageType", "enumType", "service", "extension"];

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
  async run(io, commandLine) {
    const [folder = pathExists("proto") ? "proto" : ".", unexpectedArgument] = commandLine.words;
    if (unexpectedArgument !== undefined) {
      throw wrongUse(`gen takes one folder, but also got ${unexpectedArgument}`, "muon help gen");
    }
    if (!pathExists(folder)) throw wrongUse(`There is no folder ${folder}`, "muon help gen");
    if (!statSync(folder).isDirectory()) {
      throw wrongUse("gen takes a folder, not a file", shell`muon gen ${dirname(folder)}`);
    }
    const { out: outputFolder = folder } = commandLine.flags;
    const nodeModulesPath = join(folder, "node_modules");
    const bufInputArgs = [
      `${folder}#format=dir`,
      ...pathExists(nodeModulesPath) ? ["--exclude-path", nodeModulesPath] : [],
    ];
    const bufOptions = {
      signal: io.signal,
      next: `check the .proto files in ${folder}; imports are relative to that folder`,
    };

    // Set `erasable_syntax`, because the generated code would otherwise contain enums, which Node cannot run.
    const bufPluginConfig = {
      local: protobufToolCommand("protoc-gen-es"),
      out: outputFolder,
      opt: `${PLUGIN_OPTIONS},erasable_syntax=true`,
      strategy: "all",
    };
    const bufTemplate = JSON.stringify({ version: "v2", plugins: [bufPluginConfig] });
    const bufImage: BufImage = JSON.parse(
      await runBuf(["build", ...bufInputArgs, "--output", "-#format=json"], bufOptions),
    );
    checkDeclarations(io, bufImage, folder);
    await runBuf(["generate", ...bufInputArgs, "--include-imports", "--template", bufTemplate], bufOptions);

    const sourceFiles = bufImage.file.filter(({ bufExtension }) => !bufExtension?.isImport).map(({ name }) =>
      name
    );
    const serviceFiles = generateServices(bufImage, sourceFiles);
    for (const { name, content } of serviceFiles) await writeOutput(io, content, join(outputFolder, name));
    const writtenFiles = [
      ...sourceFiles.map((name) => name.replace(/\.proto$/, "_pb.ts")),
      ...serviceFiles.map(({ name }) => name),
    ]
      .map((name) => join(outputFolder, name)).sort();
    io.out(`${io.json ? jsonLine(writtenFiles) : writtenFiles.join("\n")}\n`);
    return 0;
  },
});

/**
 * Fails if the `.proto` files declare nothing, or if their line endings hide declarations. buf accepts such files, and
 * empty generated code would then overwrite working code.
 */
function checkDeclarations(io: Io, bufImage: BufImage, folder: string): void {
  const sourceFiles = bufImage.file.filter(({ bufExtension }) => !bufExtension?.isImport);
  for (const { name } of sourceFiles) {
    const path = join(folder, name);
    // Skip a file that is not at this path: with a `buf.yaml`, file names are relative to their module, and not to the
    // folder.
    if (!pathExists(path)) continue;
    const protoSource = readFileSync(path, "utf8");
    if (protoSource.trim() === "") writeNote(io, `${path} is empty`);
    if (/\/\/[^\r\n]*\r+[^\r\n]/.test(protoSource)) {
      throw new CommandError(`The lines of ${path} end in CR alone, so a comment hides the lines after it`, {
        next: "save the file with LF or CRLF as line ends",
        status: "invalid_argument",
      });
    }
  }
  if (sourceFiles.some((file) => DECLARATION_FIELDS.some((declarationField) => declarationField in file))) {
    return;
  }
  throw new CommandError(
    `There is no message, enum or service in ${sourceFiles.map(({ name }) => join(folder, name)).join(", ")}`,
    {
      next: "declare one, or name another folder",
      status: "invalid_argument",
    },
  );
}

/** Runs `protoc-gen-muon` in this process, because there is no script that buf could start if muon is a single binary. */
function generateServices(bufImage: BufImage, protoFileNames: string[]) {
  const protobufLibraries = loadPackages();
  const codeGeneratorRequest = protobufLibraries.protobuf.fromJson(
    protobufLibraries.wkt.CodeGeneratorRequestSchema,
    { fileToGenerate: protoFileNames, parameter: PLUGIN_OPTIONS, protoFile: bufImage.file },
    { ignoreUnknownFields: true },
  );
  return createPlugin(protobufLibraries).run(codeGeneratorRequest).file;
}

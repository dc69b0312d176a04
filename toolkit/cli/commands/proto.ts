/** `muon proto` */
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import type { ProtoSource } from "../../../interop/protobuf/derived/print.ts";
import { BUF_PROBLEMS_EXIT_CODE, runBuf } from "../../codegen/buf.ts";
import { CommandError, defineCommand, type Io, wrongUse } from "../command.ts";
import { describeFile } from "../internal/describe_file.ts";
import { readInputFile } from "../input.ts";
import { OUT_FLAG, writeOutput } from "../internal/output_file.ts";
import { jsonLine, printJson } from "../view/json.ts";
import { sanitize, styleOf } from "../view/style.ts";
import { pathExists } from "../internal/local_file.ts";
import { shell } from "../../shell.ts";

export default defineCommand({
  summary: "Writes the .proto file of a service, for gRPC clients in other languages",
  usage: "FILE [SERVICE]",
  words: ["any", "service"],
  examples: ["proto main.ts --out greeter.proto", "proto main.ts --against greeter.proto"],
  details:
    "It derives the messages from the schemas of the methods. Name the service if the file has several.\n" +
    "--against needs the package @bufbuild/buf. With both flags, it writes the file only if nothing breaks.",
  flags: {
    ...OUT_FLAG,
    against: { type: "string", help: "An earlier .proto file: list the changes that break its clients" },
  },
  needs: "nothing",
  async run(io, commandLine) {
    const [file, serviceName, unexpectedArgument] = commandLine.words;
    const { out: outputPath, against: baselinePath } = commandLine.flags;
    if (file === undefined || unexpectedArgument !== undefined) {
      throw wrongUse("proto takes the file that starts a service", "muon proto main.ts");
    }
    for (const path of [file, baselinePath ?? file]) {
      if (!pathExists(path)) throw wrongUse(`There is no file ${path}`, "muon help proto");
    }
    const protoSources = await describeFile<ProtoSource>(file, {
      flag: "--describe=proto",
      signal: io.signal,
      timeout: commandLine.flags.timeout,
      clock: commandLine.system.clock,
    });
    const protoSource = chooseProtoSource(protoSources, { file, service: serviceName });
    if (baselinePath === undefined) {
      await writeOutput(
        io,
        io.json && outputPath === undefined ? `${jsonLine(protoSource)}\n` : protoSource.proto,
        outputPath,
      );
      return 0;
    }
    const breakingChangeMessages = await breakingChanges(protoSource.proto, {
      against: baselinePath,
      signal: io.signal,
    });
    printChanges(io, breakingChangeMessages, baselinePath);
    if (breakingChangeMessages.length > 0) return 1;
    if (outputPath !== undefined) await writeOutput(io, protoSource.proto, outputPath);
    return 0;
  },
});

function chooseProtoSource(
  protoSources: readonly ProtoSource[],
  { file, service: serviceName }: { readonly file: string; readonly service: string | undefined },
): ProtoSource {
  if (protoSources.length === 0) {
    throw new CommandError(`The services of ${file} come from .proto files, or have no methods`, {
      next: "give clients those files",
    });
  }
  const matchingSources = protoSources.filter(({ name }) => name === (serviceName ?? name));
  if (matchingSources.length === 1) return matchingSources[0]!;
  const serviceNames = protoSources.map(({ name }) => name);
  throw wrongUse(
    `Name one of the services of ${file}: ${serviceNames.join(", ")}`,
    shell`muon proto ${file} ${serviceNames[0]!}`,
  );
}

/**
 * Compares two versions of a `.proto` file with `buf breaking`. Both are written under the same file name, each in its
 * own temporary folder.
 */
async function breakingChanges(
  newProtoText: string,
  { against: baselinePath, signal }: { readonly against: string; readonly signal: AbortSignal },
): Promise<string[]> {
  const temporaryFolder = await mkdtemp(join(tmpdir(), "muon-proto-"));
  const bufOptions = { signal, next: "--against takes a file that muon proto --out wrote" };
  const compileProto = async (oldOrNew: string, protoText: string) => {
    const path = join(temporaryFolder, oldOrNew);
    await mkdir(path);
    await writeFile(join(path, `${basename(baselinePath, ".proto")}.proto`), protoText);
    // Compile in a separate step, because `buf breaking` would report a syntax error as if it were a breaking change.
    await runBuf(["build", path, "--output", `${path}.binpb`], bufOptions).catch((error) => {
      // Replace the path of the temporary copy in the message with the path that the user gave.
      if (error instanceof CommandError && oldOrNew === "old") {
        error.message = error.message.replaceAll(/^.*?\.proto(?=:\d)/gm, () => baselinePath);
      }
      throw error;
    });
    return `${path}.binpb`;
  };
  try {
    const oldBufImagePath = await compileProto("old", await readInputFile(baselinePath));
    const newBufImagePath = await compileProto("new", newProtoText);
    // Pass an empty configuration, so that buf ignores the project's `buf.yaml`, which is meant for other files.
    const args = [
      "breaking",
      newBufImagePath,
      "--against",
      oldBufImagePath,
      "--config",
      '{"version":"v2"}',
      "--error-format",
      "json",
    ];
    const bufOutput = await runBuf(args, { ...bufOptions, allow: BUF_PROBLEMS_EXIT_CODE });
    return bufOutput.split("\n").filter((outputLine) => outputLine !== "").map((outputLine) =>
      JSON.parse(outputLine).message
    );
  } finally {
    await rm(temporaryFolder, { recursive: true, force: true });
  }
}

function printChanges(io: Io, breakingChangeMessages: readonly string[], baselinePath: string): void {
  if (io.json) return printJson(io, breakingChangeMessages);
  const { green, red } = styleOf(io);
  if (breakingChangeMessages.length === 0) io.out(`${green("✓")} breaks no client of ${baselinePath}\n`);
  for (const changeMessage of breakingChangeMessages) io.out(`${red("✗")} ${sanitize(changeMessage)}\n`);
  if (breakingChangeMessages.length > 0) {
    io.err("    → undo these changes, or generate the clients again from the new file\n");
  }
}

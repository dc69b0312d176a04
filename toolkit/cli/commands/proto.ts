/** `muon proto` */
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import type { ProtoSource } from "../../../runtime/protobuf/print.ts";
import { buf, FOUND_PROBLEMS } from "../../codegen/buf.ts";
import { CommandError, defineCommand, type Io, wrongUse } from "../command.ts";
import { describeFile } from "../describe_file.ts";
import { readInputFile } from "../input.ts";
import { OUT_FLAG, writeOutput } from "../output_file.ts";
import { jsonLine } from "../view/json.ts";
import { clean, styleOf } from "../view/style.ts";
import { pathExists } from "../local_file.ts";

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
  async run(io, line) {
    const [file, service, extra] = line.words;
    const { out, against } = line.flags;
    if (file === undefined || extra !== undefined) {
      throw wrongUse("proto takes the file that starts a service", "muon proto main.ts");
    }
    for (const path of [file, against ?? file]) {
      if (!pathExists(path)) throw wrongUse(`There is no file ${path}`, "muon help proto");
    }
    const sources = await describeFile<ProtoSource>(file, {
      flag: "--describe=proto",
      signal: io.signal,
      timeout: line.flags.timeout,
      clock: line.system.clock,
    });
    const source = choose(sources, { file, service });
    if (against === undefined) {
      await writeOutput(io, io.json && out === undefined ? `${jsonLine(source)}\n` : source.proto, out);
      return 0;
    }
    const changes = await breakingChanges(source.proto, { against, signal: io.signal });
    report(io, changes, against);
    if (changes.length > 0) return 1;
    if (out !== undefined) await writeOutput(io, source.proto, out);
    return 0;
  },
});

function choose(
  sources: readonly ProtoSource[],
  { file, service }: { readonly file: string; readonly service: string | undefined },
): ProtoSource {
  if (sources.length === 0) {
    throw new CommandError(`The services of ${file} come from .proto files, or have no methods`, {
      next: "give clients those files",
    });
  }
  const found = sources.filter(({ name }) => name === (service ?? name));
  if (found.length === 1) return found[0]!;
  const names = sources.map(({ name }) => name);
  throw wrongUse(
    `Name one of the services of ${file}: ${names.join(", ")}`,
    `muon proto ${file} ${names[0]}`,
  );
}

/** Compares two versions with `buf breaking`. They get the same name, each in a folder of its own. */
async function breakingChanges(
  text: string,
  { against, signal }: { readonly against: string; readonly signal: AbortSignal },
): Promise<string[]> {
  const folder = await mkdtemp(join(tmpdir(), "muon-proto-"));
  const how = { signal, next: "--against takes a file that muon proto --out wrote" };
  const compile = async (version: string, content: string) => {
    const path = join(folder, version);
    await mkdir(path);
    await writeFile(join(path, `${basename(against, ".proto")}.proto`), content);
    // A step of its own, because `buf breaking` reports a syntax error like a breaking change.
    await buf(["build", path, "--output", `${path}.binpb`], how).catch((error) => {
      // The user knows the file, not its temporary copy.
      if (error instanceof CommandError && version === "old") {
        error.message = error.message.replaceAll(/^.*?\.proto(?=:\d)/gm, () => against);
      }
      throw error;
    });
    return `${path}.binpb`;
  };
  try {
    const before = await compile("old", await readInputFile(against));
    const after = await compile("new", text);
    // The project's own buf.yaml is for other files.
    const args = [
      "breaking",
      after,
      "--against",
      before,
      "--config",
      '{"version":"v2"}',
      "--error-format",
      "json",
    ];
    const found = await buf(args, { ...how, allow: FOUND_PROBLEMS });
    return found.split("\n").filter((line) => line !== "").map((line) => JSON.parse(line).message);
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

function report(io: Io, changes: readonly string[], against: string): void {
  if (io.json) return io.out(`${jsonLine(changes)}\n`);
  const { green, red } = styleOf(io);
  if (changes.length === 0) io.out(`${green("✓")} breaks no client of ${against}\n`);
  for (const change of changes) io.out(`${red("✗")} ${clean(change)}\n`);
  if (changes.length > 0) {
    io.err("    → undo these changes, or generate the clients again from the new file\n");
  }
}

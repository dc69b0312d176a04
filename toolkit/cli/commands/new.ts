/** `muon new` */
import { mkdir, writeFile } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { checkServiceName } from "../../../runtime/base/model/definition.ts";
import { describeFileError } from "../../../runtime/base/system/file_error.ts";
import { checked, CommandError, defineCommand, wrongUse } from "../command.ts";
import { withDrizzle } from "../drizzle_project/project.ts";
import { writeNote } from "../internal/errors.ts";
import { shareOwnPackage, useFullDeclarationNames, VENDOR_FOLDER } from "../internal/own_package.ts";
import { dockerFilesOf } from "../internal/project_image.ts";
import { readmeOf } from "../internal/project_readme.ts";
import { namespaceOf, projectSourcesOf } from "../internal/project_sources.ts";
import { EDGE_TEMPLATES, TEMPLATES } from "../internal/project_template.ts";
import { printJson } from "../view/json.ts";
import { styleOf } from "../view/style.ts";

export default defineCommand({
  summary: "Creates a service in a new folder: the service, its test, and its manifest",
  usage: "NAME",
  words: ["any"],
  examples: ["new hello", "new shop.orders --runtime bun", "new hello --edge"],
  flags: {
    runtime: { type: "string", help: "deno, bun or node (default: the one that runs muon)" },
    edge: { type: "boolean", help: "For Cloudflare Workers; with --runtime deno, for Deno Deploy" },
    drizzle: { type: "boolean", help: "With Drizzle on PostgreSQL, migrations and an outbox" },
  },
  needs: "nothing",
  changes: true,
  async run(io, commandLine) {
    const [serviceName, unexpectedArgument] = commandLine.words;
    if (serviceName === undefined) throw wrongUse("Which name? Write it after new", "muon new hello");
    if (unexpectedArgument !== undefined) {
      throw wrongUse(`new takes one name, but also got ${unexpectedArgument}`, "muon help new");
    }
    await checked(() => checkServiceName(serviceName), "muon new hello");
    const { edge: isForEdge = false, drizzle: usesDrizzle = false } = commandLine.flags;
    if (isForEdge && usesDrizzle) {
      throw wrongUse(
        "--drizzle cannot be combined with --edge. The guide drizzle.md shows how to add a Worker to such a project",
        "muon new hello --drizzle",
      );
    }
    const runtimeName = commandLine.flags.runtime ??
      (isForEdge ? "node" : commandLine.system.platform.runtime);
    if (isForEdge && !Object.hasOwn(EDGE_TEMPLATES, runtimeName)) {
      throw wrongUse(
        "--edge takes the runtime node for Cloudflare Workers, or deno for Deno Deploy",
        "muon new hello --edge",
      );
    }
    if (!Object.hasOwn(TEMPLATES, runtimeName)) {
      throw wrongUse(
        `--runtime must be deno, bun or node: current value is "${runtimeName}"`,
        "muon help new",
      );
    }
    const edgeTemplate = isForEdge ? EDGE_TEMPLATES[runtimeName] : undefined;
    const template = edgeTemplate ?? TEMPLATES[runtimeName]!;
    await mkdir(serviceName).catch((cause: NodeJS.ErrnoException) => {
      if (cause.code === "EEXIST") {
        throw new CommandError(`${serviceName} already exists`, {
          status: "already_exists",
          next: "choose another name",
          cause,
        });
      }
      throw new CommandError(`Cannot create the folder ${serviceName}: ${describeFileError(cause)}`, {
        status: "failed_precondition",
        next: "go to a folder that you may write to",
        cause,
      });
    });
    const projectFolder = resolve(serviceName);
    const muonPackage = await shareOwnPackage(projectFolder);
    const isCopied = muonPackage?.isClone === false && muonPackage.path !== undefined;
    if (isForEdge && isCopied) await useFullDeclarationNames(projectFolder);
    const muonLocation = muonPackage ?? { path: VENDOR_FOLDER, isClone: true };
    const projectChoices = { template, runtime: runtimeName, muon: muonPackage };
    const baseContentByPath = {
      ...projectSourcesOf(serviceName, { route: isForEdge }),
      ...template.manifests(serviceName, muonLocation),
      "README.md": readmeOf(serviceName, projectChoices),
      ...!isForEdge && dockerFilesOf(runtimeName, muonLocation),
    };
    const contentByPath = usesDrizzle
      ? await withDrizzle(serviceName, baseContentByPath, projectChoices)
      : baseContentByPath;
    for (const [file, fileContent] of Object.entries(contentByPath)) {
      await mkdir(dirname(join(projectFolder, file)), { recursive: true });
      await writeFile(join(projectFolder, file), fileContent);
    }
    const createdPaths = Object.keys(contentByPath).map((file) => `${serviceName}/${file}`);
    if (isCopied) createdPaths.push(`${serviceName}/${VENDOR_FOLDER.slice(2)}`);
    if (muonPackage === undefined) {
      writeNote(
        io,
        "This binary has no package of muon to copy",
        `first clone muon into ${join(serviceName, VENDOR_FOLDER)}`,
      );
    }
    if (io.json) {
      printJson(io, { files: createdPaths });
      return 0;
    }
    const { bold } = styleOf(io);
    const exampleCallArguments = usesDrizzle ? "register email=ada@example.com name=Ada" : "hello name=John";
    const followUpText = edgeTemplate
      ? `Then:  ${bold(`curl http://localhost:${edgeTemplate.port}/hello/John`)}`
      : `Then open the page that it prints, or:  ${
        bold(`${template.muonCommand} call ${serviceName} ${exampleCallArguments}`)
      }`;
    const devCommand = edgeTemplate?.devCommand ?? `${template.muonCommand} dev`;
    io.out(`${createdPaths.join("  ")}\n`);
    // Print no namespace for a service on the edge, because it is called by its URL, and not through a registry.
    if (!isForEdge) {
      const namespace = namespaceOf(serviceName);
      io.out(
        `Namespace:  ${namespace} (in muon.json). A client needs connect({ namespace: "${namespace}" })\n`,
      );
    }
    io.out(
      `Next:  ${bold(`cd ${serviceName} && ${template.installCommand} && ${devCommand}`)}\n${followUpText}\n`,
    );
    return 0;
  },
});

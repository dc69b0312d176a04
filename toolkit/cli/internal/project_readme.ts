/**
 * The README of a project that `muon new` creates.
 *
 * @module
 */

import { type OwnPackage, VENDOR_FOLDER } from "./own_package.ts";
import type { EdgeTemplate, ProjectTemplate } from "./project_template.ts";

/** The choices with which a project is created. */
export interface NewProject {
  readonly template: ProjectTemplate & Partial<EdgeTemplate>;
  readonly runtime: string;
  /** The muon package that the project uses, or `undefined` if the user still has to clone muon. */
  readonly muon: OwnPackage | undefined;
  /**
   * README sections about the database, for a project that is created with `--drizzle`.
   * @default {the project has no database}
   */
  readonly databaseReadmeSections?: string;
}

const SETTINGS_PARAGRAPH = "Declare each variable that the service needs in `settings.ts`.\n\n";

const ADD_COMMAND_BY_RUNTIME: Readonly<Record<string, string>> = {
  node: "npm install ",
  bun: "bun add ",
  deno: "deno add npm:",
};

/** Returns the text of a project's README. */
export function readmeOf(serviceName: string, project: NewProject): string {
  const {
    template: { installCommand, muonCommand, testCommand, devCommand: edgeDevCommand },
    runtime: runtimeName,
    databaseReadmeSections: databaseSections,
  } = project;
  const entryFileArgument = edgeDevCommand === undefined
    ? ""
    : runtimeName === "deno"
    ? " deploy.ts"
    : " worker.ts";
  const needsEnvFlag = edgeDevCommand === undefined && runtimeName !== "bun";
  return `# ${serviceName}

\`\`\`sh
${installCommand}
${edgeDevCommand ?? `${muonCommand} dev`}
${testCommand}
\`\`\`

\`main.ts\` has the service, and \`web.ts\` says what browsers can reach. Put
further code and tests into \`src/\`. Git ignores \`.env\`.${
    !needsEnvFlag ? "" : ` To load that file, write\n\`${muonCommand} dev -- --env-file=.env\`.`
  }

${edgeDevCommand === undefined ? SETTINGS_PARAGRAPH : ""}${databaseSections ?? ""}## Check a change

Run the first command for each release, and commit its file. Run the second
command in CI. It fails if the code would break a caller or stored data.

\`\`\`sh
${muonCommand} check${entryFileArgument} --save services.json
${muonCommand} check${entryFileArgument} --against services.json
\`\`\`

## Update muon

${updateInstructionsOf(project)}
`;
}

function updateInstructionsOf(
  {
    template: { installCommand, devCommand: edgeDevCommand, muonCommand },
    runtime: runtimeName,
    muon: muonPackage,
  }: NewProject,
): string {
  if (muonPackage !== undefined && muonPackage.path === undefined) {
    return `Read muon's changelog, and run:

\`\`\`sh
${ADD_COMMAND_BY_RUNTIME[runtimeName]}@muon/muon@latest
\`\`\``;
  }
  if (muonPackage?.isClone !== false) {
    return `This project uses a clone of muon. Delete the project's \`node_modules\`, and run:

\`\`\`sh
git -C "${muonPackage?.path ?? VENDOR_FOLDER}" pull
${installCommand}
\`\`\``;
  }
  return `\`vendor/muon\` is this project's copy of muon, so commit it. To update it:

1. Install the new release in another folder, and run this command there:
   \`${muonCommand} new fresh --runtime ${runtimeName}${edgeDevCommand === undefined ? "" : " --edge"}\`
2. Replace \`vendor/muon\` with \`fresh/vendor/muon\`.${
    runtimeName === "deno" ? " Copy the entry `@muon/muon`\n   from `fresh/deno.json`." : ""
  }
3. Delete \`node_modules\` and the lock file, and run \`${installCommand}\`.`;
}

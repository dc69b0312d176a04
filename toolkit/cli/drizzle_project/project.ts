/**
 * Turns a project of `muon new` into a project on Drizzle and PostgreSQL, for the flag `--drizzle`.
 *
 * @module
 */

import { type NewProject, readmeOf } from "../internal/project_readme.ts";
import { jsonFileText, type ProjectFiles } from "../internal/project_sources.ts";
import { firstMigrations } from "./migration.ts";
import { drizzleSourcesOf } from "./sources.ts";

const DEPENDENCIES = { "drizzle-orm": "^0.45.4", "drizzle-zod": "^0.8.3", postgres: "^4.3.0" };
const DEV_DEPENDENCIES = { "@electric-sql/pglite": "^0.6.4", "drizzle-kit": "^0.31.11" };

/** How each runtime runs a script of the project. */
const RUN_SCRIPT_COMMAND_BY_RUNTIME: Readonly<Record<string, string>> = {
  node: "npm run",
  bun: "bun run",
  deno: "deno task",
};

/** The members of `package.json` and `deno.json` that this template extends. */
type Manifest = Readonly<
  Record<
    "dependencies" | "devDependencies" | "scripts" | "imports" | "tasks",
    Readonly<Record<string, string>>
  >
>;

/** Returns the files of a plain project with the service replaced, and with all that the database needs. */
export async function withDrizzle(
  serviceName: string,
  plainProjectFiles: ProjectFiles,
  project: NewProject,
): Promise<ProjectFiles> {
  const manifestFiles: ProjectFiles = project.runtime === "deno"
    ? { "deno.json": jsonFileText(denoConfigOf(JSON.parse(plainProjectFiles["deno.json"]!))) }
    : { "package.json": jsonFileText(packageJsonOf(JSON.parse(plainProjectFiles["package.json"]!))) };
  return {
    ...plainProjectFiles,
    ...drizzleSourcesOf(serviceName),
    ...await firstMigrations(),
    ...manifestFiles,
    "README.md": readmeOf(serviceName, { ...project, databaseReadmeSections: readmeSectionsOf(project) }),
    ".gitignore": `${plainProjectFiles[".gitignore"]}.pglite\n`,
    ".dockerignore": `${plainProjectFiles[".dockerignore"]}.pglite\n`,
  };
}

function packageJsonOf(manifest: Manifest): object {
  const { start: startScript, build: buildScript } = manifest.scripts;
  return {
    ...manifest,
    dependencies: { ...manifest.dependencies, ...DEPENDENCIES },
    devDependencies: { ...manifest.devDependencies, ...DEV_DEPENDENCIES },
    scripts: {
      ...manifest.scripts,
      // The binary contains the migrations.
      build: buildScript?.replace(" main.ts", " --asset=migrations main.ts"),
      generate: "drizzle-kit generate",
      migrate: `${startScript} migrate`,
    },
  };
}

function denoConfigOf(config: Manifest): object {
  const packageVersionEntries = Object.entries({ ...DEPENDENCIES, ...DEV_DEPENDENCIES });
  return {
    ...config,
    imports: {
      ...config.imports,
      ...Object.fromEntries(
        packageVersionEntries.map(([name, versionRange]) => [name, `npm:${name}@${versionRange}`]),
      ),
    },
    // drizzle-kit formats these files in its own way.
    fmt: { exclude: ["migrations"] },
    tasks: {
      ...config.tasks,
      generate: "deno run -A drizzle-kit generate",
      migrate: `${config.tasks.start} migrate`,
    },
  };
}

function readmeSectionsOf({ runtime, template: { muonCommand } }: NewProject): string {
  const runScriptCommand = RUN_SCRIPT_COMMAND_BY_RUNTIME[runtime]!;
  const bunBinaryNote = runtime === "bun"
    ? "\nThe binary of `bun run build` takes the argument `migrate`, too."
    : "";
  return `## The database

The test and \`muon dev\` need no server. Both use PGlite, which is PostgreSQL
inside the process. \`dev.ts\` keeps its data in the folder \`.pglite\`.

\`schema.ts\` has the tables, and \`db.ts\` the database with its outbox. After a
change of the tables, write the next migration, and commit it:

\`\`\`sh
${runScriptCommand} generate
\`\`\`

The test and \`muon dev\` apply new migrations. To begin again with an empty
database, delete \`.pglite\`. In muon's repository, \`examples/drizzle\` adds a
second table, a join, tenants and a Worker.

## Run on PostgreSQL

\`\`\`sh
export MUON_SQL=postgres://localhost/app
${runScriptCommand} migrate
${runScriptCommand} start
\`\`\`

Run \`migrate\` before each deployment. Several replicas may run it together.${bunBinaryNote}

\`main.ts\` keeps muon's events, jobs and logins in this database, too, so
replicas need no other variable. The \`muon\` command does not read \`main.ts\`:
give it the same URL in \`MUON_KV\` and \`MUON_BROKER\`.

To develop on the server, run \`${muonCommand} dev main.ts\`.

`;
}

/**
 * The `Dockerfile` of a project that `muon new` creates, and its `.dockerignore`.
 *
 * @module
 */

import { type OwnPackage, VENDOR_FOLDER } from "./own_package.ts";

/** The base image for a runtime, and the commands that install and start a project in it. */
interface DockerImage {
  readonly baseImage: string;
  /** The command that installs the packages. */
  readonly installCommand: string;
  /** The command that starts the project, without the name of the entry file. */
  readonly entrypoint: readonly string[];
}

const IMAGES_BY_RUNTIME: Readonly<Record<string, DockerImage>> = {
  node: {
    baseImage: "node:26-slim",
    // Pass `--install-links` explicitly, because the image lacks the project's `.npmrc`, which sets it.
    installCommand: "npm install --install-links --omit=dev --no-audit --no-fund",
    // Start Node directly, because npm and npx would not forward SIGTERM.
    entrypoint: ["node", "--import", "tsx"],
  },
  bun: { baseImage: "oven/bun:1.5", installCommand: "bun install --production", entrypoint: ["bun"] },
  deno: {
    baseImage: "denoland/deno:2.9.10",
    installCommand: "deno install && deno cache *.ts",
    entrypoint: ["deno", "run", "-A"],
  },
};

const DOCKERIGNORE = `# The image installs its own packages, and must contain no secrets.
**/node_modules
**/.env
**/.env.*
**/.npmrc
.git
# Keys and certificates. Mount them when the container starts.
**/*.key
**/*.pem
**/*.p12
**/*.pfx
# Backups and local databases.
**/*.jsonl
**/*.jsonl.*
**/*.bak
**/*.dump
**/*.db
**/*.db-*
**/*.sqlite
**/*.sqlite-*
`;

/** Returns the `Dockerfile` and `.dockerignore` of a server project, by file name. */
export function dockerFilesOf(
  runtimeName: string,
  { path: muonPackagePath }: OwnPackage,
): Readonly<Record<string, string>> {
  const { baseImage, installCommand, entrypoint } = IMAGES_BY_RUNTIME[runtimeName]!;
  const outsideBuildContextWarning = (muonPackagePath ?? VENDOR_FOLDER) === VENDOR_FOLDER
    ? ""
    : `# Docker copies only this folder, and muon is in ${muonPackagePath}. First move muon to ${VENDOR_FOLDER}, and change its path in the manifest.\n`;
  return {
    "Dockerfile": `${outsideBuildContextWarning}FROM ${baseImage}
WORKDIR /app
COPY . .
RUN ${installCommand}
# With an open port, set MUON_KV and MUON_BROKER to a server. For a single container, mount a volume at /state, and set
# both to sqlite: instead.
ENV XDG_STATE_HOME=/state
RUN mkdir /state && chown 1000:1000 /state
USER 1000:1000
# The image opens no port by itself. Set MUON_PUBLIC_ADDRESS for the site, and MUON_SERVER_ADDRESS for other services.
ENTRYPOINT [${entrypoint.map((argument) => JSON.stringify(argument)).join(", ")}]
CMD ["main.ts"]
`,
    ".dockerignore": DOCKERIGNORE,
  };
}

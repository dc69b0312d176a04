/**
 * The `Dockerfile` of a project that `muon new` creates, and its `.dockerignore`.
 *
 * @module
 */

import { type OwnPackage, VENDOR } from "./own_package.ts";

/** How a runtime's image installs and starts a project. */
interface Image {
  readonly from: string;
  /** The command that installs the packages. */
  readonly install: string;
  /** The command before the name of the entry file. */
  readonly entrypoint: readonly string[];
}

const IMAGES: Readonly<Record<string, Image>> = {
  node: {
    from: "node:24-slim",
    // The image lacks the project's .npmrc, which has the first flag.
    install: "npm install --install-links --omit=dev --no-audit --no-fund",
    // npm and npx would not pass SIGTERM on.
    entrypoint: ["node", "--import", "tsx"],
  },
  bun: { from: "oven/bun:1.4", install: "bun install --production", entrypoint: ["bun"] },
  deno: {
    from: "denoland/deno:2.9.6",
    install: "deno install && deno cache *.ts",
    entrypoint: ["deno", "run", "-A"],
  },
};

const IGNORED = `# The image installs its own packages, and must contain no secrets.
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

/** Returns the files that build the image of a server's project, by their names. */
export function imageFilesOf(runtime: string, { path }: OwnPackage): Readonly<Record<string, string>> {
  const { from, install, entrypoint } = IMAGES[runtime]!;
  const outside = path === VENDOR
    ? ""
    : `# Docker copies only this folder, and muon is in ${path}. First move muon to ${VENDOR}, and change its path in the manifest.\n`;
  return {
    "Dockerfile": `${outside}FROM ${from}
WORKDIR /app
COPY . .
RUN ${install}
# The default store and broker keep their files in /state. Mount a volume there, or set MUON_KV and MUON_BROKER.
ENV XDG_STATE_HOME=/state
RUN mkdir /state && chown 1000:1000 /state
USER 1000:1000
# The image opens no port by itself. Set MUON_PUBLIC_ADDRESS for the site, and MUON_SERVER_ADDRESS for other services.
ENTRYPOINT [${entrypoint.map((word) => JSON.stringify(word)).join(", ")}]
CMD ["main.ts"]
`,
    ".dockerignore": IGNORED,
  };
}

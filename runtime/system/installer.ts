/**
 * The command that an error names for a missing package.
 *
 * @module
 */

/** Returns the command that adds packages to the program's project. `isDev`: only development needs them. */
export type InstallCommand = (packages: readonly string[], options: { readonly isDev: boolean }) => string;

/** Like the installed packages themselves, the installer belongs to the whole process. */
let commandOfProject: InstallCommand = (packages, { isDev }) =>
  `npm install ${isDev ? "--save-dev " : ""}${packages.join(" ")}`;

/** Lets an adapter that can read the project's files choose the command. Without that, the command is npm's. */
export function useInstaller(command: InstallCommand): void {
  commandOfProject = command;
}

/**
 * Returns the command that installs packages where the program finds them.
 *
 * @example
 * ```ts
 * installCommand(["ioredis@6"]); // "bun add ioredis@6", in a project with a bun.lock
 * ```
 */
export function installCommand(packages: readonly string[], { isDev = false } = {}): string {
  return commandOfProject(packages, { isDev });
}

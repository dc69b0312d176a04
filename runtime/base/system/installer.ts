/**
 * Builds the install command that an error message suggests for a missing package.
 *
 * @module
 */

/**
 * Returns the command that adds packages to the program's project. With `isDev`, they are added as development
 * dependencies.
 */
export type InstallCommand = (packages: readonly string[], options: { readonly isDev: boolean }) => string;

/**
 * Builds the install command of the current project. It is global, because the installed packages also belong to the
 * whole process.
 */
let commandOfProject: InstallCommand = (packages, { isDev }) =>
  `npm install ${isDev ? "--save-dev " : ""}${packages.join(" ")}`;

/**
 * Sets how the install command is built. An adapter that can read the project's files calls this function. The default
 * is npm's command.
 */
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

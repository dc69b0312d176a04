/**
 * Keeps tests away from the settings, the store, the events and the key of the user who runs them.
 *
 * @module
 */

import { homedir } from "node:os";
import { join } from "node:path";
import process from "node:process";

/** The variables of muon that tests see. */
const FOR_TESTS: ReadonlySet<string> = new Set([
  "MUON_REQUIRE_BACKENDS",
  "MUON_KV_URL",
  "MUON_TEST_SLOWNESS",
]);

/** Whether a variable would configure the services that a test starts. */
export function configuresServices(name: string): boolean {
  return /^(MICRO|MUON)_/.test(name) && !FOR_TESTS.has(name);
}

/**
 * Returns the variables that move muon's state into a folder. On macOS and Windows they also move the system's own
 * directory, which muon would prefer to an empty `XDG_STATE_HOME`. The settings and caches of tools stay where they are.
 */
export function ownState(folder: string): Record<string, string> {
  const { env, platform } = process;
  const state = { XDG_STATE_HOME: join(folder, "state") };
  if (platform === "win32") {
    const cache = env.npm_config_cache ?? join(env.LOCALAPPDATA ?? homedir(), "npm-cache");
    return { ...state, LOCALAPPDATA: folder, npm_config_cache: cache };
  }
  if (platform !== "darwin") return state;
  const home = homedir();
  return {
    ...state,
    HOME: folder,
    XDG_CACHE_HOME: env.XDG_CACHE_HOME ?? join(home, ".cache"),
    DENO_DIR: env.DENO_DIR ?? join(home, "Library", "Caches", "deno"),
    GOPATH: env.GOPATH ?? join(home, "go"),
    npm_config_cache: env.npm_config_cache ?? join(home, ".npm"),
    npm_config_userconfig: env.npm_config_userconfig ?? join(home, ".npmrc"),
  };
}

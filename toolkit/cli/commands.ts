/**
 * The list of all commands. Each command is a file that is imported only when the command runs.
 *
 * @module
 */

import type { CommandEntry } from "./command.ts";

/** All commands, in the order of the overview. */
export const COMMANDS: readonly CommandEntry[] = [
  {
    name: "list",
    group: "Look",
    aliases: ["services"],
    remote: true,
    load: () => import("./commands/list.ts"),
  },
  {
    name: "get",
    group: "Look",
    aliases: ["describe"],
    remote: true,
    load: () => import("./commands/get.ts"),
  },
  { name: "health", group: "Look", remote: true, load: () => import("./commands/health.ts") },
  { name: "stats", group: "Look", remote: true, load: () => import("./commands/stats.ts") },
  { name: "why", group: "Look", remote: true, load: () => import("./commands/why.ts") },
  { name: "trace", group: "Look", remote: true, load: () => import("./commands/trace.ts") },
  { name: "logs", group: "Look", remote: true, load: () => import("./commands/logs.ts") },
  { name: "doctor", group: "Look", remote: true, load: () => import("./commands/doctor.ts") },
  { name: "web", group: "Look", load: () => import("./commands/web.ts") },
  {
    name: "call",
    group: "Use",
    aliases: ["query", "stream"],
    remote: true,
    load: () => import("./commands/call.ts"),
  },
  { name: "publish", group: "Use", remote: true, load: () => import("./commands/publish.ts") },
  { name: "subscribe", group: "Use", remote: true, load: () => import("./commands/subscribe.ts") },
  { name: "events", group: "Use", remote: true, load: () => import("./commands/events.ts") },
  { name: "workflows", group: "Use", remote: true, load: () => import("./commands/workflows.ts") },
  { name: "job", group: "Use", load: () => import("./commands/job.ts") },
  { name: "config", group: "Use", load: () => import("./commands/config.ts") },
  { name: "store", group: "Use", load: () => import("./commands/store.ts") },
  { name: "token", group: "Use", load: () => import("./commands/token.ts") },
  { name: "new", group: "Build", load: () => import("./commands/new.ts") },
  { name: "dev", group: "Build", aliases: ["run"], load: () => import("./commands/dev.ts") },
  { name: "types", group: "Build", remote: true, load: () => import("./commands/types.ts") },
  { name: "openapi", group: "Build", remote: true, load: () => import("./commands/openapi.ts") },
  { name: "gen", group: "Build", load: () => import("./commands/gen.ts") },
  { name: "proto", group: "Build", load: () => import("./commands/proto.ts") },
  { name: "check", group: "Build", load: () => import("./commands/check.ts") },
  { name: "sql", group: "Build", load: () => import("./commands/sql.ts") },
  { name: "api", group: "Serve", load: () => import("./commands/api.ts") },
  { name: "sidecar", group: "Serve", load: () => import("./commands/sidecar.ts") },
  { name: "bot", group: "Serve", load: () => import("./commands/bot.ts") },
  { name: "mcp", group: "Serve", load: () => import("./commands/mcp.ts") },
  { name: "os", group: "Serve", load: () => import("./commands/os.ts") },
  { name: "register", group: "Registry", remote: true, load: () => import("./commands/register.ts") },
  { name: "deregister", group: "Registry", remote: true, load: () => import("./commands/deregister.ts") },
  { name: "completion", load: () => import("./commands/completion.ts") },
  { name: "help", aliases: ["h"], load: () => import("./commands/help.ts") },
  { name: "version", load: () => import("./commands/version.ts") },
];

/** Returns the command that has the given name or alias. */
export function findCommand(name: string): CommandEntry | undefined {
  return COMMANDS.find((command) => command.name === name || command.aliases?.includes(name));
}

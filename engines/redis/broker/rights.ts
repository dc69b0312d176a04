/**
 * Lets a script check its permissions before its first write. Redis rolls nothing back when it refuses a later command,
 * so a script that is retried would store a dead letter or an event again each time.
 *
 * @module
 */

/**
 * For each command, sample arguments in Lua that make it well formed for a permission check. Any key will do, because
 * Redis checks all keys of a script before it starts the script. Redis does not check channels in advance, so for
 * `PUBLISH` the script's first key must be the channel.
 */
const SAMPLE_ARGUMENTS = {
  DEL: "KEYS[1]",
  HDEL: "KEYS[1], ''",
  HGET: "KEYS[1], ''",
  HGETALL: "KEYS[1]",
  HSET: "KEYS[1], '', ''",
  HSETNX: "KEYS[1], '', ''",
  PUBLISH: "KEYS[1], ''",
  SADD: "KEYS[1], ''",
  SISMEMBER: "KEYS[1], ''",
  SREM: "KEYS[1], ''",
  TIME: "",
  UNLINK: "KEYS[1]",
  XACK: "KEYS[1], '', '0'",
  XCLAIM: "KEYS[1], '', '', '0', '0'",
  XDEL: "KEYS[1], '0'",
  "XGROUP DELCONSUMER": "KEYS[1], '', ''",
  "XGROUP DESTROY": "KEYS[1], ''",
  "XGROUP SETID": "KEYS[1], '', '0'",
  XLEN: "KEYS[1]",
  XPENDING: "KEYS[1], ''",
  XRANGE: "KEYS[1], '-', '+'",
  XREADGROUP: "'GROUP', '', '', 'STREAMS', KEYS[1], '>'",
  XTRIM: "KEYS[1], 'MINID', '0'",
  ZADD: "KEYS[1], '0', ''",
  ZCARD: "KEYS[1]",
  ZRANGE: "KEYS[1], '0', '0'",
  ZRANGEBYLEX: "KEYS[1], '-', '+'",
  ZREM: "KEYS[1], ''",
  ZSCORE: "KEYS[1], ''",
} as const;

/** A command whose permission a script can check. */
export type CheckableCommand = keyof typeof SAMPLE_ARGUMENTS;

/**
 * Returns Lua that ends the script with an error unless the user may run all these commands. List each command that the
 * script might use for the first time after a write. On Redis 6, which cannot check permissions, the Lua does nothing.
 */
export function requirePermissions(...commands: readonly CheckableCommand[]): string {
  const luaChecks = commands.map((command) => {
    const luaArguments = [...command.split(" ").map((word) => `'${word}'`), SAMPLE_ARGUMENTS[command]].filter(
      Boolean,
    );
    const channelSuffixLua = command === "PUBLISH" ? " .. ' on ' .. KEYS[1]" : "";
    const errorReplyLua = `redis.error_reply('NOPERM This user may not run ${command}'${channelSuffixLua})`;
    return `if not redis.acl_check_cmd(${luaArguments.join(", ")}) then return ${errorReplyLua} end`;
  });
  return ["if redis.acl_check_cmd then", ...luaChecks, "end"].join("\n");
}

const SCOPES_BY_ROLE = new Map([
  ["admin", ["notes:read-all", "notes:delete-all"]],
  ["support", ["notes:read-all"]],
]);

/** Returns what an account's roles permit. Better Auth joins several roles with commas. */
export function scopesOf(roles: string | null | undefined) {
  return (roles ?? "").split(",").flatMap((role) => SCOPES_BY_ROLE.get(role) ?? []);
}

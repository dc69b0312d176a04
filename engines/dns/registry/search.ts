/**
 * Search domains, as in resolv.conf(5). muon applies them itself, because the DNS clients of the runtimes treat them
 * differently.
 *
 * @module
 */

/** The settings for completing a short name with search domains. */
export interface DnsSearchConfig {
  /** The domains, in order. */
  readonly domains: readonly string[];
  /**
   * The `ndots` value. A name with at least this many dots is tried unchanged first, and then with the domains. Any
   * other name is tried with the domains first.
   */
  readonly dots: number;
}

/** Reads the text of `/etc/resolv.conf`. */
export function parseResolvConf(text: string): DnsSearchConfig {
  let domains: readonly string[] = [];
  let ndots = 1;
  for (const line of text.split("\n")) {
    const [keyword, ...words] = line.replace(/[#;].*/, "").trim().split(/\s+/);
    if (keyword === "search" || keyword === "domain") domains = words;
    if (keyword === "options") ndots = Number(/\bndots:(\d+)/.exec(words.join(" "))?.[1] ?? ndots);
  }
  return { domains, dots: ndots };
}

/** Returns the complete names to try for a name, in order, without final dots. */
export function candidateNamesOf(name: string, { domains, dots }: DnsSearchConfig): readonly string[] {
  if (name.endsWith(".")) return [name.slice(0, -1)];
  const completedNames = domains.map((domain) => domain.replace(/\.$/, "")).filter((domain) => domain !== "")
    .map((domain) => `${name}.${domain}`);
  return name.split(".").length > dots ? [name, ...completedNames] : [...completedNames, name];
}

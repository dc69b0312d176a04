/**
 * Makes the site's first page from the README, so that its code has one home and is run by the README's tests.
 *
 * @module
 */

/** The heading of the README's section that has the greeter and its client. */
const EXAMPLE = "## Write a service and call it\n";

/** The layout `home` has no sidebar, so two blocks of code fit side by side. */
const FRONT_MATTER = "---\nlayout: home\ntitleTemplate: Typed services for Deno, Bun and Node\n---\n\n";

/**
 * Returns the README with its example moved before all other sections.
 *
 * @throws {Error} If the README does not have that section.
 */
export function firstPageOf(readme: string): string {
  const [introduction, ...sections] = readme.split(/^(?=## )/m);
  const example = sections.find((section) => section.startsWith(EXAMPLE));
  if (example === undefined) {
    throw new Error(
      `README.md has no heading "${EXAMPLE.trim()}": change EXAMPLE in tools/site/first_page.ts`,
    );
  }
  const others = sections.filter((section) => section !== example);
  return [FRONT_MATTER, introduction, example, ...others].join("");
}

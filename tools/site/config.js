/**
 * The settings of VitePress. The files that import the site's tools are JavaScript, as the type check runs without them.
 *
 * @module
 */

import { slug } from "github-slugger";
import { sitePathOf } from "./sidebar.ts";

/** VitePress sends the functions of `searchOptions` to the browser as text, so they can use nothing of this file. */
const SEARCH = {
  detailedView: true,
  // Of an API page, only the name and the summary are found. Its members would double the size of the index.
  _render: (source, env, markdown) =>
    markdown.render(env.relativePath.startsWith("api/") ? source.split("\n## ")[0] : source, env),
  miniSearch: {
    searchOptions: {
      // With a typing error allowed, "dead" would also find "read".
      fuzzy: (term) => term.length > 5 ? 0.2 : false,
      boostDocument: (id) => id.includes("/docs/guides/") ? 1.3 : id.includes("/docs/") ? 1 : 0.6,
    },
  },
};

/**
 * Returns the settings.
 *
 * @param {{ base: string, sidebar: object[], api: object }} site The base path, the sidebar of the manual, and the
 * sidebars of the API reference by their paths.
 */
export function configOf({ base, sidebar, api }) {
  return {
    base,
    title: "muon",
    description: "Typed services for Deno, Bun and Node",
    lang: "en",
    // Without an icon, browsers ask for /favicon.ico.
    head: [["link", { rel: "icon", href: "data:," }]],
    // dead_links.ts checks more.
    ignoreDeadLinks: true,
    // Otherwise each page would contain all sidebars.
    metaChunk: true,
    markdown: {
      html: false,
      attrs: { disable: true },
      anchor: { slugify: (heading) => slug(heading) },
      config: (markdown) => markdown.use(renderAsGitHub).use(controlLineBreaks),
    },
    themeConfig: {
      nav: [
        { text: "Start", link: "/docs/start" },
        { text: "Manual", link: "/docs/", activeMatch: "^/docs/(?!start)" },
        { text: "API", link: "/api/", activeMatch: "^/api/" },
        { text: "Changelog", link: "/CHANGELOG" },
        // VitePress adds the base only to links to pages.
        { text: "llms.txt", link: `${base}llms.txt`, target: "_blank" },
      ],
      sidebar: { "/": sidebar, ...api },
      outline: [2, 3],
      search: { provider: "local", options: SEARCH },
    },
  };
}

/** Makes the Markdown mean what it means in the repository. */
function renderAsGitHub(markdown) {
  markdown.disable("emoji");
  const { rules } = markdown.renderer;
  for (const name of ["text", "code_inline"]) {
    const render = rules[name];
    // Vue would evaluate {{ }}.
    rules[name] = (...args) => render(...args).replaceAll("{", "&#123;");
  }
  const openLink = rules.link_open;
  rules.link_open = (tokens, at, ...rest) => {
    const href = tokens[at].attrGet("href");
    if (!URL.canParse(href)) tokens[at].attrSet("href", sitePathOf(href));
    return openLink(tokens, at, ...rest);
  };
}

/** A long path may break after a slash, so that it does not widen its column. A flag must not break after its dashes. */
function controlLineBreaks({ renderer: { rules } }) {
  for (const name of ["text", "code_inline"]) {
    const render = rules[name];
    rules[name] = (tokens, at, ...rest) => {
      const token = tokens[at];
      if (/^--?[\w-]{1,32}$/.test(token.content)) token.attrSet("class", "flag");
      const html = render(tokens, at, ...rest);
      return token.content.length > 20 ? html.replaceAll(/(?<=\w)\/(?=\w)/g, "/<wbr>") : html;
    };
  }
}

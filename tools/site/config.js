/**
 * The settings of VitePress. The files that import the site's tools are JavaScript, as the type check runs without them.
 *
 * @module
 */

import { slug } from "github-slugger";
import { searchOptionsOf } from "./search_index.js";
import { sitePathOf } from "./sidebar.ts";

/**
 * Returns the settings.
 *
 * @param {{ base: string, sidebar: object[], api: object, tasks: object }} site The base path, the sidebar of the
 * manual, the sidebars of the API reference by their paths, and what each page helps to do.
 */
export function configOf({ base, sidebar, api, tasks }) {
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
    // Some parts of Mermaid are larger than Vite's limit of 500 kB, and so is the index of the search.
    vite: { build: { chunkSizeWarningLimit: 3000 } },
    markdown: {
      html: false,
      attrs: { disable: true },
      anchor: { slugify: (heading) => slug(heading) },
      config: (markdown) =>
        markdown.use(renderAsGitHub).use(controlLineBreaks).use(labelCells).use(drawDiagrams),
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
      search: { provider: "local", options: searchOptionsOf(tasks) },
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
      if (/^--?[\w-][\w=. -]{0,31}$/.test(token.content)) token.attrSet("class", "flag");
      const html = render(tokens, at, ...rest);
      return token.content.length > 20 ? html.replaceAll(/(?<=\w)\/(?=\w)/g, "/<wbr>") : html;
    };
  }
}

/** A phone shows the cells of a row one below the other, so each cell needs the name of its column. */
function labelCells(markdown) {
  markdown.core.ruler.push("label_cells", ({ tokens }) => {
    let labels = [];
    let column = 0;
    for (const [at, token] of tokens.entries()) {
      if (token.type === "table_open") labels = [];
      if (token.type === "tr_open") column = 0;
      if (token.type === "th_open") {
        labels.push(tokens[at + 1].children.map(({ content }) => content).join(""));
      }
      if (token.type === "td_open") token.attrSet("data-label", labels[column++]);
    }
  });
}

/** Gives each block of Mermaid to the theme's component `Diagram`. */
function drawDiagrams({ renderer: { rules }, utils }) {
  const renderCode = rules.fence;
  rules.fence = (tokens, at, ...rest) => {
    const { info, content } = tokens[at];
    if (info.trim() !== "mermaid") return renderCode(tokens, at, ...rest);
    return `<Diagram source="${utils.escapeHtml(content)}" />`;
  };
}

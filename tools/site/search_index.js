/**
 * What the index of the search has. `theme/search.js` has the rules for words and for the order of results.
 *
 * @module
 */

import { MINI_SEARCH } from "./theme/search.js";

const MEMBER_GROUP = /^## (?:Properties|Methods|Accessors)$/m;

/**
 * Returns the options of VitePress's local search.
 *
 * @param {Record<string, string>} tasks What the index of the manual says about each page, by the page's address.
 */
export function searchOptionsOf(tasks) {
  // The beginning of a page stands for the whole page.
  const taskOf = ({ id, titles }) => titles.length === 0 ? tasks[/\/docs\/[^#]*/.exec(id)?.[0]] : undefined;
  return {
    detailedView: true,
    _render: (source, env, markdown) =>
      env.relativePath.startsWith("api/")
        ? renderApiPage(source, (text) => markdown.render(text, env))
        : markdown.render(source, env),
    miniSearch: {
      options: {
        ...MINI_SEARCH.options,
        extractField: (section, field) => field === "task" ? taskOf(section) : section[field],
      },
    },
  };
}

/**
 * Renders the summary of an API page, and the names of the members that it declares itself. Their texts would double
 * the size of the index.
 */
function renderApiPage(source, render) {
  const [title, ...sections] = source.replaceAll(/^```[^]*?^```/gm, "").split(/^(?=#{2,} )/m);
  const headings = sections.map((section) => section.split("\n")[0]);
  // Render all headings, because the anchor of a heading depends on those before it.
  const html = render([title.match(/^# .*/m)?.[0], ...headings].join("\n")).split(/^(?=<h\d)/m).slice(1);
  const isOwnMember = (at) => {
    const next = headings.findIndex((heading, other) => other > at && /^###? /.test(heading));
    return headings[at].startsWith("### ") &&
      MEMBER_GROUP.test(headings.slice(0, at).findLast((heading) => heading.startsWith("## ")) ?? "") &&
      !headings.slice(at, next < 0 ? undefined : next).includes("#### Inherited from");
  };
  return render(source.split("\n## ")[0]) + html.filter((_, at) => isOwnMember(at)).join("");
}

/**
 * VitePress's default theme, with the fonts of the reader's system, diagrams and muon's rules for the search.
 *
 * @module
 */

import DefaultTheme from "vitepress/theme-without-fonts";
import Diagram from "./diagram.js";
import { MINI_SEARCH } from "./search.js";
import "./style.css";
import "./first_page.css";

/** The theme, in the form that VitePress takes. */
export default {
  extends: DefaultTheme,
  enhanceApp({ app, siteData }) {
    app.component("Diagram", Diagram);
    siteData.value = withSearchRules(siteData.value);
  },
};

/** VitePress sends the functions of its settings to the browser as text, in which they could not reach the stemmer. */
function withSearchRules(site) {
  const { search } = site.themeConfig;
  const options = { ...search.options, miniSearch: MINI_SEARCH };
  return { ...site, themeConfig: { ...site.themeConfig, search: { ...search, options } } };
}

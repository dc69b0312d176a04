/**
 * VitePress's default theme, with the fonts of the reader's system.
 *
 * @module
 */

import "./style.css";

export { default } from "vitepress/theme-without-fonts";

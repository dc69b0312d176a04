/**
 * Turns the source of a diagram into SVG. Every page preloads what the theme imports, even with `import()`, so only
 * this file names Mermaid.
 *
 * @module
 */

/** Mermaid needs a new id for each drawing. */
let drawings = 0;

/** Returns the SVG of a diagram, and its width in pixels. */
export async function draw(source, dark) {
  const { default: mermaid } = await import("mermaid");
  mermaid.initialize({ startOnLoad: false, suppressErrorRendering: true, theme: dark ? "dark" : "neutral" });
  const { svg } = await mermaid.render(`diagram-${++drawings}`, source);
  const { viewBox } = new DOMParser().parseFromString(svg, "text/html").querySelector("svg");
  return { svg, width: viewBox.baseVal.width };
}

/**
 * Draws a Mermaid diagram in the browser.
 *
 * @module
 */

import { useData } from "vitepress";
import { defineComponent, h, onMounted, shallowRef, watch } from "vue";

/** Mermaid needs a new id for each drawing. */
let drawings = 0;

/** Shows `source` as a diagram in the page's colors. Until it is drawn, and if that fails, the source is shown. */
export default defineComponent({
  props: { source: { type: String, required: true } },
  setup(props) {
    const { isDark } = useData();
    const drawing = shallowRef({});
    onMounted(() =>
      watch([() => props.source, isDark], async ([source, dark], _before, onCleanup) => {
        let isCurrent = true;
        onCleanup(() => isCurrent = false);
        const result = await draw(source, dark).catch((error) => ({ error }));
        if (isCurrent) drawing.value = result;
      }, { immediate: true })
    );
    return () => {
      const { svg, width, error } = drawing.value;
      if (svg !== undefined) {
        return h("div", {
          key: "drawn",
          class: "diagram",
          style: { "--diagram-width": `${width}px` },
          innerHTML: svg,
        });
      }
      return h("div", { class: "diagram" }, [
        error && h("p", { role: "alert" }, `The diagram cannot be drawn: ${error.message}`),
        h("pre", props.source),
      ]);
    };
  },
});

async function draw(source, dark) {
  const { default: mermaid } = await import("mermaid");
  mermaid.initialize({ startOnLoad: false, suppressErrorRendering: true, theme: dark ? "dark" : "neutral" });
  const { svg } = await mermaid.render(`diagram-${++drawings}`, source);
  const { viewBox } = new DOMParser().parseFromString(svg, "text/html").querySelector("svg");
  return { svg, width: viewBox.baseVal.width };
}

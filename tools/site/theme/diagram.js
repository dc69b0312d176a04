/**
 * Draws a Mermaid diagram in the browser.
 *
 * @module
 */

import { useData } from "vitepress";
import { defineComponent, h, onBeforeUpdate, onMounted, onUpdated, shallowRef, watch } from "vue";

/** Shows `source` as a diagram in the page's colors. Until it is drawn, and if that fails, the source is shown. */
export default defineComponent({
  props: { source: { type: String, required: true } },
  setup(props) {
    const { isDark } = useData();
    const drawing = shallowRef({});
    // Keep a link's heading in its place, because a drawing has another height than its source.
    let target;
    onBeforeUpdate(() => target = visibleTarget());
    onUpdated(() => target && scrollBy(0, target.heading.getBoundingClientRect().top - target.top));
    onMounted(() =>
      watch([() => props.source, isDark], async ([source, dark], _before, onCleanup) => {
        let isCurrent = true;
        onCleanup(() => isCurrent = false);
        // VitePress scrolls to a link's heading in the next frame, by a position that it has measured before.
        for (let frame = 0; frame < 2; frame++) await new Promise(requestAnimationFrame);
        const result = await import("./draw.js").then(({ draw }) => draw(source, dark)).catch((error) => ({
          error,
        }));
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

/** Returns the heading that the address names, if it is on the screen, with its distance from the top. */
function visibleTarget() {
  const heading = [...document.querySelectorAll("main [id]")].find(({ id }) =>
    `#${encodeURI(id)}` === location.hash
  );
  const top = heading?.getBoundingClientRect().top;
  return top >= 0 && top < innerHeight ? { heading, top } : undefined;
}

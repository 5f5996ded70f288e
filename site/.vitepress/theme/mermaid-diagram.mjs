import { useData, withBase } from "vitepress";
import { h, onMounted, ref, watch } from "vue";

/** On a narrow screen, a diagram shrinks to this part of its size, and then scrolls. */
const MIN_SCALE = 0.7;

let diagrams = 0;

/** Draws a diagram in the current theme's colours. Until then, and without JavaScript, it shows the source. */
export const MermaidDiagram = {
  props: { source: String },
  setup(props) {
    const { isDark } = useData();
    const source = decodeURIComponent(props.source);
    const svg = ref("");
    const draw = async () => {
      const { default: mermaid } = await import(/* @vite-ignore */ withBase("/mermaid/mermaid.esm.min.mjs"));
      mermaid.initialize({ startOnLoad: false, theme: isDark.value ? "dark" : "neutral" });
      const drawn = await mermaid.render(`mermaid-${diagrams++}`, source);
      svg.value = drawn.svg.replace(/max-width: ([\d.]+)px;/, (max, px) => `${max} min-width: ${px * MIN_SCALE}px;`);
    };
    onMounted(() => watch(isDark, draw, { immediate: true }));
    return () =>
      svg.value ? h("div", { class: "diagram", innerHTML: svg.value }) : h("pre", { class: "diagram" }, source);
  },
};

import DefaultTheme from "vitepress/theme-without-fonts";
import { miniSearch } from "../../search.mjs";
import { MermaidDiagram } from "./mermaid-diagram.mjs";
import "./style.css";

export default {
  extends: DefaultTheme,
  enhanceApp({ app, siteData }) {
    app.component("MermaidDiagram", MermaidDiagram);
    // VitePress sends the configuration's functions to the browser as text, without the stemmer that they import.
    siteData.value.themeConfig.search.options.miniSearch = miniSearch;
  },
};

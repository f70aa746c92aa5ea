/** Configures VitePress. Its source folder is the repository, so it reads the pages in place. */
import { cpSync } from "node:fs";
import { join } from "node:path";
import { defineConfig, type Plugin } from "vitepress";
import { downloads, markdown } from "./markdown.ts";
import { ADVISOR, HOME, LAB, linkTo, nav, read, ROOT, routeOf, sidebar, toHtml } from "./pages.ts";

const icon = `data:image/svg+xml,${encodeURIComponent(read("src/console/app/icon.svg"))}`;
const tagline = toHtml(read(HOME).split("\n\n")[1] ?? "");

const hero = {
  name: "Quorate",
  tagline,
  image: { src: icon, alt: "" },
  actions: [
    { text: "Get started", link: sidebar["/"][0].items[0].link },
    { text: "Which primitive do I need?", link: linkTo(ADVISOR), theme: "alt" },
    { text: "Run the lab", link: linkTo(LAB), theme: "alt" },
  ],
};

const adaptVitePress: Plugin = {
  name: "adapt-vitepress",
  enforce: "pre",
  // Vite would look for these packages in the source folder. They work without being bundled.
  configResolved({ optimizeDeps }) {
    optimizeDeps.include = optimizeDeps.include?.filter((name) => !/^(vitepress|vue)\b/.test(name));
  },
  // The pages are outside `site`, so they cannot find its packages by themselves.
  resolveId(id, _importer, options) {
    if (id !== "vue" && id !== "vue/server-renderer") return undefined;
    return options.ssr
      ? { id, external: true }
      : this.resolve(id, join(ROOT, "site", "package.json"));
  },
  // The default theme nests two buttons in each sidebar heading. Screen readers need only one.
  transform(code, id) {
    if (!id.endsWith("/VPSidebarItem.vue")) return undefined;
    return code.replace(':role="itemRole"', "").replace(':tabindex="item.items && 0"', "");
  },
};

export default defineConfig({
  title: "Quorate",
  description: tagline.replaceAll(/<[^>]*>/g, ""),
  head: [["link", { rel: "icon", href: icon }]],
  srcDir: ROOT,
  srcExclude: ["{bench,deploy,examples,src,test,tools}/**"],
  outDir: join(ROOT, "dist", "site"),
  cacheDir: join(ROOT, "site", "node_modules", ".cache"),
  rewrites: routeOf,
  ignoreDeadLinks: "localhostLinks",
  metaChunk: true,
  markdown,
  transformPageData({ filePath, frontmatter }) {
    // A guide is short, and its code needs the width more than it needs an outline.
    if (filePath.startsWith("docs/guide/")) frontmatter["aside"] = false;
    if (filePath === HOME) Object.assign(frontmatter, { layout: "home", hero });
    if (filePath === LAB) Object.assign(frontmatter, { layout: "home", pageClass: "wide" });
  },
  buildEnd({ outDir }) {
    for (const file of downloads) cpSync(join(ROOT, file), join(outDir, file));
  },
  themeConfig: {
    logo: icon,
    nav,
    sidebar,
    search: {
      provider: "local",
      options: {
        miniSearch: { searchOptions: { combineWith: "AND", fuzzy: 0.1 } },
        _render: (text, env, md) =>
          routeOf(env.relativePath).startsWith("internals/") ? "" : md.render(text, env),
      },
    },
  },
  vite: {
    plugins: [adaptVitePress],
    optimizeDeps: {
      noDiscovery: true,
      include: ["react", "react/jsx-runtime", "react-dom/client"],
    },
    esbuild: { jsx: "automatic", jsxDev: false },
    server: { watch: { ignored: [join(ROOT, "dist", "**")] } },
    // Each diagram is a file of its own, and the search index is one large script.
    build: { target: "esnext", assetsInlineLimit: 0, chunkSizeWarningLimit: 2_000 },
  },
});

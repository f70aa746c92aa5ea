/**
 * `npm run screenshots` renews the picture of the console in the docs. With a folder as its
 * argument, it writes every view there instead: light, dark, and at the width of a phone.
 */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { openShop } from "../../src/cli/demo/shop.ts";
import { connect } from "../../src/sdk/index.ts";
import { startServer } from "../../src/server/index.ts";
import { launch, Tab, VIEWS } from "./browser.ts";
import { MESH_VIEW, serveMesh } from "./mesh-page.ts";
import { RUN_VIEW, serveRun } from "./run-page.ts";

const DESKTOP = { width: 1280, height: 880 };
const LOOKS = {
  light: { viewport: DESKTOP, colorScheme: "light" },
  dark: { viewport: DESKTOP, colorScheme: "dark" },
  phone: { viewport: { width: 375, height: 700 }, colorScheme: "light" },
} as const;
/** The charts need this long to fill. */
const CHART_MS = 240_000;

/** The shop has none, and the overview has lines for it. */
async function addTroubleInNamespaces(url: string): Promise<void> {
  await using q = await connect(url);
  await q.namespace("staging").queue("emails").add(1);
  const deep = q.namespace("tenants").namespace("acme-international-holdings").namespace("eu");
  await deep.queue("monthly-invoice-exports").add(1);
}

const [folder] = process.argv.slice(2);
const server = await startServer({ listen: "127.0.0.1:0" });
const base = `${server.clientUrls[0]}/`;
try {
  await using _shop = await openShop(server.url);
  // The last minute of a chart is nearly complete then.
  if (folder === undefined) await sleep(CHART_MS - ((Date.now() + 8_000) % 60_000));
  await using browser = await launch();
  if (folder === undefined) {
    await using tab = await Tab.open(browser, LOOKS.light);
    await tab.show(base, VIEWS.queue);
    await tab.sees("Handler time");
    await tab.page.screenshot({
      path: join(import.meta.dirname, "../../../docs/guide/console.png"),
    });
  } else {
    await addTroubleInNamespaces(server.url);
    await using mesh = await serveMesh();
    await using run = await serveRun();
    for (const [look, options] of Object.entries(LOOKS)) {
      await using tab = await Tab.open(browser, options);
      for (const [name, view] of Object.entries({ ...VIEWS, meshes: MESH_VIEW, items: RUN_VIEW })) {
        await tab.show(view === MESH_VIEW ? mesh.base : view === RUN_VIEW ? run.base : base, view);
        await tab.page.screenshot({ path: join(folder, `${look}-${name}.png`), fullPage: true });
      }
    }
  }
} finally {
  await server.close();
}

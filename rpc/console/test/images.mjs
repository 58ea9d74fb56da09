// Takes the images in docs/images. "make console PART=images" runs it.

import { mkdirSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { Cluster, launch } from "./cluster.mjs";

const folder = process.argv[2] ?? fileURLToPath(new URL("../../../docs/images", import.meta.url));
const minutes = Number(process.argv[3] ?? 20); // of traffic before the first image
const views = {
  overview: "#/",
  tenants: "#/tenants",
  tenant: "#/tenants/123",
  node: "#/nodes/demo-2",
  user: "#/tenants/123",
};
const screens = [
  ["light", { width: 1280, height: 1080 }, "light"],
  ["dark", { width: 1280, height: 1080 }, "dark"],
  ["phone-light", { width: 390, height: 1000 }, "light"],
  ["phone-dark", { width: 390, height: 1000 }, "dark"],
];

mkdirSync(folder, { recursive: true });
const cluster = new Cluster();
const browser = await launch();
const url = await cluster.demo("--traffic");
await new Promise((resolve) => setTimeout(resolve, minutes * 60_000));
for (const [screen, viewport, colorScheme] of screens) {
  const page = await browser.newPage({ viewport, colorScheme });
  const session = await page.context().newCDPSession(page);
  for (const [view, hash] of Object.entries(views)) {
    await page.goto(url + hash);
    if (view === "tenant") {
      await page.locator(".stream .live:not(.off)").waitFor();
      await page.getByRole("button", { name: "Change a cost" }).click();
      await page.getByText("fresh after").waitFor();
      await page.mouse.move(0, 0);
    }
    if (view === "user") {
      await page.getByLabel("Permissions").check();
      await page.getByLabel("User").press("Enter");
      await page.locator(".user").waitFor();
    }
    await page.waitForTimeout(1500); // the charts and the figures are there
    const image = await session.send("Page.captureScreenshot", { format: "webp", quality: 75 });
    writeFileSync(`${folder}/${view}-${screen}.webp`, Buffer.from(image.data, "base64"));
  }
  await page.close();
}
await browser.close();
await cluster.stop();

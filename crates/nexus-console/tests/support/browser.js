// Drives Chromium by the roles and labels that a person or a screen reader uses.

import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";

// `import` would first scan these large packages for their exports, which takes a second in every script.
const require = createRequire(import.meta.url);
const { chromium } = require("playwright-core");
const AXE = readFileSync(require.resolve("axe-core/axe.min.js"), "utf8");

// The headless shell is Chromium without its own user interface, which would cost seconds in every script.
const FIND_BROWSER = "command -v chromium-headless-shell || command -v chromium";

export const browser = await chromium.launch({
  executablePath: execSync(FIND_BROWSER, { encoding: "utf8" }).trim(),
  args: ["--disable-gpu"],
});

/** Uncaught errors, breaches of the Content-Security-Policy, alerts, and requests to other hosts. */
export const faults = [];

const named = (name) => ({ name, exact: true });

export async function openPage(address, options = {}) {
  const context = await browser.newContext({
    viewport: { width: 1360, height: 850 },
    locale: "en-GB",
    // A turning spinner would be drawn 60 times a second while the node works.
    reducedMotion: "reduce",
    ...options,
  });
  context.setDefaultTimeout(60_000);
  const page = await context.newPage();
  const { origin } = new URL(address);
  page.on("pageerror", (error) => faults.push(error.stack));
  page.on("console", (it) => /Content.Security.Policy|Trusted/.test(it.text()) && faults.push(it.text()));
  page.on("request", (it) => new URL(it.url()).hostname.startsWith("127.") || faults.push(`requested ${it.url()}`));
  page.on("dialog", (dialog) => {
    if (dialog.type() !== "beforeunload") faults.push(`${dialog.type()}: ${dialog.message()}`);
    dialog.accept();
  });
  await page.goto(address);
  const dialog = page.getByRole("dialog");
  return Object.assign(page, {
    dialog,
    /** Goes to a view as the back button does, which is much cheaper than loading the page. */
    visit: (view) =>
      page.evaluate((address) => {
        history.pushState(null, "", address);
        dispatchEvent(new PopStateEvent("popstate"));
      }, `${origin}/console/${view}`),
    see: (text, scope = page) => scope.getByText(text).filter({ visible: true }).first().waitFor(),
    seeNo: (text) => page.getByText(text).first().waitFor({ state: "detached" }),
    row: (hasText) => page.locator("tr, .items > li, .long-list li").filter({ hasText }),
    field: (label, scope = page) => scope.getByLabel(label, { exact: true }),
    use: (name, scope = page) =>
      scope
        .getByRole("button", named(name))
        .or(scope.getByRole("link", named(name)))
        .first()
        .click(),
    /** Opens a page from the menu, and first the group that it is folded into. */
    async menu(name) {
      const menu = page.getByRole("navigation", named("Pages"));
      await menu.waitFor();
      const folded = menu.locator("details:not([open])", { has: page.getByText(name, { exact: true }) });
      if (await folded.count()) await folded.locator("summary").click();
      await menu.getByRole("link", { name: new RegExp(`^${name}`) }).click();
    },
    /** Fills in the open dialog, and presses its button. */
    async submit(button, fields = {}, scope = dialog) {
      for (const [label, value] of Object.entries(fields)) await page.field(label, scope).fill(value);
      await page.use(button, scope);
    },
    async typeAtEnd(text) {
      await page.field("Content").and(page.locator("[contenteditable=true]")).press("Control+End");
      await page.keyboard.insertText(text);
    },
    settle: () => page.waitForFunction(() => document.querySelector("h1") && !document.querySelector(".loading")),
  });
}

/** Opens the console through the one-time link of `nexus console`. */
export async function openConsole(node, { key, ...options } = {}) {
  const page = await openPage(node.cli("console --print", key), options);
  await page.see(/^Live$/);
  return page;
}

export async function assertAccessible(page, options = {}) {
  await page.settle();
  if (await page.evaluate(() => !window.axe)) await page.evaluate(AXE);
  const found = await page.evaluate(
    async (options) => (await window.axe.run({ resultTypes: ["violations"], preload: false, ...options })).violations,
    options,
  );
  const serious = found.filter((it) => ["serious", "critical"].includes(it.impact));
  assert.deepEqual(
    serious.map((it) => `${page.url()}: ${it.id}: ${it.nodes[0].html} ${it.nodes[0].failureSummary}`),
    [],
  );
}

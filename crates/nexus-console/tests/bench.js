// Measures how quickly views appear, each with much data and, as the baseline, with little.

import { browser, openConsole } from "./support/browser.js";
import { Node } from "./support/node.js";

const ROUNDS = 5;
const node = await new Node().start();
const times = (length, make) => Array.from({ length }, (_, index) => make(index));

async function fill(client, folder, files) {
  const steps = times(files, (index) => ({ op: "write", path: `${folder}/${index}`, content: "line", parents: true }));
  while (steps.length) await client.post("batch", { steps: steps.splice(0, 100) });
}

async function median(measure) {
  const results = [];
  for (let round = 0; round < ROUNDS; round++) results.push(await measure(round));
  return Math.round(results.sort((one, other) => one - other)[ROUNDS >> 1]);
}

/** Returns the time from the start of `action` to the first frame with `text` in the element `selector`. */
async function timeUntil(page, action, selector, text = "") {
  const began = Date.now();
  await action();
  const ended = await page.evaluate(
    async ([selector, text]) => {
      do await new Promise(requestAnimationFrame);
      while (!document.querySelector(selector)?.textContent.includes(text));
      return Date.now();
    },
    [selector, text],
  );
  return ended - began;
}

const framesPerSecond = (page, selector) =>
  page.locator(selector).evaluate(async (list) => {
    const began = performance.now();
    for (let frame = 0; frame < 180; frame++) list.scrollBy(0, (await new Promise(requestAnimationFrame)) && 100);
    return Math.round(180_000 / (performance.now() - began));
  });

const rows = {};
const page = await openConsole(node, { reducedMotion: "no-preference" });
for (const [column, divisor] of Object.entries({ small: 100, large: 1 })) {
  const note = (row, value) => Object.assign(rows, { [row]: { ...rows[row], [column]: value } });
  await page.goto("about:blank");
  await fill(node, `/${column}/folder`, 100_000 / divisor);
  await fill(node.inSession(`${column}-session`), `/${column}/work`, 10_000 / divisor);
  const text = (word) => ({ [`/${column}/text`]: times(25_000 / divisor, (index) => `${word} ${index}\n`).join("") });
  await node.write(text("old"));
  await node.inSession(`${column}-diff`).write(text("new"));
  while ((await node.post("sql", { sql: `SELECT 1 FROM files WHERE path = '/${column}/text'` })).rows.length === 0)
    await page.waitForTimeout(1000);

  const devtools = await page.context().newCDPSession(page);
  const firstView = async () => {
    await devtools.send("Network.clearBrowserCache");
    return timeUntil(page, () => page.goto(`${node.url}/console/`, { waitUntil: "commit" }), ".story");
  };
  note("first view, ms", await median(firstView));
  const bytes = await page.evaluate(() =>
    performance.getEntries().reduce((sum, it) => sum + (it.transferSize ?? 0), 0),
  );
  note("first view, kB", Math.round(bytes / 1000));
  const change = async (round) => {
    await page.waitForTimeout(500);
    const session = `${column}-live-${round}`;
    return timeUntil(page, () => node.inSession(session).write({ "/live": session }), ".story", session);
  };
  note("a change appears, ms", await median(change));
  for (const [name, view, shown, list] of [
    ["100,000 entries", `files/${column}/folder`, ".entry", ".long-list"],
    ["10,000 changes", `session?name=${column}-session`, ".line", ".pane .long-list"],
    ["50,000 lines", `session?name=${column}-diff`, ".line", ".diff .long-list, .stack.scroll:not(:has(.long-list))"],
  ]) {
    const open = async () => {
      await page.visit("search");
      await page.waitForTimeout(300);
      return timeUntil(page, () => page.visit(view), shown);
    };
    note(`${name}, ms`, await median(open));
    note(`${name}, frames/s`, await framesPerSecond(page, list));
  }
}
for (const row of Object.values(rows)) row.ratio = Number((row.large / row.small).toFixed(2));
console.table(rows);
await browser.close();

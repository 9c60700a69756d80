import assert from "node:assert/strict";
import { faults, openConsole } from "./support/browser.js";
import { fileRoute, Node } from "./support/node.js";
import { test } from "./support/test.js";

const node = await new Node().start();
const page = await openConsole(node);
const MARKUP = `"><img src=x onerror=alert(1)>`;
const SCRIPT = "<script>alert(1)</script>";
const PDF = `%PDF-1.4
1 0 obj <</Type/Catalog/Pages 2 0 R/OpenAction<</S/JavaScript/JS(app.alert\\(1\\))>>>> endobj
2 0 obj <</Type/Pages/Kids[3 0 R]/Count 1>> endobj
3 0 obj <</Type/Page/Parent 2 0 R/MediaBox[0 0 200 20]>> endobj
trailer <</Root 1 0 R>>`;

test("contents, names, tags and memories stay text", async () => {
  await node.inSession("hostile").write({
    [`/${MARKUP}`]: "text",
    "/a.html": MARKUP + SCRIPT,
    "/a.csv": `name\n${SCRIPT}`,
    "/a.md": `${MARKUP}${SCRIPT} [link](javascript:alert(1)) ![picture](http://tracker.invalid/a.png)`,
    "/a.svg": `<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9" onload="alert(1)">${SCRIPT}</svg>`,
    "/a.pdf": PDF,
  });
  await node.post("tags", { path: "/a.svg", add: [SCRIPT] });
  await node.post("memories", { text: MARKUP });
  await node.indexed();
  for (const [view, text] of [
    ["", MARKUP],
    ["session?name=hostile", SCRIPT],
    [fileRoute(`/${MARKUP}`), "4 B"],
    ...["html", "csv", "md", "svg"].map((extension) => [`files/a.${extension}`, SCRIPT]),
    ["files/a.pdf", "Page 1 of 1"],
    ["search?q=onerror", MARKUP],
    ["memory", MARKUP],
  ]) {
    await page.visit(view);
    await page.see(text);
    await page.settle();
    assert.equal(await page.locator("body :is(script, iframe, [onerror], [href^=javascript])").count(), 0, view);
  }
});

test("a change needs the CSRF token", async () => {
  const status = (method) => page.evaluate(async (it) => (await fetch("/api/v2/files/a.md", it)).status, { method });
  assert.deepEqual([await status("DELETE"), await status("GET")], [403, 200]);
});

test("the browser refuses to parse HTML in the page, to run a file that is opened directly, and to frame the page", async () => {
  await assert.rejects(
    page.evaluate((html) => document.body.insertAdjacentHTML("beforeend", html), MARKUP),
    /TrustedHTML/,
  );
  for (const name of ["a.html", "a.svg"])
    await page.goto(`${node.url}/api/v2/files/${name}`).catch((error) => assert.match(error.message, /Download/));
  await page.route("**/outer", (it) =>
    it.fulfill({ contentType: "text/html", body: "<iframe src=/console/></iframe>" }),
  );
  const [blocked] = await Promise.all([
    page.waitForEvent("requestfailed", (it) => it.url().endsWith("/console/")),
    page.goto(`${node.url}/outer`),
  ]);
  assert.equal(blocked.failure().errorText, "net::ERR_BLOCKED_BY_RESPONSE");
  assert.ok(!faults.splice(0).includes("alert: 1"));
});

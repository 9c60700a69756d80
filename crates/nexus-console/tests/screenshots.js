// Saves a picture of every view, in light, in dark and on a phone.

import { execFileSync } from "node:child_process";
import { renameSync, writeFileSync } from "node:fs";
import { browser, openConsole } from "./support/browser.js";
import { Node } from "./support/node.js";
import { addTeam, SETTINGS, showView, VIEWS } from "./support/team.js";

const LOOKS = {
  light: {},
  dark: { colorScheme: "dark" },
  phone: { viewport: { width: 390, height: 844 }, isMobile: true },
};

// The node's clock starts in the past, so that the team's work is spread over an hour.
const node = new Node();
const clock = `${node.folder}/clock`;
let minutes = -54;
function pass(more) {
  minutes += more;
  writeFileSync(`${clock}.new`, `${minutes}m`);
  renameSync(`${clock}.new`, clock);
}
pass(0);
const library = execFileSync("find", ["/usr/lib", "-name", "libfaketimeMT.so.1", "-print", "-quit"]).toString().trim();
if (!library) throw new Error("libfaketime is missing; install it, for example with apt-get");
await node.start({
  ...SETTINGS,
  LD_PRELOAD: library,
  FAKETIME_TIMESTAMP_FILE: clock,
  FAKETIME_NO_CACHE: "1",
  FAKETIME_DONT_FAKE_MONOTONIC: "1",
});
await addTeam(node, pass);

for (const [look, options] of Object.entries(LOOKS)) {
  const page = await openConsole(node, options);
  for (const view of VIEWS) {
    await showView(page, view);
    await page.screenshot({ path: `../../target/screenshots/${look}/${view[0]}.png` });
  }
  await page.close();
}
await browser.close();
console.log("wrote the pictures to target/screenshots");

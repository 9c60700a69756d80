// The Rust test starts a cluster of two nodes, whose second node leads the zone `lab`.

import assert from "node:assert/strict";
import { it } from "node:test";
import { Assistant, ok, send, signIn } from "./support/oauth.js";

for (const zone of ["", "/zone:lab"])
  it(`each step for ${zone}/mcp can go to another member`, async () => {
    const issuers = process.env.URLS.split(",").map((url) => url + zone);
    const [one, other] = await Promise.all(issuers.map((it) => Assistant.register(it)));
    const admin = { authorization: `Bearer ${process.env.KEY}` };
    const { secret } = ok(
      await send(`${one.issuer}/api/v2/keys`, { id: "ann", name: "ann", rights: "read-write" }, admin),
    );
    let tokens = ok(await other.redeem(await one.code(await signIn(other.issuer, { key: secret }))));
    for (const member of [one, other]) {
      const [, url] = (await member.call({})).headers["www-authenticate"].match(/resource_metadata="(.*?)"/);
      const { resource } = await send(url);
      assert.equal(resource, `${member.issuer}/mcp`);
      assert.match((await member.call(tokens)).text, /helper~/);
      tokens = ok(await member.refresh(tokens, { resource }));
    }
    ok(await one.revoke(tokens.refresh_token));
    assert.equal((await other.call(tokens)).status, 401);
  });

"""Connects the official MCP client with OAuth, for the console's test `oauth-clients.js`.

Prints the authorisation URL, and reads the query with which the browser returns.
"""

import asyncio
import sys
from urllib.parse import parse_qsl

import httpx2
from mcp import Client
from mcp.client.auth import OAuthClientProvider
from mcp.client.streamable_http import streamable_http_client
from mcp.shared.auth import AuthorizationCodeResult, OAuthClientInformationFull, OAuthClientMetadata, OAuthToken


class Storage:
    tokens: OAuthToken | None = None
    client: OAuthClientInformationFull | None = None

    async def get_tokens(self) -> OAuthToken | None:
        return self.tokens

    async def set_tokens(self, tokens: OAuthToken) -> None:
        self.tokens = tokens

    async def get_client_info(self) -> OAuthClientInformationFull | None:
        return self.client

    async def set_client_info(self, client_info: OAuthClientInformationFull) -> None:
        self.client = client_info


async def open_browser(url: str) -> None:
    print(url, flush=True)


async def wait_for_code() -> AuthorizationCodeResult:
    return AuthorizationCodeResult(**dict(parse_qsl(await asyncio.to_thread(input))))


async def main(url: str, callback: str) -> None:
    storage = Storage()
    metadata = OAuthClientMetadata.model_validate({"client_name": "Reader", "redirect_uris": [callback]})
    auth = OAuthClientProvider(url, metadata, storage, open_browser, wait_for_code)
    async with (
        httpx2.AsyncClient(auth=auth, timeout=120, trust_env=False) as http,
        Client(streamable_http_client(url, http_client=http)) as client,
    ):
        written = await client.call_tool("write_file", {"path": "/notes/new", "content": "text"})
        assert written.is_error, written
        first = storage.tokens
        assert first is not None
        assert first.scope == "read"
        first.access_token = "expired"
        read = await client.call_tool("read_text_file", {"path": "/notes/plan"})
        assert "the plan" in str(read.content), read
        assert storage.tokens is not None
        assert storage.tokens.refresh_token != first.refresh_token


asyncio.run(main(*sys.argv[1:]))

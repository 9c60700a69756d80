"""Checked by mypy and never run. An ignore comment that is not needed is an error."""

from typing import assert_type

from nexus_filesystem import AsyncNexus, Nexus, NexusPath, models


def blocking(nx: Nexus) -> None:
    assert_type(nx.stat(nx.path("a") / "b", at=4), models.Stat)
    assert_type(next(nx.grep("a")), models.GrepMatch)
    assert_type(next(nx.pages(nx.list_forks, of="/a")), models.ForkPage)
    assert_type(next(nx.path("a").at(4).parent.iterdir()), NexusPath)
    with nx.path("a").open() as text, nx.path("a").open("rb") as binary:
        assert_type(text.read(), str)
        nx.write("/b", binary)
    nx.batch([{"op": "rename", "from": "/a", "to": "/b"}])
    nx.share("/a", "ann", role="reader")  # type: ignore[arg-type]
    nx.stat("/a", revision=4)  # type: ignore[call-arg]


async def awaiting(nx: AsyncNexus) -> None:
    assert_type(await nx.stat("/a"), models.Stat)
    assert_type(await anext(nx.grep("a")), models.GrepMatch)
    async with nx.path("a").open("rb") as file:
        assert_type(await file.read(), bytes)
    nx.mkdir("/a")  # type: ignore[unused-coroutine]

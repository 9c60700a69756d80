"""The memory tool, in the SDK's tool runners and compared with the SDK's own implementation."""

import asyncio

import pytest
from anthropic import Anthropic, AsyncAnthropic
from anthropic.tools import ToolError
from anthropic.tools.memory import BetaLocalFilesystemMemoryTool

from nexus_filesystem.adapters.anthropic import AsyncNexusMemoryTool, NexusMemoryTool

REQUEST = {"model": "scripted", "max_tokens": 99, "messages": [{"role": "user", "content": "Take notes."}]}


def command(name, path="/memories/a", **fields):
    return {"command": name, "old_path" if name == "rename" else "path": path, **fields}


def run(node, root, model):
    with node.client() as nx, nx.session(root.name), Anthropic(base_url=model.url) as claude:
        claude.beta.messages.tool_runner(tools=[NexusMemoryTool(nx, root)], **REQUEST).until_done()


def run_async(node, root, model):
    async def loop():
        async with node.async_client() as nx, AsyncAnthropic(base_url=model.url) as claude:
            tool = AsyncNexusMemoryTool(nx, root)
            async with nx.session(root.name):
                await claude.beta.messages.tool_runner(tools=[tool], **REQUEST).until_done()

    asyncio.run(loop())


@pytest.mark.parametrize("run", [run, run_async])
def test_a_model_keeps_what_it_has_not_seen(run, model, node, nx, root):
    (root / "a").write_text("a\nb\nc\n")
    steps = [
        command("view", view_range=[1, 2]),
        command("create", file_text="unread"),
        command("view", view_range=[3, 3]),
        lambda: nx.append(root / "a", "theirs\n"),
        command("insert", insert_line=1, insert_text="stale"),
        command("delete"),
        command("create", file_text="A\nb\nc\n"),
        command("str_replace", old_str="b", new_str="B"),
        command("rename", new_path="/memories/d/b"),
        command("view", "/memories"),
    ]
    model.script += [*(step if callable(step) else ("memory", step) for step in steps), "Done."]
    run(node, root, model)
    results = model.tool_results()
    assert [index for index, result in enumerate(results) if result.startswith("!")] == [1, 3, 4]
    assert "merged" in results[5] and results[-1].endswith("0B\t/memories/d/\n13B\t/memories/d/b")
    assert (root / "d/b").read_text() == "A\nB\nc\ntheirs\n"
    assert len(list(nx.history(session=root.name))) == 3


def test_results_equal_those_of_the_reference(nx, root, tmp_path):
    def result(tool, step):
        try:
            return tool.call(step)
        except ToolError:
            return "refused"

    tool, reference = NexusMemoryTool(nx, root / "new"), BetaLocalFilesystemMemoryTool(str(tmp_path))
    assert tool.call(command("view", "/memories/")).endswith("0B\t/memories/")
    for step in [
        command("view"),
        command("create", file_text="one\ntwo\nthree\nfour\nfive é"),
        command("create", "/memories/d/b", file_text=""),
        *(command("str_replace", old_str=old, new_str="2\n2") for old in ("two", "o", "absent", "")),
        *(command("insert", insert_line=line, insert_text="new\n") for line in (6, 0, 2, 99, -1)),
        *(command("view", view_range=lines) for lines in (None, [2, 3], [3, -1], [1, 99])),
        command("insert", "/memories/d/b", insert_line=0, insert_text="first"),
        command("rename", new_path="/memories/d/b"),
        command("rename", "/memories/d", new_path="/memories/e/f"),
        command("view", "/memories/e/f/b"),
        *(command("delete", path) for path in ("/memories", "/memories/e", "/memories/e")),
    ]:
        assert result(tool, step) == result(reference, step), step
    for path in ("/memories/../x", "/memoriesx", "/x", "/memories/.", None):
        assert result(tool, command("create", path, file_text="x")) == "refused"
    tool.clear_all_memory()
    assert [entry.path for entry in nx.scandir(root, recursive=True)] == [f"{root}/new"]

"""The session store, in the SDK's conformance suite and with the real Claude Code program."""

import asyncio
import itertools

import pytest
from claude_agent_sdk import ClaudeAgentOptions, ResultMessage, list_sessions_from_store, query
from claude_agent_sdk.testing import run_session_store_conformance

from nexus_filesystem import errors
from nexus_filesystem.adapters.claude_agent_sdk import NexusSessionStore

KEY = {"project_key": "..", "session_id": "a/b"}


def test_the_store_conforms(node, root):
    client, numbers = node.async_client(), itertools.count()
    asyncio.run(run_session_store_conformance(lambda: NexusSessionStore(client, root / str(next(numbers)))))


def test_a_session_resumes_without_its_local_transcript(model, nx, root, tmp_path):
    async def turn(prompt, machine, resume=None):
        options = ClaudeAgentOptions(
            session_store=NexusSessionStore(nx, root),
            resume=resume,
            cwd=tmp_path,
            env={"CLAUDE_CONFIG_DIR": str(tmp_path / machine)},
            tools=[],
            setting_sources=[],
        )
        async with asyncio.timeout(240):
            [result] = [one async for one in query(prompt=prompt, options=options) if isinstance(one, ResultMessage)]
        return result

    model.script += ["I have noted that.", "It is teal."]
    first = asyncio.run(turn("My colour is teal.", "first"))
    assert asyncio.run(turn("Which colour?", "second", first.session_id)).result == "It is teal."
    assert all(text in str(model.requests[-1]["messages"]) for text in ("My colour is teal.", "I have noted that."))
    [listed] = asyncio.run(list_sessions_from_store(NexusSessionStore(nx, root), str(tmp_path)))
    assert (listed.session_id, listed.first_prompt) == (first.session_id, "My colour is teal.")


def test_repeated_batches_other_writers_and_outdated_summaries(nx, root):
    async def check():
        mine, theirs = NexusSessionStore(nx, root), NexusSessionStore(nx, root)
        entries, marker = [{"type": "user", "uuid": str(number)} for number in range(8)], {"type": "mode"}
        await asyncio.gather(*(mine.append(KEY, [entry]) for entry in entries))
        await theirs.append(KEY, [entries[0], marker, marker])
        with pytest.raises(errors.ConflictError):
            await mine.delete(KEY)
        assert await mine.load(KEY) == [*entries, marker, marker]

        nx.append(root / "%2E%2E/a%2Fb/transcript.jsonl", '{"type": "title", "customTitle": "Added"}\n')
        for _ in range(2):
            [summary] = await mine.list_session_summaries("..")
            assert summary["session_id"] == "a/b" and "Added" in summary["data"].values()
            await mine.append(KEY, [marker])
        await mine.load(KEY)
        await mine.delete(KEY)
        assert await theirs.list_sessions("..") == []

    asyncio.run(check())

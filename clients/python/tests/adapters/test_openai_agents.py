"""The session for the OpenAI Agents SDK, in the real runner and beside other writers."""

import asyncio

import pytest
from agents import Agent, OpenAIResponsesModel, RunConfig, Runner, SessionSettings, function_tool
from openai import AsyncOpenAI

from nexus_filesystem import errors
from nexus_filesystem.adapters.openai_agents import NexusSession


def said(*texts):
    return [{"role": "user", "content": text} for text in texts]


def test_another_client_continues_the_conversation(model, node, root):
    @function_tool
    def weather(city: str) -> str:
        return f"Rain in {city}"

    async def turn(question):
        async with AsyncOpenAI(base_url=model.url) as openai:
            agent = Agent("assistant", model=OpenAIResponsesModel("scripted", openai), tools=[weather])
            session = NexusSession(node.async_client(), root, "chat")
            result = await Runner.run(agent, question, session=session, run_config=RunConfig(tracing_disabled=True))
            return result.to_input_list()

    model.script += [("weather", {"city": "Tromsø"}), "It rains.", "Yes."]
    first = asyncio.run(turn("How is the weather?"))
    asyncio.run(turn("Do I need a coat?"))
    assert model.requests[-1]["input"] == first + said("Do I need a coat?")
    assert "Rain in Tromsø" in (root / "chat.jsonl").read_text()


def test_items_of_other_writers_are_kept_until_they_were_read(nx, root):
    async def check():
        mine, theirs = NexusSession(nx, root, "a"), NexusSession(nx, root, "a")
        assert (await mine.get_items(), await mine.pop_item()) == ([], None)
        await mine.add_items(said("1", "2"))
        assert [await mine.pop_item()] == said("2")
        await asyncio.gather(*(session.add_items(said("a", "b")) for session in (mine, theirs) * 4))
        for remove in (mine.pop_item, mine.clear_session):
            with pytest.raises(errors.ConflictError):
                await remove()
        assert await mine.get_items() == said("1", *"ab" * 8)
        await mine.clear_session()
        assert await theirs.get_items() == []

    asyncio.run(check())


def test_limits_unusual_text_and_a_damaged_file(nx, root):
    session = NexusSession(nx, root, "../a/b", session_settings=SessionSettings(limit=1))
    items = said("a\r\n\u2028", "\\\ud83d", "\0")
    asyncio.run(session.add_items(items))
    assert [asyncio.run(session.get_items(limit)) for limit in (None, 0, 2, 4)] == [items[2:], [], items[1:], items]
    assert nx.path(session.path).parent == root
    nx.append(session.path, "damage")
    with pytest.raises(errors.CorruptError, match="line='4'"):
        asyncio.run(session.get_items())

"""A team's script that uses the Python package. It raises if a result is not the expected one.

NEXUS_URL and NEXUS_API_KEY name a new node and its administrator's key.
"""

import asyncio
import inspect
import io
import os
import pickle
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from typing import Any, assert_type

import fsspec  # type: ignore[import-untyped, unused-ignore]

from nexus_filesystem import (
    AsyncNexus,
    AsyncNexusPath,
    AsyncWatch,
    Attempt,
    LocalNode,
    Nexus,
    NexusError,
    NexusPath,
    PathArg,
    Point,
    Watch,
    errors,
    models,
)


@contextmanager
def raises(expected: type[Exception]) -> Iterator[None]:
    try:
        yield
    except expected:
        return
    raise AssertionError(f"{expected.__name__} was not raised")


def read(nx: Nexus, path: PathArg, at: Point | None = None) -> bytes:
    return nx.read(path, at=at).data


def files(nx: Nexus) -> None:
    nx.write("/files/a.txt", "one\ntwo\nthree\n", parents=True, exclusive=True, durability="sync")
    seen = assert_type(nx.read("/files/a.txt"), models.Content)
    nx.write("/files/a.txt", io.BytesIO(b"ONE\ntwo\nthree\n"), if_match=seen.etag)
    with raises(errors.ConflictError):
        nx.write("/files/a.txt", b"stale", if_match=seen.etag)
    nx.write("/files/a.txt", b"one\ntwo\nTHREE\n", based_on=seen.etag)
    nx.append("/files/a.txt", iter([b"four", b"\n"]))
    assert read(nx, "/files/a.txt") == b"ONE\ntwo\nTHREE\nfour\n"
    assert nx.read("/files/a.txt", version=1).data == seen.data
    assert nx.read("/files/a.txt", offset=8, length=5).data == b"THREE"
    assert len(nx.versions("/files/a.txt")) == 4
    assert [(match.path, match.line) for match in nx.grep("four", path="/files")] == [("/files/a.txt", 4)]
    assert nx.search("four", path="/files", wait_ms=60_000).hits[0].path == "/files/a.txt"

    nx.batch([{"op": "write", "path": "/files/b.txt", "content": "b"}, {"op": "mkdir", "path": "/files/c"}])
    names = [entry.path for entry in nx.scandir("/files", recursive=True, details=True)]
    assert names == ["/files/a.txt", "/files/b.txt", "/files/c"]
    assert [len(page.entries) for page in nx.pages(nx.list_directory, path="/files", limit=2)] == [2, 1]
    nx.remove("/files", recursive=True)
    assert not nx.path("/files").exists()


def paths(nx: Nexus) -> None:
    top = assert_type(nx.path("/paths"), NexusPath)
    notes = top / "docs" / "notes.md"
    assert (notes.name, notes.stem, notes.suffix) == ("notes.md", "notes", ".md")
    assert str(notes.relative_to(top)) == "docs/notes.md" and notes.as_uri() == "nexus://paths/docs/notes.md"
    notes.parent.mkdir(parents=True, exist_ok=True)
    with notes.open("w") as text:
        print("Call Zoë.", file=text)
    with notes.open("rb") as binary:
        binary.seek(5)
        assert binary.read() == "Zoë.\n".encode()
    with raises(RuntimeError), notes.open("wb") as discarded:
        discarded.write(b"half")
        raise RuntimeError("the writer failed")
    assert notes.read_text() == "Call Zoë.\n" and notes.stat().size == 11

    copy = notes.copy(top / "copy.md").rename(notes.with_suffix(".txt"))
    assert sorted(notes.parent.iterdir()) == [notes, copy] and list(top.rglob("*.md")) == [notes]
    assert [(directory.name, len(names)) for directory, _, names in top.walk()] == [("paths", 0), ("docs", 2)]
    link = top / "link"
    link.symlink_to("docs/notes.md")
    assert link.is_symlink() and link.is_file() and link.resolve() == notes
    assert pickle.loads(pickle.dumps(notes)).read_bytes() == copy.read_bytes()


def sessions(nx: Nexus) -> None:
    plan = nx.path("/plan.md")
    plan.write_text("May")
    with raises(RuntimeError), nx.session("failed", undo_on_error=True):
        plan.unlink()
        raise RuntimeError("the agent failed")
    assert plan.read_text() == "May"

    with nx.session("tidy") as agent:
        plan.write_text("June")
    agent.write("/notes.md", "late")
    assert (agent.session_name, nx.session_name) == ("tidy", None)
    records = list(nx.history(session="tidy"))
    assert len(records) == 2 and isinstance(records[0].time, datetime)
    assert nx.review_session(session="tidy").summary.modified == 1
    assert len(nx.undo(session="tidy", dry_run=True).effects) == 2
    report = assert_type(nx.undo(session="tidy", paths=["/plan.md"], on_conflict="abort"), models.UndoReport)
    assert [effect.path for effect in report.effects] == ["/plan.md"]
    assert (plan.read_text(), read(nx, "/notes.md")) == ("May", b"late")


def forks(nx: Nexus) -> None:
    before = nx.write("/main/call.md", "Call Bob.\n", parents=True).revision
    nx.create_snapshot("/main", name="first")
    nx.fork(from_="/main", to="/draft")
    assert not nx.edit("/draft/call.md", [{"old": "nothing like this", "new": ""}])
    assert nx.edit("/draft/call.md", [{"old": "Bob", "new": "Eve"}]).applied
    assert [fork.path for fork in nx.list_forks(of="/main").forks] == ["/draft"]
    assert not nx.merge("/draft", dry_run=True) and nx.merge("/draft")
    assert read(nx, "/main/call.md") == b"Call Eve.\n"
    assert read(nx, "/main/call.md", before) == nx.path("/main/call.md").at("first").read_bytes() == b"Call Bob.\n"


def watching(nx: Nexus) -> None:
    watch = assert_type(nx.watch("/*.log", kinds=["file_write"], timeout=60), Watch)
    for path in ["/one.log", "/other.txt", "/two.log"]:
        nx.write(path, "line")
    assert next(watch).path == "/one.log"
    assert next(nx.watch("/*.log", after=watch.position, timeout=60)).path == "/two.log"


def zones_and_tasks(nx: Nexus) -> None:
    def count(attempt: Attempt) -> object:
        attempt.write(f"/eng/jobs/{attempt.task.id}.txt", "counted")
        return {"words": len(attempt.payload["text"].split())}

    nx.create_zone("eng")
    assert nx.mount_zone("eng", "/eng").path == "/eng"
    nx.path("/eng/jobs").mkdir()
    task = assert_type(nx.submit_task("/eng/jobs", {"text": "ship it"}, capabilities=["english"]), models.Task)
    assert nx.work("/eng/jobs", count, capabilities=["english"], lease=60, idle_timeout=0) == 1
    done = nx.get_task("/eng/jobs", task.id)
    assert (done.state, done.result) == ("done", {"words": 2})
    nx.unmount_zone("/eng")
    with Nexus(zone="eng") as eng:
        assert read(eng, f"/jobs/{task.id}.txt") == b"counted"


def failures(nx: Nexus) -> None:
    try:
        nx.with_options(timeout=None, retry_for=0).read("/missing")
    except NexusError as error:
        assert isinstance(error, errors.NotFoundError)
        assert (error.kind, error.context["path"], error.outcome_unknown) == ("not_found", "/missing", False)
    else:
        raise AssertionError("a missing file was read")

    nx.write("/kept/a.txt", "a", parents=True)
    with raises(errors.AlreadyExistsError):
        nx.write("/kept/a.txt", "b", exclusive=True)
    with raises(errors.IsDirectoryError):
        nx.read("/kept")
    with raises(errors.NotEmptyError):
        nx.path("/kept").rmdir()
    nx.set_quota("/kept", bytes=4)
    with raises(errors.LimitExceededError):
        nx.write("/kept/b.txt", "too long")

    key = nx.create_key("reader", "reader", "read-only", kind="agent", prefix="/kept")
    with Nexus(nx.urls, key=key.secret, timeout=60, retry_for=0, use_environment=False) as reader:
        assert read(reader, "/kept/a.txt") == b"a"
        with raises(errors.PermissionDeniedError):
            reader.remove("/kept/a.txt")
        nx.revoke_key(key.key.key_id)
        with raises(errors.UnauthenticatedError):
            reader.whoami()

    for own, builtin in [
        (errors.NotFoundError, FileNotFoundError),
        (errors.AlreadyExistsError, FileExistsError),
        (errors.IsDirectoryError, IsADirectoryError),
        (errors.NotDirectoryError, NotADirectoryError),
        (errors.InvalidArgumentError, ValueError),
        (errors.UnauthenticatedError, PermissionError),
        (errors.PermissionDeniedError, PermissionError),
        (errors.UnavailableError, ConnectionError),
        (errors.CertificateError, ConnectionError),
        (errors.UnsupportedError, OSError),
        (errors.CorruptError, OSError),
    ]:
        assert issubclass(own, NexusError) and issubclass(own, builtin)


def data_library(nx: Nexus) -> None:
    # An installed package registers this class through its entry point.
    fsspec.register_implementation("nexus", "nexus_filesystem.adapters.fsspec.NexusFileSystem", clobber=True)
    with fsspec.open("nexus://data/sales.csv", "w") as file:
        file.write("1,2")
    fs: Any = fsspec.filesystem("nexus", endpoint_url=nx.urls[0], key=os.environ["NEXUS_API_KEY"], session="etl")
    before = fs.client.revision().revision
    with fs.transaction:
        fs.pipe("/data/sales.csv", b"3,4")
        fs.pipe("/data/_SUCCESS", b"", mode="create")
        assert not nx.path("/data/_SUCCESS").exists()
    assert fs.glob("/data/*.csv") == ["/data/sales.csv"] and fs.cat_file("/data/sales.csv", start=2) == b"4"
    assert fs.info("/data/sales.csv")["etag"] == nx.read("/data/sales.csv").etag
    assert fs.cat(f"nexus://.nexus/at/{before}/data/sales.csv") == b"1,2"
    assert fsspec.filesystem("nexus", client=nx, at=before).cat("/data/sales.csv") == b"1,2"
    assert len(nx.undo(session="etl").operations) == 1
    assert fs.ls("/data", detail=False) == ["/data/sales.csv"]


async def asynchronous() -> None:
    async def work(attempt: Attempt) -> object:
        return attempt.payload + 1

    async with AsyncNexus() as nx:
        report = assert_type(nx.path("/async/report.txt"), AsyncNexusPath)
        await report.parent.mkdir()
        watch = assert_type(await nx.watch(report, timeout=60), AsyncWatch)
        async with nx.session("report"), report.open("wb") as writer:
            await writer.write(b"Done.\n")
        assert (await anext(watch)).session == "report"
        assert [path async for path in report.parent.iterdir()] == [report]
        assert [match.line async for match in nx.grep("Done", path="/async")] == [1]
        with raises(RuntimeError):
            async with nx.session(undo_on_error=True):
                await report.write_text("Wrong.\n")
                raise RuntimeError("the agent failed")
        async with report.open("rb") as reader:
            assert await reader.read() == b"Done.\n"
        with raises(FileNotFoundError):
            await nx.read("/missing")

        task = await nx.submit_task("/async", 1)
        assert await nx.work("/async", work, idle_timeout=0) == 1
        assert (await nx.get_task("/async", task.id)).result == 2


def local_node() -> None:
    """Checks only the interface, because starting a node needs the program `nexus-node`."""
    inspect.signature(LocalNode).bind("data", key=None, settings={}, program="nexus-node", timeout=120)
    assert all(map(callable, [LocalNode.client, LocalNode.async_client, LocalNode.stop, LocalNode.__enter__]))


def main() -> None:
    with Nexus() as nx:
        for part in [files, paths, sessions, forks, watching, zones_and_tasks, failures, data_library]:
            part(nx)
    asyncio.run(asynchronous())
    local_node()


if __name__ == "__main__":
    main()

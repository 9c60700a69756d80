import asyncio
import csv
import gc
import io
import itertools
import random
import zipfile

import pytest
from relaying import eventually

from nexus_filesystem import errors

MIB = random.Random(41).randbytes(1 << 20)


def test_a_large_writer_commits_once_although_the_response_is_lost(connect, relay, root):
    relay.faults = [0]
    with connect(relay.url, retry_for=120).path(root, "f").open("wb") as file:
        for _ in range(11):
            file.write(MIB)
        assert not (root / "f").exists()
    assert file.result.stat.version == 1
    assert (root / "f").read_bytes() == MIB * 11


@pytest.mark.parametrize("size", [1, 10])
def test_an_exception_writes_nothing(connect, relay, root, size):
    nx = connect(relay.url)
    with pytest.raises(KeyError), nx.path(root, "f").open("wb") as file:
        file.write(MIB * size)
        raise KeyError
    with pytest.raises(ZeroDivisionError):
        nx.write(root / "f", (MIB * (1 // number) for number in (1, 0)))
    eventually(lambda: relay.closed == relay.opened > 0)
    assert not (root / "f").exists()


def test_an_iterator_is_sent_while_it_is_produced(connect, relay, root):
    def pieces():
        yield MIB
        eventually(lambda: relay.sent > 0)
        assert not (root / "f").exists()
        yield MIB

    assert connect(relay.url).write(root / "f", pieces()).stat.size == 2 << 20


def test_a_failed_writer_cannot_be_committed(connect, root, tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "missing"))
    with (
        pytest.raises(OSError, match="earlier write"),
        connect().path(root, "f").open("wb") as file,
        pytest.raises(FileNotFoundError),
    ):
        file.write(MIB * 9)


def test_a_cancelled_task_writes_nothing_and_its_session_is_undone(node, root):
    async def work(nx, started):
        async with nx.session(undo_on_error=True), nx.path(root, "large").open("wb") as file:
            await nx.write(root / "small", "x")
            await file.write(MIB * 10)
            started.set()
            await asyncio.Future()

    async def main():
        async with node.async_client() as nx, asyncio.TaskGroup() as tasks:
            task = tasks.create_task(work(nx, started := asyncio.Event()))
            await started.wait()
            task.cancel()

    asyncio.run(main())
    assert list(root.iterdir()) == []


def test_an_unfinished_text_file_is_discarded(root):
    path = root / "f"
    with pytest.raises(KeyError), path.open("w") as file:
        file.write("half")
        raise KeyError
    with pytest.raises(LookupError):
        path.open("w", encoding="no such encoding")
    with pytest.warns(RuntimeWarning, match="never closed"):
        path.open("w").write("half")
        gc.collect()
    assert not path.exists()


def test_the_standard_library_accepts_the_files(root):
    for mode in "xa":
        with (root / "t.csv").open(mode, newline="") as file:
            csv.writer(file).writerow([mode, "é\n"])
    with (root / "t.csv").open(newline="") as file:
        assert list(csv.reader(file)) == [["x", "é\n"], ["a", "é\n"]]
    with (root / "t.zip").open("wb") as file, zipfile.ZipFile(file, "w") as archive:
        archive.writestr("a", MIB)
    with (root / "t.zip").open("rb") as file, zipfile.ZipFile(file) as archive:
        assert archive.read("a") == MIB


def test_a_reader_keeps_its_version_through_seeks_and_changes(connect, nx, root):
    path, model, choose = root / "new/f", io.BytesIO(MIB), random.Random(1).randrange
    etag = nx.write(root / "old/f", MIB, parents=True).stat.etag
    nx.rename(root / "old", root / "new")
    with connect().path(path).open("rb") as file:
        assert (file.etag, file.size) == (etag, len(MIB))
        for change in lambda: None, lambda: path.write_text("new"), path.unlink:
            change()
            for _ in range(5):
                offset, size = choose(len(MIB) + 100_000), choose(400_000)
                ours, expected = [
                    (one.seek(offset), one.read(size), one.readline(), one.tell()) for one in (file, model)
                ]
                assert ours == expected


def test_a_reader_resumes_where_its_connection_broke(connect, relay, root):
    revision = root.client.write(root / "f", MIB).revision
    relay.faults = [600_000, 100_000]
    with connect(relay.url, retry_for=120).path(root, "f").at(revision).open("rb") as file:
        assert file.read() == MIB
    assert relay.opened == 3
    assert relay.received < 1.3 * len(MIB)


def test_any_source_of_bytes_can_be_written(connect, root):
    nx = connect()
    nx.write(root / "a", itertools.chain([b"one", b"", bytearray(b"two")]))
    with nx.path(root, "a").open("rb") as file:
        nx.write(root / "b", getattr(file, "inner", file))
    assert nx.read(root / "b", offset=2, length=3).data == b"etw"
    assert nx.read(root / "b", offset=6, length=3).data == b""
    with pytest.raises(TypeError):
        nx.write(root / "b", [1])
    with pytest.raises(errors.InvalidArgumentError, match="mode"), nx.path(root, "a").open("r+b"):
        pass


def test_text_files_and_lines_are_stored_as_utf8(connect, root):
    begun = io.TextIOWrapper(io.BytesIO("header\né\n".encode("utf-16")), "utf-16")
    next(begun)
    for source in (io.StringIO("é\n"), ["é", "\n"], begun):
        connect().write(root / "f", source)
        assert (root / "f").read_text() == "é\n"


def test_a_writer_seeks_unless_it_appends(connect, root):
    path, model = connect().path(root, "f"), io.BytesIO()
    with path.open("wb") as file:
        for offset, whence in [(0, 0), (1, 0), (2, 2), (-5, 1), (0, 2), (0, 0)]:
            assert (file.seek(offset, whence), file.write(b"abc")) == (model.seek(offset, whence), model.write(b"abc"))
    assert path.read_bytes() == model.getvalue()
    with path.open("ab") as file:
        assert file.tell() == len(model.getvalue())
        with pytest.raises(io.UnsupportedOperation):
            file.seek(0)

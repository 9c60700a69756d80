"""fsspec's own suite, the guarantees that it does not cover, and the libraries that use `nexus://`."""

import asyncio
import os
import pickle
import posixpath
import random
import subprocess
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import duckdb
import fsspec
import pandas
import pyarrow
import pytest
from fsspec.tests import abstract
from pyarrow import parquet

from nexus_filesystem import errors

LARGE = bytes(9 << 20)


class Fixtures(abstract.AbstractFixtures):
    @pytest.fixture
    def fs(self, fs):
        return fs

    @pytest.fixture
    def fs_path(self, root):
        return str(root)

    @pytest.fixture(scope="class")
    @classmethod
    def fs_glob_edge_cases_files(cls, node):
        """Creates the suite's source tree once, because its many cases only read it."""
        return cls()._glob_edge_cases_files(
            fsspec.filesystem("nexus", client=node.client()), posixpath.join, f"/{cls.__name__}"
        )


class TestCopy(abstract.AbstractCopyTests, Fixtures):
    pass


class TestGet(abstract.AbstractGetTests, Fixtures):
    pass


class TestPut(abstract.AbstractPutTests, Fixtures):
    pass


class TestOpen(abstract.AbstractOpenTests, Fixtures):
    pass


class TestPipe(abstract.AbstractPipeTests, Fixtures):
    pass


def test_ranges_behave_like_slices(fs, root):
    for data in (b"0123456789", b""):
        fs.pipe(f"{root}/a #%é", data)
        for start, end in [(None, None), (2, 5), (-3, None), (None, -2), (5, 2), (4, 4), (8, 99), (99, None), (-99, 1)]:
            assert fs.cat_file(f"nexus:/{root}/a #%é", start, end) == data[start:end]


@pytest.mark.parametrize("change", ["overwrite", "remove", "directory"])
def test_an_open_file_keeps_its_version(fs, root, change):
    data, path = random.Random(1).randbytes(50_000), f"{root}/final/a"
    fs.pipe(f"{root}/draft/a", data)
    fs.mv(f"{root}/draft", f"{root}/final")
    with fs.open(path, block_size=1000) as file:
        assert file.read(10) == data[:10]
        fs.pipe(path, b"short")
        if change != "overwrite":
            fs.rm(path)
        if change == "directory":
            fs.mkdir(path)
        assert pickle.loads(pickle.dumps(file)).read() == data[10:]
        file.seek(-5, 2)
        assert file.read() == data[-5:]


def test_conditions_are_checked_at_the_commit(fs, root):
    path = f"{root}/a"
    first, second = fs.open(path, "xb"), fs.open(path, "xb")
    first.write(b"first")
    first.close()
    with pytest.raises(FileExistsError):
        second.close()
    etag = fs.info(path)["etag"]
    fs.pipe(path, b"!", mode="append")
    with pytest.raises(errors.ConflictError):
        fs.pipe(path, b"stale", if_match=etag)
    with pytest.raises(ValueError, match="if_macth"):
        fs.pipe(path, b"stale", if_macth=etag)
    with pytest.raises(KeyError), fs.open(path, "wb") as file:
        file.write(b"half")
        raise KeyError
    fs.touch(path, truncate=False)
    assert fs.cat(path) == b"first!"


def test_a_transaction_is_one_commit(fs, root):
    fs.pipe(f"{root}/source", b"source")
    with fs.transaction:
        fs.pipe(f"{root}/new/large", LARGE)
        fs.copy(f"{root}/source", f"{root}/new/copy")
        pandas.DataFrame({"n": [1]}).to_csv(f"nexus:/{root}/new/a.csv", index=False)
        pandas.DataFrame({"n": [1]}).to_parquet(f"nexus:/{root}/new/a.parquet")
        assert fs.find(f"{root}/new") == []
    revisions = [info["revision"] for info in fs.ls(f"{root}/new")]
    assert revisions == revisions[:1] * 4
    assert (fs.cat(f"{root}/new/large") == LARGE, fs.cat(f"{root}/new/a.csv")) == (True, b"n\n1\n")


def test_a_failed_transaction_writes_nothing(fs, root):
    with pytest.raises(FileExistsError), fs.transaction:
        fs.pipe({f"{root}/small": b"small", f"{root}/large": LARGE})
        fs.pipe(f"{root}/taken", b"mine", mode="create")
        (root / "taken").write_text("theirs")
    for mistake, cause in [
        (lambda: fs.rm(f"{root}/taken"), "cannot remove"),
        (lambda: fs.open(f"{root}/taken", "ab"), "cannot append"),
        (lambda: fs.open(f"{root}/taken", "wb"), "close the file"),
        (lambda: fs.transaction.start(), "nested"),
        (lambda: fs.pipe(f"{root}/huge", bytes(48 << 20)), "less than 48 MiB"),
    ]:
        with pytest.raises(errors.NexusError, match=cause), fs.transaction:
            fs.pipe(f"{root}/small", b"small")
            mistake()
    assert fs.cat(fs.find(root)) == {f"{root}/taken": b"theirs"}


def test_moves_keep_history_and_links_are_not_walked(fs, nx, root):
    for content in (b"old", b"new"):
        fs.pipe({f"{root}/a/x": content, f"{root}/b/x": content})
    fs.mv(f"{root}/a/x", f"{root}/a/")
    fs.mv(f"{root}/*/x", f"{root}/c")
    assert [fs.info(f"{root}/c/{name}/x")["version"] for name in "ab"] == [2, 2]
    nx.symlink(str(root), root / "a/cycle")
    nx.symlink("../c/a/x", root / "a/file")
    nx.symlink("loop", root / "a/loop")
    assert fs.glob(f"{root}/a/cycle/c/**/x") == [f"{root}/a/cycle/c/{name}/x" for name in "ab"]
    assert not fs.exists(f"{root}/a/loop")
    with pytest.raises(ValueError, match="same name"):
        fs.mv(fs.find(f"{root}/c"), f"{root}/b/")
    assert [info["type"] for info in fs.ls(f"{root}/a")] == ["other", "file", "other"]
    fs.rm(f"{root}/a", recursive=True)
    assert fs.find(root) == [f"{root}/c/a/x", f"{root}/c/b/x"]


@pytest.mark.parametrize(
    "publish",
    [
        lambda fs, old, new: fs.mv(str(old), str(new)),
        lambda fs, old, new: fs.cp(str(old), str(new)),
        lambda fs, old, new: old.rename(new),
        lambda fs, old, new: old.copy(new),
        lambda fs, old, new: new.hardlink_to(old),
    ],
)
def test_a_file_that_leaves_a_restricted_directory_causes_a_warning(fs, nx, root, publish):
    fs.pipe(f"{root}/hr/pay", b"1")
    nx.restrict(root / "hr")
    with pytest.warns(UserWarning, match="pay can now be read by everyone"):
        publish(fs, root / "hr/pay", root / "pay")


def test_instances_keep_their_own_keys_and_a_wrong_key_is_not_a_missing_file(fs, nx, node, root, monkeypatch):
    assert pickle.loads(pickle.dumps(fsspec.filesystem("nexus", client=nx))).exists(root)
    monkeypatch.setenv("NEXUS_API_KEY", "sk-wrong")
    for wrong in (fsspec.filesystem("nexus"), fsspec.filesystem("nexus", client=type(nx)(node.url, "sk-wrong"))):
        for method in (wrong.exists, wrong.isdir, wrong.isfile, wrong.find, wrong.glob):
            with pytest.raises(errors.UnauthenticatedError):
                method(f"{root}/*")


def test_a_confined_key_works_in_a_session_that_can_be_undone(fs, nx, root):
    options = {"key": nx.create_key("etl", "etl", "read-write", prefix=root).secret, "session": root.name}
    pandas.DataFrame({"n": [1]}).to_csv(f"nexus:/{root}/a.csv.gz", storage_options=options)
    assert list(pandas.read_csv(f"nexus:/{root}/a.csv.gz", storage_options=options).n) == [1]
    fsspec.filesystem("nexus", **options).makedirs(root, exist_ok=True)
    fs.makedirs("nexus://", exist_ok=True)
    nx.undo(session=root.name)
    assert fs.ls(root) == []


def test_a_streamed_file_belongs_to_the_session_of_an_asynchronous_client(node, nx, root):
    async def write():
        async with node.async_client() as client, client.session(root.name):
            with fsspec.open(f"nexus:/{root}/a", "wb", client=client) as file:
                file.write(LARGE)

    asyncio.run(write())
    assert len(list(nx.history(root / "a", session=root.name))) == 1


def test_the_past_can_be_copied_but_not_changed(fs, nx, root):
    past = f"/.nexus/at/{nx.write(root / 'a', 'old').revision}{root}"
    fs.rm(f"{root}/a")
    fs.copy(past, f"{root}/restored", recursive=True)
    assert fs.cat(f"{root}/restored/a") == b"old"
    for change in (fs.touch, fs.rm, fs.mkdir):
        with pytest.raises(PermissionError, match="read-only"):
            change(f"{past}/a")
    assert fs.glob(f"{past}/restored/*") == []
    for point in ("no-such-snapshot", "99999999"):
        with pytest.raises(errors.NexusError, match=point):
            fs.glob(f"/.nexus/at/{point}{root}/*")


def test_pandas_pyarrow_and_duckdb_read_the_present_and_the_past(fs, nx, root):
    def write(numbers):
        table = pyarrow.table({"n": numbers, "year": [2025, 2026]})
        parquet.write_to_dataset(table, f"{root}/t", ["year"], fs, existing_data_behavior="delete_matching")
        table.to_pandas().to_parquet(f"nexus:/{root}/a.parquet")
        return nx.revision().revision

    revision, _ = write([1, 2]), write([10, 20])
    now, past = f"nexus:/{root}", f"nexus://.nexus/at/{revision}{root}"
    assert pandas.read_parquet(f"{now}/t", storage_options={"at": revision}).n.sum() == 3
    assert parquet.read_table(f"{root}/t", filesystem=fsspec.filesystem("nexus", at=revision)).to_pandas().n.sum() == 3
    with duckdb.connect(config={"autoinstall_known_extensions": False}) as database:
        database.register_filesystem(fs)
        for url, total in ((now, 30), (past, 3)):
            assert pandas.read_parquet(f"{url}/t").n.sum() == total
            assert parquet.read_table(f"{url}/a.parquet", filesystem=fs).to_pandas().n.sum() == total
            assert database.sql(f"select sum(n) from '{url}/t/*/*.parquet'").fetchall() == [(total,)]
        growth = f"select a.n - b.n n, year from '{now}/a.parquet' a join '{past}/a.parquet' b using (year)"
        for query, total in ((growth, 27), ("select 5 n", 5)):
            database.sql(f"copy ({query}) to '{now}/out.parquet'")
            assert database.sql(f"select sum(n) from '{now}/out.parquet'").fetchall() == [(total,)]
        database.sql(f"copy ({growth}) to '{now}/parts' (format parquet, partition_by year)")
        assert pandas.read_parquet(f"{now}/parts").n.sum() == 27


def test_a_large_transaction_stages_nothing_and_keeps_who_may_read(fs, nx, root):
    ann, eve = (
        fsspec.filesystem("nexus", key=nx.create_key(name, name, "read-only").secret) for name in ("ann", "eve")
    )
    secret, link = f"{root}/private/secret", f"{root}/link"
    fs.pipe(secret, b"old")
    nx.symlink(secret, link)
    assert eve.exists(link)
    nx.restrict(root / "private")
    who = ann.client.whoami()
    nx.share(secret, f"{who.kind}:{who.id}", role="viewer")
    with nx.session(root.name), fs.transaction:
        fs.pipe(link, LARGE)
    assert (ann.size(secret), eve.exists(link)) == (len(LARGE), False)
    assert [change.path for record in nx.history(session=root.name) for change in record.changes] == [secret]


def test_pandas_takes_an_endpoint_and_reports_a_refusal(node, nx, root):
    url, options = (root / "a").as_uri(), {"endpoint_url": node.url, "key": node.key}
    pandas.DataFrame({"n": [1]}).to_parquet(url, storage_options=options)
    past = (root / "a").at(nx.revision().revision).as_uri()
    nx.remove(root / "a")
    assert list(pandas.read_parquet(past, storage_options=options).n) == [1]
    with pytest.raises(errors.UnauthenticatedError):
        pandas.read_csv(url, storage_options=options | {"key": "sk-wrong"})
    for wrong, advice in [({"url": node.url}, "`endpoint_url`"), ({"anon": True}, "`key`")]:
        with pytest.raises(errors.NexusError, match=advice):
            fsspec.filesystem("nexus", **wrong)


def test_an_existing_name_is_not_a_pattern(fs, root, tmp_path):
    fs.pipe({f"{root}/{name}": name.encode() for name in ("f[1]", "f1", "g?", "g1", "[id]/p", "i/p")})
    assert fs.cat(f"{root}/f[1]") == b"f[1]"
    fs.copy(f"{root}/f[1]", f"{root}/copy")
    fs.copy(f"{root}/[id]", f"{root}/i", recursive=True)
    fs.get(f"{root}/f[1]", str(tmp_path))
    fs.put(f"{tmp_path}/f[1]", f"{root}/put")
    fs.mv(f"{root}/f[1]", f"{root}/moved")
    fs.rm([f"{root}/g?", f"{root}/[id]/*"])
    fs.rm(f"{root}/[id]", recursive=True)
    left = {name.removeprefix(f"{root}/"): data.decode() for name, data in fs.cat(fs.find(root)).items()}
    copies = dict.fromkeys(["copy", "put", "moved"], "f[1]")
    assert left == {"f1": "f1", "g1": "g1", "i/p": "i/p", "i/[id]/p": "[id]/p", **copies}


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-32"])
def test_a_file_gets_one_byte_order_mark(fs, root, encoding):
    path = root / "f"
    for opener in (path.open, partial(fs.open, path), partial(fsspec.open, path.as_uri())):
        for mode, expected in [("at", "é"), ("at", "éé"), ("wt", "é")]:
            with opener(mode, encoding=encoding) as file:
                file.write("é")
            assert path.read_bytes() == expected.encode(encoding)
        path.unlink()
    with fs.transaction:
        fs.write_text(path, "é", encoding)
    assert path.read_bytes() == "é".encode(encoding)


def test_the_threads_of_pyarrow_follow_the_block_of_their_caller(fs, node, nx, root):
    write = partial(pandas.DataFrame({"k": ["a", "b"], "v": [1, 2]}).to_parquet, partition_cols=["k"])

    async def in_task():
        async with node.async_client() as client, client.session(undo_on_error=True):
            write(f"nexus:/{root}")
            raise KeyError

    write(f"nexus:/{root}")
    with pytest.raises(KeyError, match=r"was undone\.$"), nx.session(undo_on_error=True):
        write(str(root), filesystem=fs)
        write(f"nexus:/{root}")
        raise KeyError
    with pytest.raises(KeyError, match=r"was undone\.$"):
        asyncio.run(in_task())
    assert len(fs.find(root)) == 2
    with pytest.raises(KeyError, match="theirs remain"), nx.session(undo_on_error=True), ThreadPoolExecutor() as pool:
        pool.submit(write, f"nexus:/{root}").result()
        raise KeyError
    assert len(fs.find(root)) == 4


def test_a_url_follows_a_session_block(fs, nx, root):
    with pytest.raises(KeyError, match="was undone"), nx.session(undo_on_error=True):
        pandas.DataFrame({"n": [1]}).to_csv(f"nexus:/{root}/a.csv")
        pandas.DataFrame({"n": [1]}).to_parquet(f"nexus:/{root}/a.parquet")
        raise KeyError
    assert fs.ls(root) == []


def test_a_data_folder_is_uploaded_only_by_name(fs, root, tmp_path):
    (tmp_path / "data").mkdir()
    (tmp_path / "data/FORMAT").write_text("nexus data folder, format 1\n")
    for source in (str(tmp_path), f"{tmp_path}/*"):
        with pytest.raises(PermissionError, match="data folder"):
            fs.put(source, f"{root}/all", recursive=True)
    fs.put(f"{tmp_path}/data", f"{root}/named", recursive=True)
    assert fs.find(root) == [f"{root}/named/FORMAT"]


def test_the_common_options_of_fsspec_are_accepted(fs, node, nx, root):
    options = {"asynchronous": False, "loop": None, "use_listings_cache": False, "listings_expiry_time": 1}
    for extra in ({"max_paths": 1, "auto_mkdir": True, "skip_instance_cache": True}, {"client": nx}):
        assert fsspec.filesystem("nexus", **options, **extra).isdir(root)
    for wrong in ("auto_mkdir", "sesion"):
        with pytest.raises((errors.UnsupportedError, TypeError), match=wrong):
            fsspec.filesystem("nexus", **{wrong: False})
    keyed = fsspec.filesystem("nexus", key=node.key)
    assert fs.from_json(keyed.to_json()).isdir(root)
    assert node.key not in keyed.to_json(include_password=False)


@pytest.mark.parametrize("in_thread", [False, True])
def test_a_pickle_keeps_the_session_of_its_block(fs, nx, root, in_thread):
    filesystems = [fs, fsspec.filesystem("nexus", client=nx)]
    with nx.session(root.name), ThreadPoolExecutor() as pool:
        pickled = pool.submit(pickle.dumps, filesystems).result() if in_thread else pickle.dumps(filesystems)
    for number, copy in enumerate(pickle.loads(pickled) + pickle.loads(pickle.dumps(filesystems))):
        copy.touch(f"{root}/{number}")
    nx.undo(session=root.name)
    assert fs.find(root) == [f"{root}/2", f"{root}/3"]


def test_a_named_pipe_is_kept_or_left_out_with_a_warning(fs, nx, root, tmp_path):
    point = tmp_path / "mount"
    point.mkdir()
    fs.touch(f"{root}/from/empty")
    subprocess.run(["nexus", "mount", "--daemon", point], check=True)
    try:
        os.mkfifo(f"{point}{root}/from/pipe")
    finally:
        subprocess.run(["nexus", "umount", point], check=True)
    with pytest.warns(UserWarning, match="from/pipe was left out"):
        fs.get(f"{root}/from", str(tmp_path / "got"), recursive=True)
    assert os.listdir(tmp_path / "got") == ["empty"]
    with pytest.warns(UserWarning, match="from/pipe was left out"), fs.transaction:
        fs.copy(f"{root}/from", f"{root}/staged", recursive=True)
    assert fs.find(f"{root}/staged") == [f"{root}/staged/empty"]
    fs.copy(f"{root}/from", f"{root}/kept", recursive=True)
    assert nx.stat(f"{root}/kept/pipe").special == "pipe"

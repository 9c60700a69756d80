import os
import pickle
import stat

import pytest

from nexus_filesystem import errors

ACTIONS = {
    "read_text": lambda path: path.read_text(),
    "write_text": lambda path: path.write_text("é\n", "utf-8", newline="\r\n"),
    "kind": lambda path: (path.exists(), path.is_file(), path.is_dir(), path.is_symlink()),
    "stat": lambda path: stat.S_IFMT(path.stat().st_mode),
    "iterdir": lambda path: sorted(child.name for child in path.iterdir()),
    "glob": lambda path: sorted(child.name for child in [*path.glob("*"), *path.glob("*/")]),
    "rglob": lambda path: sorted(child.name for child in path.rglob("*n*")),
    "mkdir": lambda path: path.mkdir(),
    "makedirs": lambda path: path.mkdir(parents=True, exist_ok=True),
    "touch": lambda path: path.touch(),
    "create": lambda path: path.open("x").close(),
    "unlink": lambda path: path.unlink(),
    "unlink_missing": lambda path: path.unlink(missing_ok=True),
    "rmdir": lambda path: path.rmdir(),
    "rename": lambda path: path.rename(path.with_suffix(".new")).name,
    "readlink": lambda path: str(path.readlink()),
}


@pytest.mark.parametrize("action", ACTIONS)
def test_a_path_behaves_like_a_local_one(root, tmp_path, action):
    def outcomes(top):
        (top / "full/inner").mkdir(parents=True)
        (top / "full/.hidden").touch()
        (top / "file").write_bytes(b"one\r\ntwo")
        (top / "link").symlink_to("file")
        seen = {}
        for name in ["missing/below", "missing", "file/below", "link", "file", "full", "full/inner"]:
            try:
                seen[name] = ACTIONS[action](top / name)
            except OSError as error:
                assert isinstance(error, type(OSError(error.errno, "")))
                seen[name] = os.strerror(error.errno)
        return seen | {f"/{path.relative_to(top)}": path.is_file() and path.read_bytes() for path in top.rglob("*")}

    assert outcomes(root) == outcomes(tmp_path)


def test_any_name_survives_the_url(connect, root):
    names = ["a b+c", "100%25", "x?y#z", "end?", "日本語", "back\\slash", "a;b=c&d", "{path}"]
    nx = connect()
    for name in names:
        nx.path(root, name).write_text(name)
        nx.path(root, name).chmod(0o600)
    found = {path.name: (path.read_text(), path.stat().mode) for path in nx.path(root).iterdir()}
    assert found == {name: (name, "0600") for name in names}


@pytest.mark.parametrize("path", ["relative", "", "/a/../b", "/../keys", "/a\0b"])
def test_an_invalid_path_is_refused(nx, path):
    with pytest.raises(errors.InvalidArgumentError):
        nx.write(path, "x", parents=True)


def test_a_path_in_the_past_is_read_only(nx, root):
    then = root.at(nx.write(root / "a", "old").revision)
    (root / "a").write_text("new")
    (root / "a").copy(root / "b")
    assert [path.read_text() for path in then.iterdir()] == ["old"]
    for change in (then / "a").unlink, (then / "a").touch, lambda: (root / "b").rename(then / "a"):
        with pytest.raises(ValueError, match="in the past"):
            change()
    with pytest.raises(FileNotFoundError, match="snapshot"):
        root.at("misspelt").exists()


def test_a_walk_can_be_pruned(root):
    (root / "a/skipped").mkdir(parents=True)
    (root / "f").touch()
    (root / "a/g").hardlink_to(root / "f")
    seen = []
    for path, directories, files in root.walk():
        directories[:] = set(directories) - {"skipped"}
        seen.append((path, files))
    assert seen == [(root, ["f"]), (root / "a", ["g"])]


def test_a_path_is_a_value_and_never_a_local_path(nx):
    path = nx.path("a", "b.txt")
    assert {path, pickle.loads(pickle.dumps(path)), path.parents[1] / "//a//b.txt/"} == {path}
    assert path.parent < path != path.at(1)
    with pytest.raises(TypeError):
        os.fspath(path)


def test_resolve_follows_links(root):
    (root / "a/b").mkdir(parents=True)
    for name, target in [("a/up", "../absolute"), ("absolute", root / "a/b"), ("loop", "loop")]:
        (root / name).symlink_to(target)
    assert (root / "a/up").resolve(strict=True) == root / "a/b"
    assert (root / "a/up/../missing").resolve() == root / "a/missing"
    with pytest.raises(FileNotFoundError):
        (root / "missing").resolve(strict=True)
    with pytest.raises(OSError, match="too many"):
        (root / "loop").resolve()

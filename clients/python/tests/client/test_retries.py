import io
import logging
import time

import pytest
from relaying import Relay

from nexus_filesystem import LocalNode, errors
from nexus_filesystem._generated.operations import Operations
from nexus_filesystem._request import Attempts

LOST = 0


def response(status, body=b"<html>"):
    return b"HTTP/1.1 %d X\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body)


@pytest.mark.parametrize(
    "change",
    [
        lambda nx, path: nx.append(path, "b"),
        lambda nx, path: nx.write(path, io.BytesIO(b"ab")),
        lambda nx, path: nx.edit(path, [{"old": "a", "new": "ab"}]),
    ],
)
def test_a_change_whose_response_is_lost_is_applied_once(connect, relay, root, change):
    (root / "f").write_text("a")
    relay.faults = [LOST, response(502)]
    assert change(connect(relay.url, retry_for=120), root / "f").stat.version == 2
    assert ((root / "f").read_text(), relay.opened) == ("ab", 3)


@pytest.mark.parametrize(
    "change", [lambda nx, root: nx.create_snapshot(root), lambda nx, root: nx.write(root / "f", iter([b"a"]))]
)
def test_a_change_that_cannot_be_repeated_has_an_unknown_outcome(connect, relay, root, change):
    relay.faults = [LOST]
    with pytest.raises(ConnectionError, match="may have been applied"):
        change(connect(relay.url), root)
    assert relay.opened == 1


def test_a_refused_retry_does_not_hide_the_first_attempt(connect, relay, root):
    relay.faults = [LOST, response(403)]
    with pytest.raises(errors.NexusError, match=r"403.*may have been applied"):
        connect(relay.url).append(root / "f", "a")


def test_no_retry_outlives_its_idempotency_key(monkeypatch):
    attempts, later = Attempts("with_key", retry_for=3600), time.time() + 900
    monkeypatch.setattr(time, "time", lambda: later)
    with pytest.raises(ConnectionError):
        attempts.pause_after(errors.UnavailableError("lost", outcome_unknown=True))


def test_the_next_url_takes_over_and_stays_in_use(connect, dead_url, relay, node, root):
    connect([dead_url, node.url], retry_for=0).create_snapshot(root)
    relay.faults = [LOST]
    nx = connect(f"{relay.url},{node.url}")
    nx.append(root / "f", "a")
    assert (nx.read(root / "f").data, relay.opened) == (b"a", 1)


def test_a_wrong_url_fails_without_waiting(connect, dead_url, relay):
    with pytest.raises(ConnectionError, match=dead_url) as failure:
        connect(dead_url, retry_for=3600).mkdir("/a")
    assert not failure.value.outcome_unknown
    relay.faults = [response(200), b""]
    with pytest.raises(errors.NexusError, match="check the URL"):
        connect(relay.url).whoami()
    with pytest.raises(ConnectionError, match=r"(?i)time"):
        connect(relay.url, timeout=0.05, retry_for=0).whoami()


def test_a_rate_limit_is_waited_for(connect, nx, root, caplog):
    made = nx.create_key(name="slow", id="slow", rights="read-write")
    nx.limit_key(made.key.key_id, rate={"per_second": 1, "burst": 1})
    slow = connect(key=made.secret, retry_for=120)
    with caplog.at_level(logging.INFO, "nexus_filesystem"):
        assert any(slow.stat(root) and "retry_after_ms" in caplog.text for _ in range(50))


def test_an_error_ends_a_stream(connect, relay):
    lines = b'{"path":"/a","ino":1,"kind":"file","added_later":1}\n'
    lines += b'{"error":{"kind":"corrupt","message":"damaged","context":{},"outcome":"not_applied"}}\n'
    relay.faults = [response(200, lines)]
    entries = iter(connect(relay.url).glob("*"))
    assert next(entries).path == "/a"
    with pytest.raises(errors.CorruptError):
        next(entries)


def test_a_restart_loses_no_event_and_shows_no_partial_upload(connect, tmp_path):
    def interrupted():
        yield bytes(1 << 20)
        first.stop()
        yield b"end"

    with LocalNode(tmp_path, settings={"shutdown.deadline": "1s"}) as first, Relay(first) as relay:
        nx = connect(relay.url, first.key, retry_for=0)
        watch = nx.watch("/*.txt", timeout=120)
        nx.batch([{"op": "write", "path": f"/{name}.txt", "content": name} for name in "ab"])
        events = iter(watch)
        assert next(events).path == "/a.txt"
        within_commit = watch.position
        with pytest.raises(ConnectionError):
            nx.write("/large.txt", interrupted())
        with LocalNode(tmp_path) as relay.node, relay.node.client() as other:
            other.write("/c.txt", "c")
            relay.faults = [LOST]
            assert [next(events).path, next(events).path] == ["/b.txt", "/c.txt"]
            assert next(other.watch(after=within_commit, timeout=120)).path == "/b.txt"
            assert list(nx.watch("/*.txt", after=watch.position, timeout=0.05)) == []


def test_a_watch_leaves_a_silent_node(connect, relay, node, nx, root, monkeypatch):
    assert [vars(Operations)["events"].request(wait=wait).wait for wait in ("250ms", "5s", "1m")] == [0.25, 5, 60]
    for package in ("_async", "_generated"):
        monkeypatch.setattr(f"nexus_filesystem.{package}.client._WATCH_TIMEOUT_SECONDS", 0.3)
        monkeypatch.setattr(f"nexus_filesystem.{package}.watching._POLL_SECONDS", 0.1)
    relay.faults = [b""]
    watch = connect([relay.url, node.url], timeout=3600).watch(root, after=nx.write(root / "f", "x").revision - 1)
    assert (next(iter(watch)).path, relay.faults) == (f"{root}/f", [])

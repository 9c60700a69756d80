"""A private node for notebooks and tests."""

import contextlib
import importlib.metadata
import os
import re
import shutil
import subprocess
import tempfile
import time
import weakref
from collections.abc import Mapping
from pathlib import Path
from typing import Self

from ._async.client import AsyncNexus
from ._codec import to_text
from ._generated.client import Nexus
from .errors import NexusError, NotFoundError

# Runs the node, and signals its process group when standard input closes. That stops the node even
# if Python is killed, as it is when a notebook's kernel restarts.
_SUPERVISOR = 'exec 3<&0; (read -r _ <&3; kill 0) & exec "$@" </dev/null 3<&-'
_STOP_SECONDS = 30
_KEY = re.compile(r"\b(sk-[0-9a-f]+-[0-9a-f]+)\n")


class LocalNode:
    """Starts a node on a free loopback port, with its `url` and an administrator's `key`.

    The node runs until `stop` is called, its `with` block ends or Python exits.

    Args:
        data: The data folder, which is kept. By default it is temporary, and deleted when the node stops.
        key: A key of an existing data folder. Without it, each start creates an administrator's key.
        settings: Settings of the node by name. They appear on its command line, which other users can see.
            `NEXUS_*` variables do not apply.
        program: The path of `nexus-node`. By default it comes from the platform wheel, or else the PATH.
        timeout: The seconds to wait for the node to start.
    """

    def __init__(
        self,
        data: str | os.PathLike[str] | None = None,
        *,
        key: str | None = None,
        settings: Mapping[str, str | int | bool] | None = None,
        program: str | os.PathLike[str] | None = None,
        timeout: float = 120,
    ) -> None:
        command = [os.fspath(program or _find_program())]
        variables = {name: value for name, value in os.environ.items() if not name.startswith("NEXUS_")}
        with contextlib.ExitStack() as cleanup:
            if data is None:
                data = tempfile.mkdtemp(prefix="nexus-")
                cleanup.callback(shutil.rmtree, data, ignore_errors=True)
            self.data = Path(data).expanduser().absolute()
            command += ["--data", str(self.data)]
            for name, value in {"listen": "127.0.0.1:0", "log.level": "warn", **(settings or {})}.items():
                command += ["--set", f"{name}={to_text(value)}"]
            if key is None and (self.data / "FORMAT").exists():
                key = _new_key(command, variables, timeout)
            output = cleanup.enter_context(tempfile.TemporaryFile())
            process = subprocess.Popen(
                ["/bin/sh", "-c", _SUPERVISOR, "sh", *command],
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
                env=variables,
                # Interrupting a notebook's cell must not stop the node.
                start_new_session=True,
            )
            cleanup.callback(_stop, process)
            self.pid = process.pid
            self.url, self.key, self.fingerprint = _announcement(process, output.fileno(), key, timeout)
            # Tied to the class, the finaliser runs at exit but not when this object is collected,
            # because clients may still use the node.
            self._finalise = weakref.finalize(LocalNode, _clean_up, cleanup.pop_all(), os.getpid())

    def client(self) -> Nexus:
        return Nexus(self.url, self.key, fingerprint=self.fingerprint, use_environment=False)

    def async_client(self) -> AsyncNexus:
        return AsyncNexus(self.url, self.key, fingerprint=self.fingerprint, use_environment=False)

    def stop(self) -> None:
        """Stops the node and waits for it. In a forked process, this does nothing."""
        self._finalise()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def __repr__(self) -> str:
        return f"<LocalNode {self.url} in {self.data}>"


def _find_program() -> str:
    with contextlib.suppress(importlib.metadata.PackageNotFoundError):
        for file in importlib.metadata.files("nexus-filesystem") or []:
            if file.name == "nexus-node":
                return str(file.locate())
    if program := shutil.which("nexus-node"):
        return program
    raise NotFoundError("nexus-node was not found; install the platform wheel, put it on the PATH, or pass `program`")


def _new_key(command: list[str], variables: Mapping[str, str], timeout: float) -> str:
    ended = subprocess.run([*command, "admin-key"], env=variables, capture_output=True, text=True, timeout=timeout)
    if key := _KEY.search(ended.stdout):
        return key[1]
    raise NexusError(f"the node could not open its data folder:\n{ended.stderr}")


def _announcement(
    process: subprocess.Popen[bytes], output: int, key: str | None, timeout: float
) -> tuple[str, str, str | None]:
    """Waits until the node has printed its URL, its first key, and with TLS its fingerprint."""
    deadline = time.monotonic() + timeout
    while True:
        has_exited = process.poll() is not None
        text = os.pread(output, 1 << 20, 0).decode(errors="replace")
        if has_exited or time.monotonic() > deadline:
            problem = "exited" if has_exited else f"did not start within {timeout} s"
            raise NexusError(f"the node {problem}:\n{_KEY.sub('<hidden> ', text)}")
        url, fingerprint = re.search(r"listening on (\S+)\n", text), re.search(r"fingerprint: (\S+)\n", text)
        key = first[1] if (first := _KEY.search(text)) else key
        if url and key and (fingerprint or url[1].startswith("http:")):
            return url[1], key, fingerprint[1] if fingerprint else None
        time.sleep(0.01)


def _stop(process: subprocess.Popen[bytes]) -> None:
    with process:
        process.terminate()
        try:
            process.wait(_STOP_SECONDS)
        except subprocess.TimeoutExpired:
            process.kill()


def _clean_up(cleanup: contextlib.ExitStack, owner: int) -> None:
    if os.getpid() == owner:
        cleanup.close()

"""Builds the source distribution, and from it the pure wheel and a platform wheel with the programs."""

import argparse
import base64
import contextlib
import hashlib
import importlib
import shutil
import stat
import tempfile
import zipfile
from pathlib import Path

PROJECT = Path(__file__).resolve().parents[1]


def pure_wheel(out: Path) -> Path:
    backend = importlib.import_module("flit_core.buildapi")
    with tempfile.TemporaryDirectory() as scratch:
        source = shutil.copytree(PROJECT, Path(scratch, "source"), ignore=shutil.ignore_patterns("__pycache__", ".*"))
        shutil.copy(PROJECT.parents[1] / "LICENSE", source)
        with contextlib.chdir(source):
            sdist = backend.build_sdist(str(out))
        shutil.unpack_archive(out / sdist, scratch)
        with contextlib.chdir(Path(scratch, sdist.removesuffix(".tar.gz"))):
            return out / str(backend.build_wheel(str(out)))


def platform_wheel(pure: Path, programs: Path, platform: str) -> None:
    """Adds the programs as scripts, which an installer puts beside the interpreter."""
    name, tag = pure.stem.removesuffix("-py3-none-any"), f"py3-none-{platform}"
    files = {f"{name}.data/scripts/{one}": (programs / one).read_bytes() for one in ("nexus", "nexus-node")}
    with zipfile.ZipFile(pure) as wheel:
        files |= {path: wheel.read(path) for path in wheel.namelist()}
    about, record = f"{name}.dist-info/WHEEL", f"{name}.dist-info/RECORD"
    files[about] = files[about].replace(b"py3-none-any", tag.encode()).replace(b"Purelib: true", b"Purelib: false")
    rows = [f"{path},sha256={digest(data)},{len(data)}\n" for path, data in files.items() if path != record]
    files[record] = "".join([*rows, f"{record},,\n"]).encode()
    with zipfile.ZipFile(pure.with_name(f"{name}-{tag}.whl"), "w") as wheel:
        for path, data in files.items():
            entry = zipfile.ZipInfo(path)
            entry.external_attr = (stat.S_IFREG | (0o755 if ".data/scripts/" in path else 0o644)) << 16
            wheel.writestr(entry, data, zipfile.ZIP_DEFLATED)


def digest(data: bytes) -> str:
    return base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode().rstrip("=")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("out", type=Path, help="the folder for the three files")
    parser.add_argument("programs", type=Path, help="the folder that contains nexus and nexus-node")
    parser.add_argument("platform", help="the platform tag of the programs, such as manylinux_2_34_x86_64")
    options = parser.parse_args()
    platform_wheel(pure_wheel(options.out.resolve()), options.programs, options.platform)


if __name__ == "__main__":
    main()

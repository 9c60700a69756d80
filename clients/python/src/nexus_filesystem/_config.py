"""Finds the node, the key and the trusted certificate in the same places as the `nexus` command."""

import hashlib
import ipaddress
import os
import re
import ssl
import tomllib
import urllib.request
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import unquote, urlsplit

import httpcore2

from .errors import CertificateError, InvalidArgumentError

_DEFAULT_URL = "http://127.0.0.1:2026"
_URL = re.compile(r"https?://([\w.-]+|\[[\da-fA-F:.]+\])(:\d{1,5})?(/[\w.~%-]+)*", re.ASCII)


@dataclass(frozen=True)
class Config:
    urls: tuple[str, ...]
    key: str | None = field(repr=False)
    zone: str | None
    fingerprint: str | None
    ca_file: str | None
    use_proxies: bool

    def identity(self) -> str:
        """Returns a value that is equal for the same nodes, zone and key, and does not reveal the key."""
        return hashlib.sha256(ascii((sorted(self.urls), self.zone, self.key)).encode()).hexdigest()

    def ssl_context(self) -> ssl.SSLContext:
        return _pinned(self.fingerprint) if self.fingerprint else ssl.create_default_context(cafile=self.ca_file)

    def proxy(self, url: str) -> httpcore2.Proxy | None:
        node = urlsplit(url)
        if not self.use_proxies or _is_loopback(node.hostname or "") or urllib.request.proxy_bypass(node.netloc):
            return None
        proxies = urllib.request.getproxies()
        if not (text := proxies.get(node.scheme) or proxies.get("all")):
            return None
        proxy = urlsplit(text if "://" in text else f"http://{text}")
        login = (unquote(proxy.username), unquote(proxy.password or "")) if proxy.username else None
        return httpcore2.Proxy(f"{proxy.scheme}://{proxy.netloc.rpartition('@')[2]}", auth=login)


def resolve(
    url: str | Sequence[str] | None,
    key: str | None,
    zone: str | None,
    fingerprint: str | None,
    ca_file: str | os.PathLike[str] | None,
    use_environment: bool,
) -> Config:
    """Completes the arguments from the environment variables, and then from the profile."""
    variables: Mapping[str, str] = os.environ if use_environment else {}
    # An empty argument must not fall back to another node, or to a key with more rights.
    if url is None:
        url = variables.get("NEXUS_URL") or None
    if key is None:
        key = variables.get("NEXUS_API_KEY")
    if key is None and (key_file := variables.get("NEXUS_KEY_FILE")):
        key = Path(key_file).expanduser().read_text("utf-8-sig")
    profile = _profile() if use_environment and (url is None or key is None) else {}
    urls, url_zone = _parse(profile.get("url", _DEFAULT_URL) if url is None else url)
    if key is None and profile and _parse(profile["url"])[0] == urls:
        key = profile.get("key")
    key = key and key.strip()
    if zone is None:
        zone = (
            variables.get("NEXUS_ZONE") or url_zone if url is None else url_zone or variables.get("NEXUS_ZONE") or None
        )
    elif url is not None and url_zone not in (None, zone):
        raise InvalidArgumentError("the URL and `zone` name different zones; give only one")

    if fingerprint is None and ca_file is None and use_environment:
        fingerprint = variables.get("NEXUS_FINGERPRINT") or _known_fingerprint(urls[0])
    if fingerprint is not None:
        fingerprint = fingerprint.strip().lower().rpartition("=")[2].removeprefix("sha256:").replace(":", "")
        if not re.fullmatch("[0-9a-f]{64}", fingerprint):
            raise InvalidArgumentError("invalid fingerprint; expected sha256: and 64 hexadecimal digits")
    if fingerprint and ca_file:
        raise InvalidArgumentError("`fingerprint` and `ca_file` cannot be combined; give only one")
    if (fingerprint or ca_file) and not all(one.startswith("https:") for one in urls):
        raise InvalidArgumentError("a certificate can be verified only over TLS; use a URL that begins with https://")
    return Config(urls, key, zone, fingerprint, os.path.abspath(ca_file) if ca_file else None, use_environment)


def _parse(url: str | Sequence[str]) -> tuple[tuple[str, ...], str | None]:
    text = (url if isinstance(url, str) else ",".join(url)).strip().rstrip("/")
    nodes, *zone = re.split(r"(?<!/)/zone:(?=[^,/]+$)", text)
    urls = tuple(one.strip().rstrip("/") for one in nodes.split(","))
    if not all((match := _URL.fullmatch(one)) and int((match[2] or ":0")[1:]) < 65536 for one in urls):
        # The message omits the URL, which may contain a password or be a misplaced key.
        raise InvalidArgumentError(
            f"invalid URL; expected, for example, {_DEFAULT_URL} or https://a,https://b/zone:NAME"
        )
    return urls, zone[0] if zone else None


def _user_file(name: str) -> Path | None:
    folder = os.environ.get("XDG_CONFIG_HOME", "")
    file = Path(folder if os.path.isabs(folder) else os.path.expanduser("~/.config"), "nexus", name)
    return file if os.path.exists(file) else None


def _profile() -> dict[str, str]:
    if (file := _user_file("profile.toml")) is None:
        return {}
    if os.name == "posix" and file.stat().st_mode & 0o077:
        message = "other users can access the profile, which holds an API key; restrict it with `chmod 600`"
        raise InvalidArgumentError(message, {"file": str(file)})
    try:
        profile = tomllib.loads(file.read_text("utf-8"))
    except ValueError:
        # The parser's error could quote the key.
        profile = {}
    if profile.keys() - {"key"} != {"url"} or not all(isinstance(value, str) for value in profile.values()):
        message = 'the profile may contain only url = "..." and key = "..."; fix it, or run `nexus profile remove`'
        raise InvalidArgumentError(message, {"file": str(file)})
    return profile


def _known_fingerprint(url: str) -> str | None:
    node = urlsplit(url)
    if node.scheme != "https" or (file := _user_file("known_nodes")) is None:
        return None
    name = node.netloc.lower() + ("" if node.port else ":443")
    for words in map(str.split, file.read_text("utf-8").splitlines()):
        if words[:1] == [name]:
            return None if words[1:2] == ["system"] else "".join(words[1:2])
    return None


def _is_loopback(host: str) -> bool:
    try:
        address = ipaddress.ip_address(host.removeprefix("::ffff:"))
    except ValueError:
        return f".{host}".rstrip(".").endswith(".localhost")
    return address.is_loopback or address.is_unspecified


def _pinned(fingerprint: str) -> ssl.SSLContext:
    """Returns a context whose handshakes fail unless the certificate has this SHA-256 hash."""

    def verify(connection: ssl.SSLSocket | ssl.SSLObject) -> None:
        shown = hashlib.sha256(connection.getpeercert(binary_form=True) or b"").hexdigest()
        if shown != fingerprint:
            raise ssl.SSLCertVerificationError(1, f"its fingerprint is sha256:{shown}, not sha256:{fingerprint}")

    class PinnedSocket(ssl.SSLSocket):
        def do_handshake(self, block: bool = False) -> None:
            super().do_handshake(block)
            verify(self)

    class PinnedObject(ssl.SSLObject):
        def do_handshake(self) -> None:
            super().do_handshake()
            verify(self)

    # A replacement, such as that of `truststore.inject_into_ssl`, may ignore the two classes above.
    if (library := ssl.SSLContext.__module__) != "ssl":
        raise CertificateError(f"{library} has replaced ssl.SSLContext, so fingerprints do not work; pass `ca_file`")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.sslsocket_class, context.sslobject_class = PinnedSocket, PinnedObject
    return context

import subprocess
import traceback

import pytest
from relaying import Relay

from nexus_filesystem import LocalNode, Nexus, _config, errors


@pytest.fixture(scope="module")
def secure(environment):
    with LocalNode(settings={"tls.self_made": True}) as node:
        yield node


def test_only_a_trusted_certificate_is_accepted(connect, secure):
    for trust in {"fingerprint": secure.fingerprint}, {"ca_file": secure.data / "tls/certificate.pem"}:
        assert connect(secure.url, secure.key, **trust).whoami().rights == "admin"
    for trust in {}, {"fingerprint": "sha256:" + "0" * 64}:
        with pytest.raises(errors.CertificateError):
            connect(secure.url, secure.key, **trust).mkdir("/untrusted")
    with pytest.raises(ValueError, match="https"):
        connect(fingerprint=secure.fingerprint)
    with secure.client() as nx:
        assert not nx.path("untrusted").exists()


def test_the_saved_profile_applies_to_its_own_node_only(secure, node, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    options = ["--url", secure.url, "--key", secure.key, "--fingerprint", secure.fingerprint]
    subprocess.run(["nexus", "profile", "save", *options], check=True)
    with Nexus() as nx:
        assert nx.urls == (secure.url,)
        assert nx.whoami().rights == "admin"
    for client in (
        Nexus(node.url),
        Nexus(secure.url, ""),
        Nexus(secure.url, fingerprint=secure.fingerprint, use_environment=False),
    ):
        with client, pytest.raises(PermissionError, match="no API key"):
            client.whoami()
    (tmp_path / "nexus/profile.toml").write_text(f'url = "{secure.url}"\nzone = "other"')
    with pytest.raises(ValueError, match="may contain only"):
        Nexus()
    (tmp_path / "nexus/profile.toml").chmod(0o644)
    with pytest.raises(ValueError, match="chmod 600"):
        Nexus()


def test_variables_name_the_node_key_zone_and_session(node, nx, tmp_path, monkeypatch):
    nx.create_zone("variables")
    (tmp_path / "key").write_text(node.key + "\n")
    monkeypatch.setenv("NEXUS_URL", node.url + "/zone:variables/")
    monkeypatch.setenv("NEXUS_KEY_FILE", str(tmp_path / "key"))
    monkeypatch.setenv("NEXUS_SESSION", "task")
    with Nexus() as client:
        assert client.urls == (node.url,)
        client.mkdir("/in-zone")
        assert next(client.history()).session == "task"
        assert not nx.path("in-zone").exists()
        with pytest.raises(ValueError, match="another node or zone"):
            client.path("in-zone").rename(nx.path("moved"))


def test_a_proxy_is_used_except_for_loopback(connect, secure, monkeypatch):
    with Relay(secure) as proxy:
        monkeypatch.setenv("https_proxy", proxy.url)
        connect(secure.url, secure.key, fingerprint=secure.fingerprint).whoami()
        assert proxy.opened == 0
        assert all(map(_config._is_loopback, ["localhost", "a.localhost.", "::1", "127.1.2.3", "::ffff:127.0.0.1"]))
        monkeypatch.setattr(_config, "_is_loopback", lambda _: False)
        connect(secure.url, secure.key, fingerprint=secure.fingerprint).whoami()
        with pytest.raises(errors.CertificateError):
            connect(secure.url, secure.key, fingerprint="0" * 64).whoami()
        assert proxy.opened == 2


def test_no_secret_is_shown(node, nx, root):
    made, link = nx.create_key(name="shown", id="shown", rights="read-only"), nx.create_public_link(root)
    text = repr([node, nx, root, made, link, nx._transport.config])
    for url, key in (node.url, node.key + "\nx"), (node.key, None), (node.url.replace("//", f"//a:{node.key}@"), None):
        with pytest.raises(errors.InvalidArgumentError) as failure:
            Nexus(url, key).whoami()
        text += "".join(traceback.format_exception(failure.value))
    assert not any(secret in text for secret in (node.key, made.secret, link.address))

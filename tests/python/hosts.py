"""The servers that the tests of network rules connect to, in the network namespace of one test.

They listen on every address, and append a line to DESK/seen for whatever reaches them. It starts
with the address that was connected to.
"""

import gzip
import http.server
import json
import os
import signal
import socket
import ssl
import subprocess
import sys
import threading
from pathlib import Path

DESK = Path(sys.argv[1])
HOME, LOGIN = DESK / "home", DESK / "login"
NAMES = "DNS:good.test,DNS:*.good.test,DNS:other.test,DNS:fronted.test"
SETUP = f"""
new='openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
$new -subj /CN=stranger -keyout stranger.key -out {HOME}/stranger.pem
$new -subj /CN=authority -addext keyUsage=keyCertSign -keyout ca.key -out {HOME}/ca.pem
$new -subj /CN=host -CA {HOME}/ca.pem -CAkey ca.key -keyout host.key -out host.pem \
    -addext subjectAltName={NAMES} -addext basicConstraints=CA:false
mkdir .ssh; ssh-keygen -qt ed25519 -N '' -f {HOME}/key; cp {HOME}/key.pub .ssh/authorized_keys
dropbearkey -t ed25519 -f dropbear.key
git init -q first; git -C first -c user.name=a -c user.email=a@b commit -q --allow-empty -m one
git clone -q --bare first repository.git; git -C repository.git update-server-info
"""
CRATE = {"name": "thing", "vers": "1.0.0", "deps": [], "cksum": "0" * 64, "features": {}}
PACKAGE = {"name": "thing", "version": "1.0.0"}
PAGES = {
    "/npm/thing": json.dumps({**PACKAGE, "dist-tags": {"latest": "1.0.0"}, "versions": {"1.0.0": PACKAGE}}),
    "/simple/thing/": '<a href="thing-1.0.0.tar.gz">thing-1.0.0.tar.gz</a>',
    "/cargo/config.json": json.dumps({"dl": "https://good.test/cargo"}),
    "/cargo/th/in/thing": json.dumps(CRATE),
}


def note(address, text):
    with open(DESK / "seen", "a") as seen:
        seen.write(f"{address.removeprefix('::ffff:')} {text!r}\n")


def copy(source, target):
    while piece := source.recv(65536):
        target.sendall(piece)
    target.shutdown(socket.SHUT_WR)


def background(work, *arguments):
    def quietly():
        try:
            work(*arguments)
        except OSError:
            pass  # The tests break connections on purpose.

    threading.Thread(target=quietly, daemon=True).start()


class Web(http.server.BaseHTTPRequestHandler):
    """Serves the registries, a git repository and a proxy. Any other request is sent back."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("content-length", 0))).decode()
        request, path = f"{self.requestline}\n{self.headers}{body}", self.path.split("?")[0]
        note(self.connection.getsockname()[0], request)
        answer = PAGES.get(path, request).encode()
        if path.startswith("/repository.git/"):
            answer = (LOGIN / path[1:]).read_bytes()
        self.send_response(200)
        if path == "/gzip" or path == "/echo" and "gzip" in self.headers.get("accept-encoding", ""):
            answer = gzip.compress(answer)
            self.send_header("content-encoding", "gzip")
        self.send_header("x-repeated", self.headers.get("authorization", ""))
        self.send_header("content-type", "text/html")
        self.send_header("content-length", len(answer))
        self.end_headers()
        self.wfile.write(answer)

    do_POST = do_GET

    def do_CONNECT(self):
        note("proxy", f"CONNECT {self.path} {self.headers.get('proxy-authorization')}")
        host, port = self.path.split(":")
        far = socket.create_connection((host, int(port)))
        self.wfile.write(b"HTTP/1.1 200 Connected\r\n\r\n")
        background(copy, far, self.connection)
        copy(self.connection, far)
        self.close_connection = True

    def log_message(self, *_):
        pass


def serve(listener, handle):
    def accept():
        while True:
            background(handle, listener.accept()[0])

    background(accept)


def listen(port):
    return socket.create_server(("::", port), family=socket.AF_INET6, dualstack_ipv6=True)


def echo(connection):
    with connection:
        while piece := connection.recv(65536):
            note(str(connection.getsockname()[0]), piece)
            connection.sendall(piece)


def web(connection):
    with connection:
        Web(connection, ("", 0), None)


def ssh(connection):
    note(connection.getsockname()[0], "ssh")
    with connection:
        command = ["/usr/sbin/dropbear", "-i", "-r", LOGIN / "dropbear.key"]
        subprocess.run(command, stdin=connection, stdout=connection, stderr=subprocess.DEVNULL)


def datagrams(listener):
    """Answers as a DNS server that knows no name."""
    while True:
        query, asker = listener.recvfrom(2048)
        note("udp", query)
        listener.sendto(query[:2] + b"\x81\x83" + query[4:], asker)


LOGIN.mkdir()
subprocess.run(["sh", "-ec", SETUP], cwd=LOGIN, check=True, capture_output=True)
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(LOGIN / "host.pem", LOGIN / "host.key")
serve(listen(443), lambda connection: web(tls.wrap_socket(connection, server_side=True)))
for port, handle in [(80, web), (8080, web), (3128, web), (7, echo), (22, ssh)]:
    serve(listen(port), handle)
serve(socket.create_server("\0hosts", family=socket.AF_UNIX), echo)
for address in [("0.0.0.0", 443), ("0.0.0.0", 53)]:
    udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    udp.bind(address)
    background(datagrams, udp)
(DESK / "seen").touch()
print("ready", flush=True)
os.close(1)
signal.pause()

"""A TCP relay in front of a node, which injects faults and also works as an HTTPS proxy."""

import contextlib
import math
import select
import socket
import socketserver
import threading
import time


def eventually(condition):
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.01)


class Relay(socketserver.ThreadingTCPServer):
    """Each new connection takes an item of `faults`: a response, or the number of the node's bytes to let through."""

    daemon_threads = True

    def __init__(self, node):
        super().__init__(("127.0.0.1", 0), None)
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        self.node, self.faults = node, []
        self.opened = self.closed = self.sent = self.received = 0
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def finish_request(self, client, _):
        self.opened += 1
        fault = self.faults.pop(0) if self.faults else math.inf
        with contextlib.suppress(OSError):
            if isinstance(fault, bytes):
                client.recv(65536)
                client.sendall(fault)
                while client.recv(65536):
                    pass
            else:
                with socket.create_connection(("127.0.0.1", int(self.node.url.rpartition(":")[2]))) as node:
                    self.forward(client, node, fault)
        self.closed += 1

    def forward(self, client, node, allowed):
        while data := (source := select.select([client, node], [], [])[0][0]).recv(65536):
            if data.startswith(b"CONNECT "):
                client.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
            elif source is client:
                self.sent += len(data)
                node.sendall(data)
            else:
                self.received += len(data)
                client.sendall(data[: min(allowed, len(data))])
                if (allowed := allowed - len(data)) < 0:
                    return
